package rollout

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gomodule/redigo/redis"

	"redoubt/fsm"
	"redoubt/internal/cluster/history"
	"redoubt/internal/operator/credential"
)

func (r *Rollout) lacksPassword() bool { return r.PasswordRequired && r.Password == "" }

// eachPod calls f concurrently for every pod of the layout, and returns the first error in their order.
func (r *Rollout) eachPod(f func(shard, ordinal int) error) error {
	errs := make([]error, r.Shards*r.Replicas)
	var calls sync.WaitGroup
	for i := range errs {
		calls.Go(func() { errs[i] = f(1+i/r.Replicas, i%r.Replicas) })
	}
	calls.Wait()
	for i, err := range errs {
		if err != nil {
			return fmt.Errorf("%s: %w", r.pod(1+i/r.Replicas, i%r.Replicas), err)
		}
	}
	return nil
}

// withPod calls f with a connection to a pod, or with nil if the pod is down or refuses the login.
func (r *Rollout) withPod(shard, ordinal int, f func(redis.Conn) error) error {
	conn, err := r.Login(r.Addr(shard, ordinal))
	if err != nil {
		return f(nil)
	}
	defer conn.Close()
	return f(conn)
}

// checkProtection returns an error if the running pods would reject the new ones. It retries, because mounted files are
// updated with a delay.
func (r *Rollout) checkProtection(ctx context.Context) error {
	if r.CertsPending {
		r.logf("warning: the peer certificates are not checked, because their Secret is missing or incomplete")
		return nil
	}
	return r.until(ctx, r.Patience, func() error {
		return r.eachPod(func(shard, ordinal int) error {
			return r.withPod(shard, ordinal, func(conn redis.Conn) error {
				return r.Protection.Check(ctx, conn, r.RaftAddr(shard, ordinal))
			})
		})
	})
}

// relaxTLS makes the running pods accept plaintext peers if the new pods do not use TLS. If any pod uses TLS, an
// unresponsive pod is retried before it is considered down, because it may be slow or have a stale DNS record.
func (r *Rollout) relaxTLS(ctx context.Context) error {
	if r.Protection.Certs != nil || r.CertsPending {
		return nil
	}
	var inUse atomic.Bool
	relax := func(shard, ordinal int) error {
		return r.withPod(shard, ordinal, func(conn redis.Conn) error {
			if credential.UsesTLS(conn) {
				inUse.Store(true)
			}
			return credential.RelaxTLS(conn)
		})
	}
	err := r.eachPod(relax)
	if err == nil || !inUse.Load() {
		return nil
	}
	err = r.until(ctx, r.Patience/2, func() error { return r.eachPod(relax) })
	if err == nil {
		return nil
	}
	return r.eachPod(func(shard, ordinal int) error {
		if r.probe(ctx, shard, ordinal) == absent {
			return nil
		}
		return relax(shard, ordinal)
	})
}

// adoptCredentials sets the default user's password, and waits until the running pods accept the cluster secret.
func (r *Rollout) adoptCredentials(ctx context.Context) error {
	if r.lacksPassword() {
		r.logf("warning: %v", errEmptyPassword)
	}
	began := time.Now()
	err := r.until(ctx, r.Patience, func() error {
		err := r.adoptPassword(ctx)
		// Shards that were restored together repair themselves. Any other waits for the operator, who waits for Helm.
		if errors.Is(err, redis.Error(fsm.ErrSuspended.Text)) && time.Since(began) > r.Patience/4 {
			r.logf(`the home shard awaits SHARD REPAIR. If it has another password, then run "redoubt reset-password"`)
			return nil
		}
		return err
	})
	if err != nil {
		return fmt.Errorf("the password was not set: %w. Without a cluster secret, "+
			"a new password needs --reset-password on the nodes", err)
	}
	late := r.until(ctx, r.Patience-time.Since(began), func() error {
		return r.eachPod(func(shard, ordinal int) error { return r.withPod(shard, ordinal, r.Protection.CheckSecret) })
	})
	if late != nil {
		r.logf("not waiting any longer: %v", late)
	}
	return nil
}

func (r *Rollout) adoptPassword(ctx context.Context) error {
	if r.Password == "" || r.User != "" {
		return nil
	}
	err := r.ensurePassword(ctx)
	if err == nil {
		return nil
	}
	switch home := r.ask(ctx, r.raftAddrs(1)); {
	case home.isHalted(), home.isWaiting():
		r.logf("the cluster is halted or waiting. %s", history.PlanAdvice)
	case !errors.Is(err, errUnseen) || len(r.guess(ctx, 1).members) > 0:
		return err
	}
	r.logf(`no pod is ready: if the volumes have another password, run "redoubt reset-password" in a pod later`)
	return nil
}

func (r *Rollout) ensurePassword(ctx context.Context) error {
	conn, err := r.connect(ctx, 1)
	if err != nil {
		return err
	}
	defer conn.Close()
	changed, err := credential.EnsurePassword(conn, r.Password)
	if changed {
		r.logf("done: give the default user the new password")
	}
	return err
}
