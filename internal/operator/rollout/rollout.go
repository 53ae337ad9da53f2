// Package rollout reconciles a cluster's members and shards with the pods that Helm or Compose runs.
//
// An orchestrator starts and stops pods without regard to Raft membership, so scaling down could cost a shard its
// majority or strand its slots. Prepare therefore runs before the pods change, to drain surplus shards and demote
// surplus voters. Finish runs afterwards, to remove the stopped members and wait for new ones.
//
// Neither phase keeps state. Each observes the cluster, derives the next step from that observation alone, executes it
// and observes again, so it can safely be interrupted and rerun. See docs/internals/design/membership.md#rollouts for
// the design.
package rollout

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/gomodule/redigo/redis"

	"redoubt/internal/cluster/history"
	"redoubt/internal/node/inquiry"
	"redoubt/internal/operator/credential"
	"redoubt/internal/system/await"
	"redoubt/internal/system/network"
)

// pollInterval is the pause between two observations.
const pollInterval = 250 * time.Millisecond

// Rollout reconciles a cluster with a Layout.
type Rollout struct {
	Layout
	// Login connects to a client address as an administrator.
	Login func(addr string) (redis.Conn, error)
	// User and Password are what clients log in with. Both may be empty.
	User, Password string
	// PasswordRequired makes an empty Password a warning, and a failure of Check.
	PasswordRequired bool
	// Ephemeral means that a pod loses its data when it is replaced.
	Ephemeral bool
	// CertsPending means that the new pods use peer TLS with certificates that the change has yet to create.
	CertsPending bool
	// Protection holds the new pods' peer security settings.
	Protection credential.Protection
	// Installation is the new pods' name, or "" if it is unknown.
	Installation string
	// Choice is the new pods' recovery token, or nil.
	Choice *history.Choice
	// Inquire asks the nodes at Raft addresses what they hold. It is nil while CertsPending.
	Inquire func(ctx context.Context, raftAddrs []string) []inquiry.Answer
	// Network carries the probes of pods.
	Network network.Network
	// Timeout bounds the wait for an answer.
	Timeout time.Duration
	// Patience bounds the wait for pods.
	Patience time.Duration
	// Out gets a line for each step, and for each reason to wait.
	Out io.Writer
}

// SetRecovery sets Choice from a token, which may be "".
func (r *Rollout) SetRecovery(token string) error {
	if token == "" {
		return nil
	}
	choice, err := history.ParseToken(token)
	if err != nil {
		return fmt.Errorf("nothing was changed: %w", err)
	}
	r.Choice = &choice
	return nil
}

// final marks an error that should not be retried.
type final struct{ error }

func (r *Rollout) logf(format string, args ...any) { fmt.Fprintf(r.Out, format+"\n", args...) }

// until repeats an attempt until it returns nil or a final error, or until the limit has passed. It returns the last
// error.
func (r *Rollout) until(ctx context.Context, limit time.Duration, attempt func() error) error {
	began := time.Now()
	said := ""
	for {
		err := attempt()
		if err == nil && said != "" {
			r.logf("the wait is over")
		}
		if err == nil || errors.As(err, new(final)) || time.Since(began) > limit {
			return err
		}
		if err.Error() != said {
			said = err.Error()
			r.logf("waiting: %s", said)
		}
		if !await.Sleep(ctx, pollInterval) {
			return err
		}
	}
}

// follow takes the steps of a plan in a shard until none is left, and returns the last observation.
func (r *Rollout) follow(ctx context.Context, shard int, plan func(*group) *step) (*group, error) {
	c, err := r.reach(ctx, shard)
	if err != nil {
		return nil, err
	}
	defer c.conn.Close()
	g := c.group
	taken := map[string]bool{}
	for s := plan(g); s != nil; s = plan(g) {
		if taken[s.purpose] {
			return nil, fmt.Errorf("the attempt to %s shows no effect yet", s.purpose)
		}
		taken[s.purpose] = true
		if _, err := c.conn.Do(s.command, s.args...); err != nil {
			return nil, fmt.Errorf("cannot %s: %w", s.purpose, err)
		}
		r.logf("done: %s", s.purpose)
		g, err = r.read(c.conn, shard)
		if err != nil {
			return nil, err
		}
	}
	return g, nil
}

// eachShard calls f for every shard of the layout, and returns the first error.
func (r *Rollout) eachShard(f func(shard int) error) error {
	var errs []error
	for shard := 1; shard <= r.Shards; shard++ {
		errs = append(errs, f(shard))
	}
	return cmp.Or(errs...)
}
