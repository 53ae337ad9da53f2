// Package admin implements the operator commands that change a sharded cluster (see Operator), and copies the home
// shard's users and settings to the other shards (see Copier). It works on any node of any shard.
package admin

import (
	"context"
	"errors"
	"fmt"
	"time"

	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/redis/resp"
	"redoubt/internal/shard"
	"redoubt/internal/shard/link"
	"redoubt/internal/system/await"
)

const (
	// callTimeout bounds a call to a shard.
	callTimeout = 5 * time.Second
	// bestEffortTimeout bounds a best-effort call.
	bestEffortTimeout = time.Second
	// downAfter is how long a shard must be unreachable before a command treats it as down. It allows for an election.
	downAfter = 3 * time.Second
	// retryInterval is the delay between retries and between polls.
	retryInterval = 50 * time.Millisecond
)

// ErrRemoved is the reply of a shard that has left its cluster.
const ErrRemoved shard.Refusal = "CLUSTERDOWN This shard was removed from its cluster and can be stopped: " +
	"connect to another shard"

const errHomeDown shard.Refusal = "CLUSTERDOWN The home shard is unreachable; nothing was changed"

// Reply converts an error from this package, or nil, to a command's reply.
func Reply(err error) resp.Reply {
	if err == nil {
		return resp.OK
	}
	if refusal, ok := errors.AsType[shard.Refusal](err); ok {
		return refusal.Reply()
	}
	if open, ok := errors.AsType[unfinished](err); ok {
		return resp.NewFailure(resp.CauseUncertain, "UNCERTAIN "+string(open))
	}
	if notExecuted(err) {
		return nodeinfo.ErrorReply(err)
	}
	return nodeinfo.ErrorReply(nodeinfo.ErrUncertain)
}

// unfinished is the error for a change that has been stored but has not yet taken full effect.
type unfinished string

func (u unfinished) Error() string { return string(u) }

// notExecuted reports whether an error of the node's own shard says that nothing was logged.
func notExecuted(err error) bool {
	return errors.Is(err, nodeinfo.ErrNoLeader) || errors.Is(err, nodeinfo.ErrClosed) ||
		errors.Is(err, nodeinfo.ErrCorrupt)
}

func refusef(format string, args ...any) error { return shard.Refusal(fmt.Sprintf(format, args...)) }

// Operator executes the SHARD subcommands.
type Operator struct{ Cluster link.Cluster }

// view returns the view of a node whose shard is part of a cluster.
func view(cluster link.Cluster) (*shard.View, error) {
	switch v := cluster.View(); {
	case v == nil:
		return nil, shard.ErrOff
	case v.Removed():
		return nil, ErrRemoved
	default:
		return v, nil
	}
}

// awaitUp reports whether a shard is up, or comes up soon.
func awaitUp(ctx context.Context, cluster link.Cluster, id shard.ID) bool {
	ctx, cancel := context.WithTimeout(ctx, downAfter)
	defer cancel()
	return await.Until(ctx, retryInterval, func() bool { return cluster.View().IsUp(id) })
}

func submit(
	ctx context.Context, cluster link.Cluster, to shard.ID, step shard.Step, timeout time.Duration,
) (*shard.Record, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	return cluster.Submit(ctx, to, step)
}

// homeMap logs step, if not nil, on the home shard and returns the resulting map.
func (o Operator) homeMap(ctx context.Context, step shard.Step, timeout time.Duration) (*shard.Map, error) {
	switch home, err := submit(ctx, o.Cluster, shard.Home, step, timeout); {
	case errors.Is(err, link.ErrUnreachable):
		return nil, errHomeDown
	case err != nil:
		return nil, err
	case home == nil:
		return nil, shard.ErrOff
	default:
		return &home.Map, nil
	}
}

// change logs a step at the home shard, and returns the new map.
func (o Operator) change(ctx context.Context, step shard.Step) (*shard.Map, error) {
	if _, err := view(o.Cluster); err != nil {
		return nil, err
	}
	if !awaitUp(ctx, o.Cluster, shard.Home) {
		return nil, errHomeDown
	}
	m, err := o.homeMap(ctx, step, callTimeout)
	if err == nil {
		o.learn(ctx, m)
	}
	return m, err
}

// learn installs a map in the local shard, so that the operator's next command sees it. It is best effort: the shard
// also fetches the map on its own.
func (o Operator) learn(ctx context.Context, m *shard.Map) {
	if v := o.Cluster.View(); v != nil && v.Map.Epoch < m.Epoch {
		_, _ = submit(ctx, o.Cluster, v.Self, &shard.Learn{Map: m}, bestEffortTimeout)
	}
}

// SetSharding turns sharding on or off.
func (o Operator) SetSharding(ctx context.Context, on bool) error {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	if on {
		return o.Cluster.Enable(ctx, nil)
	}
	// The log decides, because this node may not have applied the step that has turned sharding on.
	self := shard.Home
	if v := o.Cluster.View(); v != nil {
		self = v.Self
	} else if r, err := o.Cluster.Submit(ctx, self, nil); r == nil {
		return unlessOff(err)
	}
	_, err := o.Cluster.Submit(ctx, self, &shard.Disable{})
	return unlessOff(err)
}

func unlessOff(err error) error {
	if errors.Is(err, shard.ErrOff) {
		return nil
	}
	return err
}

// Pause returns move-pause.
func (o Operator) Pause() time.Duration {
	if v := o.Cluster.View(); v != nil {
		return time.Duration(v.Map.Pause()) * time.Millisecond
	}
	return shard.DefaultPauseMS * time.Millisecond
}

// SetPause sets move-pause. Without sharding, only the default is accepted.
func (o Operator) SetPause(ctx context.Context, pause time.Duration) error {
	_, err := o.change(ctx, &shard.SetPause{MS: pause.Milliseconds()})
	if pause == o.Pause() {
		return unlessOff(err)
	}
	return err
}

// Balance turns the balancer on or off.
func (o Operator) Balance(ctx context.Context, on bool) error {
	_, err := o.change(ctx, &shard.Balance{On: on})
	return err
}

// Summary describes the cluster using the home shard's map, or the local copy if the home shard does not answer.
func (o Operator) Summary(ctx context.Context) (*shard.Summary, error) {
	var newest *shard.Map
	if o.Cluster.View().IsUp(shard.Home) {
		newest, _ = o.homeMap(ctx, nil, bestEffortTimeout)
	}
	v := o.Cluster.View()
	if v == nil {
		return nil, shard.ErrOff
	}
	if newest == nil || newest.Epoch < v.Map.Epoch {
		newest = &v.Map
	}
	return v.Summary(newest), nil
}
