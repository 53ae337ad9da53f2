package rollout

import (
	"context"
	"fmt"
	"math"
	"strings"
	"time"

	"redoubt/internal/cluster/gate"
	"redoubt/raftnode"
)

// electionWait is how long a shard must have been without a leader before it counts as out of service.
const electionWait = 3 * time.Second

// pendingRollback is printed before Prepare fails, because Helm does not record the failure of a rollback hook.
const pendingRollback = `if this is a rollback, Helm now refuses upgrades until you roll back to the revision that "helm history" shows as deployed`

// Prepare makes it safe to apply the layout to the pods, or returns an error explaining why it is not. An unavailable
// cluster does not block the change, which may be installing or repairing it, unless that would destroy its data.
func (r *Rollout) Prepare(ctx context.Context) error {
	err := r.prepare(ctx)
	if err != nil && !r.Compose {
		r.logf(pendingRollback)
	}
	return err
}

func (r *Rollout) prepare(ctx context.Context) error {
	if r.Replicas == 0 {
		// outlasts the pods of a removed shard, and their stale names
		return r.until(ctx, r.Patience, func() error { return r.checkStop(ctx) })
	}
	if err := r.checkInstallation(ctx); err != nil {
		return fmt.Errorf("refused, and no pod was changed: %w", err)
	}
	seen, err := r.awaitSafety(ctx)
	if err == nil {
		err = r.checkProtection(ctx)
	}
	if err != nil {
		return fmt.Errorf("refused, and no pod was changed: %w", err)
	}
	if seen[1] {
		if err := r.drain(ctx); err != nil {
			return err
		}
	}
	err = r.until(ctx, r.Patience, func() error {
		return r.eachShard(func(shard int) (err error) {
			if seen[shard] {
				_, err = r.follow(ctx, shard, (*group).resizing)
			}
			return err
		})
	})
	if err == nil {
		err = r.relaxTLS(ctx)
	}
	if err == nil {
		r.logf("the pods may change")
	}
	return err
}

// checkStop returns an error if a stop of all pods would also drop a shard, whose slots would be missing at the next
// start.
func (r *Rollout) checkStop(ctx context.Context) error {
	if surplus := r.surplusSets(ctx); len(surplus) > 0 {
		return fmt.Errorf("%s would leave with its slots. Make two upgrades: one that lowers shards, "+
			"and one that stops the pods", surplus[0])
	}
	r.logf("all pods stop, and remain members")
	return nil
}

// awaitSafety waits until the change is safe for every shard, and returns the shards that accept commands.
func (r *Rollout) awaitSafety(ctx context.Context) (seen map[int]bool, err error) {
	seen = map[int]bool{}
	err = r.until(ctx, r.Patience, func() error {
		return r.eachShard(func(shard int) error {
			if err := r.checkEphemeral(ctx, shard); err != nil {
				return err
			}
			var g *group
			unseen := r.until(ctx, electionWait, func() (err error) {
				g, err = r.observe(ctx, shard)
				return err
			})
			seen[shard] = unseen == nil
			if unseen != nil {
				return r.checkUnseen(ctx, shard, unseen)
			}
			return r.checkSeen(ctx, g)
		})
	})
	return seen, err
}

// checkEphemeral returns an error if an update could destroy half of a shard's copies together. Kubernetes 1.37
// replaces all pods at once that are not ready, and none is ready without a leader. A single pod loses its data in any
// update.
func (r *Rollout) checkEphemeral(ctx context.Context, shard int) error {
	if !r.Ephemeral || r.Replicas == 1 {
		return nil
	}
	answers := r.ask(ctx, r.raftAddrs(shard))
	var endangered []string
	safe := 0
	for ordinal := range r.Replicas {
		_, err := r.Network.LookupHost(ctx, r.Host(shard, ordinal))
		hasStarted := err == nil // a crashed container keeps its pod's address and data
		answer, hasAnswered := answers[r.RaftAddr(shard, ordinal)]
		isEmpty := hasAnswered && answer.Data().Cluster == 0
		switch {
		case !hasStarted, isEmpty:
		case r.probe(ctx, shard, ordinal) == ready:
			safe++
		default:
			endangered = append(endangered, r.pod(shard, ordinal))
		}
	}
	if len(endangered) == 0 || len(endangered) < safe {
		return nil
	}
	return fmt.Errorf("these pods are not ready and have no claims, so an update would destroy their data: %s. "+
		"To give it up, first upgrade with replicas=0", strings.Join(endangered, ", "))
}

func (r *Rollout) checkSeen(ctx context.Context, g *group) error {
	if g.version > raftnode.VersionMax {
		return final{
			fmt.Errorf("%s is at cluster version %d, and this image supports at most version %d: keep the newer image",
				r.Set(g.number), g.version, raftnode.VersionMax),
		}
	}
	if g.buildVersion < gate.Released {
		return final{
			fmt.Errorf("%s runs a release that this image cannot talk to: first upgrade with replicas=0",
				r.Set(g.number)),
		}
	}
	if g.demotion() == nil && r.hasDissenters(ctx, g.number) { // only this change lets them recover
		return nil
	}
	if g.promotion() == nil {
		return g.checkQuorum()
	}
	g, err := r.follow(ctx, g.number, (*group).promotion)
	if err != nil {
		return err
	}
	return g.checkQuorum()
}

// checkUnseen judges a shard by the probes of its pods. The running pods may have other credentials, ports or
// certificates.
func (r *Rollout) checkUnseen(ctx context.Context, shard int, cause error) error {
	g := r.guess(ctx, shard)
	leaving := g.surplus()
	if shard == 1 {
		leaving = append(leaving, r.guess(ctx, r.Shards+1).members...)
	}
	switch {
	case r.Compose && shard == 1:
		return cause // the nodes may have started together with the rollout, and only the home drains shards
	case r.Compose:
		return nil // no pod stops before Finish has succeeded
	case len(leaving) == 0:
		return g.checkQuorum()
	}
	return fmt.Errorf("%w, so %s cannot leave the cluster. Make two upgrades: one that repairs the cluster or "+
		"changes its chart, credentials, port or TLS, and one that shrinks it", cause, names(leaving))
}

// drain moves all slots off the surplus shards. Each move restarts the Patience timeout.
func (r *Rollout) drain(ctx context.Context) error {
	left := math.MaxInt
	movedAt := time.Now()
	return r.until(ctx, math.MaxInt64, func() error {
		home, err := r.follow(ctx, 1, (*group).draining)
		if err == nil && home.surplusSlots() < left {
			left = home.surplusSlots()
			movedAt = time.Now()
		}
		if err == nil {
			err = home.checkDrained()
		}
		if err != nil && time.Since(movedAt) > r.Patience {
			return final{fmt.Errorf("refused, and no pod was changed: %w", err)}
		}
		return err
	})
}
