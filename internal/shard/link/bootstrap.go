package link

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"go.uber.org/zap"

	"redoubt/fsm"
	"redoubt/internal/cluster/gate"
	"redoubt/internal/redis/slots"
	"redoubt/internal/shard"
	"redoubt/internal/shard/mover"
	"redoubt/internal/system/await"
)

// bootstrapRetryMin and bootstrapRetryMax bound the backoff between attempts to become a shard.
const bootstrapRetryMin, bootstrapRetryMax = 50 * time.Millisecond, 2 * time.Second

const (
	errLoading    shard.Refusal = "LOADING Redis is loading the dataset in memory"
	errJoining    shard.Refusal = "ERR this cluster is becoming a shard of another one"
	errNoSharding shard.Refusal = "ERR sharding is off in the cluster that --shard-of names: " +
		"send it CONFIG SET sharding yes"
	errHasKeys shard.Refusal = "ERR a new shard must be empty, and this cluster has keys. It keeps them, " +
		"and remains a cluster of its own"
)

// Application is the request of a cluster to become a shard.
type Application struct {
	Group   uint64
	Peers   []string
	Version uint32           // its cluster version
	Cluster uint64           // set if it is already a shard, and is only checking that this is its cluster
	Enables bool             // the applicant has Options.Sharding, so the cluster may turn sharding on for it
	Spread  *slots.Placement // its Options.Spread
}

// Admit adds an applicant to the map and returns the encoded map. It is idempotent.
func (l *Link) Admit(ctx context.Context, a Application) ([]byte, error) {
	if l.Orphan() != nil { // with a second shard, this cluster would serve the slots of the orphan for good
		return nil, errOrphan
	}
	own, err := l.Submit(ctx, l.self(), nil)
	if errors.Is(err, shard.ErrOff) && a.Enables {
		if err = l.Enable(ctx, cmp.Or(l.cfg.Spread, a.Spread)); err == nil {
			own, err = l.Submit(ctx, l.self(), nil)
		}
	}
	switch {
	case errors.Is(err, shard.ErrOff) && a.Cluster == 0:
		return nil, errNoSharding
	case errors.Is(err, shard.ErrOff), err == nil && a.Cluster != 0 && a.Cluster != own.Map.Cluster:
		return nil, shard.ErrOtherCluster
	case err != nil || a.Cluster != 0:
		return nil, err
	case a.Version != l.cfg.Node.Version():
		return nil, shard.ErrVersion
	}
	home, err := l.Submit(ctx, shard.Home, &shard.Admit{Group: a.Group, Peers: a.Peers})
	if err != nil {
		return nil, err
	}
	return json.Marshal(&home.Map)
}

// CurrentMap returns the encoded map of this shard, even if the shard is suspended. The map is zero while sharding is
// off.
func (l *Link) CurrentMap() ([]byte, error) {
	if l.state.Load() == nil {
		return nil, errLoading
	}
	if err := l.cfg.Node.Barrier(); err != nil {
		return nil, err
	}
	record, err := shard.Decode(l.cfg.Node.Ownership())
	switch {
	case err != nil:
		return nil, err
	case record != nil:
		return json.Marshal(&record.Map)
	case l.Joining():
		return nil, errJoining
	}
	return json.Marshal(&shard.Map{})
}

func (l *Link) self() shard.ID {
	if v := l.View(); v != nil {
		return v.Self
	}
	return shard.Home
}

// Joining implements Cluster.
func (l *Link) Joining() bool {
	v := l.View()
	if v == nil {
		return len(l.cfg.ShardOf) > 0 && !l.unfit.Load()
	}
	return !l.cfg.Node.Prepared()
}

// Enable implements Cluster.
func (l *Link) Enable(ctx context.Context, rule *slots.Placement) error {
	if l.View() == nil && l.Joining() {
		return errJoining
	}
	if err := l.awaitVersion(ctx); err != nil {
		return err
	}
	enable := &shard.Enable{Group: l.cfg.Group, Peers: l.ownPeers()}
	if rule == nil {
		return l.logOwn(enable)
	}
	if err := shard.CheckVersion("SHARD SPREAD", gate.Placement, l.self(), l.cfg.Node.Version()); err != nil {
		return err
	}
	return l.logOwn(&shard.Spread{Placement: *rule, Enable: enable})
}

func (l *Link) logOwn(step shard.Step) error {
	_, err := mover.Submit(l.cfg.Node, nil, l.self(), step, 0)
	return err
}

func (l *Link) awaitVersion(ctx context.Context) error {
	if l.state.Load() == nil {
		return errLoading
	}
	if err := l.cfg.Node.AwaitVersion(ctx); err != nil {
		return err
	}
	if version := l.cfg.Node.Version(); version < gate.Shards {
		return shard.Refusal(fmt.Sprintf(
			"ERR sharding needs cluster version %d, and the cluster is at %d: see version_held_by in RAFT STATUS",
			gate.Shards, version))
	}
	return nil
}

func (l *Link) ownPeers() (addrs []string) {
	for _, m := range l.cfg.Node.Describe().Members {
		addrs = append(addrs, m.PeerAddr)
	}
	slices.Sort(addrs)
	return addrs
}

// bootstrap turns sharding on or joins a sharded cluster, as the options require. Every node with those options tries,
// because the leader may not have them. The steps are idempotent.
func (l *Link) bootstrap(ctx context.Context) {
	attempt := l.enter
	failure := "this cluster is not a shard yet"
	if len(l.cfg.ShardOf) == 0 {
		attempt = func(ctx context.Context) error { return l.Enable(ctx, l.cfg.Spread) }
		failure = "sharding is not on yet"
	}
	if len(l.cfg.ShardOf) == 0 && !l.cfg.Sharding {
		return
	}
	defer l.checkRule()
	logged := ""
	var backoff await.Backoff
	for {
		changed, err := l.Changed(), l.cfg.Node.Barrier() // after a start, the record may still be in the log
		if l.View() != nil {
			l.checkCluster(ctx)
			return
		}
		if err == nil {
			err = attempt(ctx)
		}
		switch {
		case ctx.Err() != nil:
			return
		case err == nil:
			l.cfg.Logger.Info("this cluster is a shard", zap.Uint32("shard", uint32(l.self())))
			return
		case errors.Is(err, errHasKeys):
			l.unfit.Store(true)
			l.cfg.Logger.Error("--shard-of is ignored", zap.Error(err))
			return
		case l.View() == nil && err.Error() != logged:
			logged = err.Error()
			l.cfg.Logger.Warn(failure, zap.Error(err))
		}
		select {
		case <-changed:
		case <-time.After(backoff.Next(bootstrapRetryMin, bootstrapRetryMax)):
		case <-ctx.Done():
		}
	}
}

// enter asks to join the cluster at ShardOf, and logs the map that it returns.
func (l *Link) enter(ctx context.Context) error {
	if l.cfg.Node.Measure().Keys > 0 { // Enter would refuse too, but leave an entry in the map
		return errHasKeys
	}
	if err := l.awaitVersion(ctx); err != nil {
		return err
	}
	answer, err := l.cfg.Apply(ctx, Application{
		Group:   l.cfg.Group,
		Peers:   l.ownPeers(),
		Version: l.cfg.Node.Version(),
		Enables: l.cfg.Sharding,
		Spread:  l.cfg.Spread,
	})
	if err != nil {
		return err
	}
	step := &shard.Enter{Group: l.cfg.Group, Map: new(shard.Map)}
	if err := json.Unmarshal(answer, step.Map); err != nil {
		return fmt.Errorf("malformed map: %w", err)
	}
	return l.logOwn(step)
}

// ParseSpread parses a database number followed by prefixes into a placement rule. It returns nil if items is empty.
func ParseSpread(items []string) (*slots.Placement, error) {
	if len(items) == 0 {
		return nil, nil
	}
	db, err := strconv.Atoi(strings.TrimSpace(items[0]))
	if err != nil || db < 0 || db >= fsm.Databases {
		return nil, fmt.Errorf("%q is not the number of a database, which commas separate from prefixes", items[0])
	}
	var prefixes [][]byte
	for _, item := range items[1:] {
		prefixes = append(prefixes, []byte(strings.TrimSpace(item)))
	}
	rule := slots.NewPlacement(db, prefixes)
	return rule, rule.CheckPrefixes()
}

// checkRule warns if the cluster's placement rule differs from the configured one.
func (l *Link) checkRule() {
	if v := l.View(); v != nil && l.cfg.Spread != nil && !l.cfg.Spread.Equal(v.Map.Placement) {
		l.cfg.Logger.Warn("--spread is ignored, because sharding is on already: change the rule with SHARD SPREAD",
			zap.Stringer("ignored", l.cfg.Spread), zap.String("rule", v.Map.Placement.String()))
	}
}

// checkCluster logs an error if ShardOf points to a cluster other than the one this shard belongs to.
func (l *Link) checkCluster(ctx context.Context) {
	for tries := 0; tries < 5 && len(l.cfg.ShardOf) > 0; tries++ {
		v := l.View()
		if v == nil {
			return
		}
		_, err := l.cfg.Apply(ctx, Application{
			Group:   l.cfg.Group,
			Peers:   []string{l.cfg.Addr},
			Version: l.cfg.Node.Version(),
			Cluster: v.Map.Cluster,
		})
		if errors.Is(err, shard.ErrOtherCluster) {
			l.cfg.Logger.Error("--shard-of is ignored: this node is a shard of another cluster, and stays one. "+
				"A new shard needs empty data directories",
				zap.Uint32("shard", uint32(v.Self)), zap.Strings("shard-of", l.cfg.ShardOf))
			return
		}
		if err == nil || !await.Sleep(ctx, bootstrapRetryMax) {
			return
		}
	}
}
