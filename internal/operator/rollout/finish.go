package rollout

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"redoubt/internal/cluster/history"
	"redoubt/internal/system/await"
)

// Finish completes a rollout after the orchestrator has been given the new layout. It may run during a rolling update.
// Late pods are not an error: they may be waiting for a machine, a Secret or an operator, and will join on their own.
func (r *Rollout) Finish(ctx context.Context) error {
	if r.Replicas == 0 {
		return nil
	}
	unsettled := r.settle(ctx)
	return errors.Join(r.adoptCredentials(ctx), unsettled)
}

// Apply runs Prepare and Finish. Nothing else may start or stop pods meanwhile. It fails unless the cluster ends up
// matching the layout.
func (r *Rollout) Apply(ctx context.Context) error {
	if err := r.Prepare(ctx); err != nil {
		return err
	}
	if err := r.Finish(ctx); err != nil {
		return err
	}
	err := r.eachShard(func(shard int) error {
		g, err := r.observe(ctx, shard)
		if err != nil {
			return err
		}
		return cmp.Or(g.checkShrunk(), g.checkGrown())
	})
	if err == nil {
		r.logf("the rollout is complete")
	}
	return err
}

// settle removes the surplus members as they stop, and waits for new voters and shards.
func (r *Rollout) settle(ctx context.Context) error {
	began := time.Now()
	failures := map[int]error{} // the latest result for each observed shard
	late := r.until(ctx, r.Patience, func() error {
		err := r.eachShard(func(shard int) error {
			g, err := r.follow(ctx, shard, func(g *group) *step { return r.finishing(ctx, g) })
			if errors.Is(err, errUnseen) {
				return err
			}
			if err == nil {
				err = g.checkShrunk()
			}
			failures[shard] = err
			lack := r.grow(ctx, shard)
			return cmp.Or(err, lack)
		})
		if err != nil && r.ask(ctx, r.raftAddrs(1)).isHalted() {
			return final{fmt.Errorf("the cluster is halted. %s", history.PlanAdvice)}
		}
		if len(failures) == 0 && time.Since(began) > r.Patience/4 && len(r.guess(ctx, 1).members) == 0 {
			return final{err}
		}
		return err
	})
	if err := r.eachShard(func(shard int) error { return failures[shard] }); err != nil {
		return fmt.Errorf("the members do not match the pods: %w", err)
	}
	if late != nil {
		r.logf("not waiting any longer: %v", late)
		if !r.Compose {
			r.logf(`a pod that is Pending may need a higher podsPerMachine, and "redoubt status" in a running pod says what it waits for`)
		}
		return nil
	}
	r.logf("the members match the pods")
	return nil
}

// grow promotes the learners of a shard, and returns what the shard still lacks.
func (r *Rollout) grow(ctx context.Context, shard int) error {
	g, err := r.follow(ctx, shard, (*group).promotion)
	if err != nil {
		return err
	}
	return g.checkGrown()
}

// finishing returns the next step after the pods have changed. It removes a surplus member only after its stop, because
// a node that is removed while it serves cannot learn the outcome of its clients' writes.
func (r *Rollout) finishing(ctx context.Context, g *group) *step {
	if s := g.resizing(); s != nil {
		return s
	}
	for _, m := range g.surplus() {
		var stopped bool
		switch {
		case m.vacant:
			stopped = true
		case !m.active: // a new leader may not have heard from the pod yet
			c := r.probe(ctx, g.number, m.ordinal)
			stopped = c == absent || c == silent
		case r.Compose:
			stopped = r.stop(ctx, g.number, m.ordinal)
		}
		if stopped {
			return change("remove", []member{m})
		}
	}
	return g.readmission()
}

// stopPoll is shorter than the restart of a container.
const stopPoll = 20 * time.Millisecond

// stop shuts a node down, and reports whether the node has closed its Raft port, which it does after its last reply.
func (r *Rollout) stop(ctx context.Context, shard, ordinal int) bool {
	conn, err := r.Login(r.Addr(shard, ordinal))
	if err != nil {
		return false
	}
	_, _ = conn.Do("SHUTDOWN") // it has no reply
	conn.Close()
	ctx, cancel := context.WithTimeout(ctx, r.Timeout)
	defer cancel()
	for range await.Every(ctx, stopPoll) {
		peer, err := r.Network.Dial(context.WithoutCancel(ctx), r.RaftAddr(shard, ordinal), stopPoll*10)
		if err != nil {
			return true
		}
		peer.Close()
	}
	return false
}
