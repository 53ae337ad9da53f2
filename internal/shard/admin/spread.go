package admin

import (
	"context"
	"errors"
	"fmt"
	"time"

	"redoubt/internal/cluster/gate"
	"redoubt/internal/redis/slots"
	"redoubt/internal/shard"
	"redoubt/internal/system/await"
)

// searchTimeout bounds the search for keys with a new prefix, which restarts whenever such a key is written.
const searchTimeout = time.Minute

const errSearching shard.Refusal = "TRYAGAIN the home shard is still scanning for keys with the new prefixes: " +
	"send the command again to continue"

// Spread sets the placement rule, enabling sharding if necessary. It returns once the rule has reached all shards.
func (o Operator) Spread(ctx context.Context, rule *slots.Placement) error {
	if err := shard.CheckPlacement(rule); err != nil {
		return err
	}
	if o.Cluster.View() == nil {
		ctx, cancel := context.WithTimeout(ctx, callTimeout)
		defer cancel()
		if err := o.Cluster.Enable(ctx, rule); err != nil {
			return err
		}
	}
	m, err := o.setRule(ctx, rule)
	if err != nil {
		return err
	}
	return o.distribute(ctx, m)
}

// SplitKeys turns call and transaction splitting on or off. It returns once the change has reached all shards.
func (o Operator) SplitKeys(ctx context.Context, on bool) error {
	m, err := o.change(ctx, nil)
	if err != nil {
		return err
	}
	if err := o.checkVersions(ctx, m, "SHARD SPLIT-KEYS", gate.SplitKeys); err != nil {
		return err
	}
	if m, err = o.change(ctx, &shard.SplitKeys{On: on}); err != nil {
		return err
	}
	return o.distribute(ctx, m)
}

// distribute gives the map of the home shard to the other shards.
func (o Operator) distribute(ctx context.Context, m *shard.Map) (err error) {
	for _, s := range m.Shards[1:] {
		if _, failure := submit(ctx, o.Cluster, s.ID, &shard.Learn{Map: m}, callTimeout); failure != nil {
			err = unfinished(fmt.Sprintf("The rule is set, but shard %d has not confirmed it yet", s.ID))
		}
	}
	return err
}

// setRule submits shard.Spread to the home shard repeatedly, until the rule appears in the map.
func (o Operator) setRule(ctx context.Context, rule *slots.Placement) (*shard.Map, error) {
	begun := time.Now()
	m, err := o.change(ctx, nil)
	for err == nil && !rule.Equal(m.Placement) {
		if time.Since(begun) > searchTimeout || ctx.Err() != nil {
			return nil, errSearching
		}
		if err := o.checkVersions(ctx, m, "SHARD SPREAD", gate.Placement); err != nil {
			return nil, err
		}
		m, err = o.change(ctx, &shard.Spread{Placement: *rule, LastID: m.LastID})
		passes := errors.Is(err, shard.ErrMoveUnderWay) || errors.Is(err, shard.ErrNewShard)
		if passes && time.Since(begun) < callTimeout && await.Sleep(ctx, retryInterval) {
			m, err = o.change(ctx, nil)
		}
	}
	return m, err
}

// checkVersions returns an error unless every shard in m is up and has reached the cluster version that command needs.
func (o Operator) checkVersions(ctx context.Context, m *shard.Map, command string, needed uint32) error {
	for _, s := range m.Shards {
		up := awaitUp(ctx, o.Cluster, s.ID)
		r := o.Cluster.View().Report(s.ID)
		if !up || r == nil {
			return refusef("CLUSTERDOWN Shard %d is unreachable; nothing was changed", s.ID)
		}
		if err := shard.CheckVersion(command, needed, s.ID, r.Version); err != nil {
			return err
		}
	}
	return nil
}
