package redoubt

import (
	"context"
	"errors"
	"time"
)

// ErrNotLeader is the cause with which the context of WhileLeader's work ends when this node may no longer be the
// leader.
var ErrNotLeader = errors.New("this node does not lead any more")

// leaseRetry is how often a node that has become the leader checks whether its lease has begun.
const leaseRetry = 20 * time.Millisecond

// WhileLeader runs work while this node leads. If every node of a cluster calls it, one of them works at a
// time, and another one begins when that node fails. The context of work ends when another leader is heard of
// and, at the latest, when the lease of this node ends: before any other node can lead. WhileLeader waits for
// work to return, and runs it again when the node leads again.
//
//	err := node.WhileLeader(ctx, func(ctx context.Context) error {
//		for ctx.Err() == nil {
//			collectGarbage(ctx)
//		}
//		return nil
//	})
//
// It returns the result of work if work returned before its context was cancelled. Otherwise it returns when ctx ends,
// or with ErrClosed when the node is closed.
//
// Two nodes can work at the same time only if work ignores its context, if the process was suspended after work last
// checked the context, or if the clocks of two machines differ in speed by more than a tenth. Protect anything that
// must not happen twice with a fencing token. For data in Redoubt: write a key, Watch it, and make all writes with
// Watched.Atomic, which fails once another node has written that key. For anything else: write a key, ask for its
// VERSION, which is higher than that of every leader before, and let the other side refuse a version that is lower than
// one it has seen.
func (n *Node) WhileLeader(ctx context.Context, work func(ctx context.Context) error) error {
	for {
		if err := n.awaitLease(ctx); err != nil {
			return err
		}
		finished, err := n.lead(ctx, work)
		if finished {
			return err
		}
	}
}

// awaitLease returns when this node leads and has a lease.
func (n *Node) awaitLease(ctx context.Context) error {
	retry := time.NewTicker(leaseRetry)
	defer retry.Stop()
	for {
		switch {
		case ctx.Err() != nil:
			return context.Cause(ctx)
		case n.node.IsClosing(), n.Err() != nil:
			return ErrClosed
		}
		changed := n.node.Changed()
		if n.node.Lease() > 0 {
			return nil
		}
		var again <-chan time.Time
		if n.Leading() {
			again = retry.C // the lease begins a little after the role
		}
		select {
		case <-changed:
		case <-again:
		case <-ctx.Done():
		case <-n.node.Closing():
		case <-n.Failed():
		}
	}
}

// lead runs work until it returns. finished is false if its context had ended before.
func (n *Node) lead(ctx context.Context, work func(ctx context.Context) error) (finished bool, err error) {
	leading, end := context.WithCancelCause(ctx)
	defer end(nil)
	done := make(chan struct{})
	term := n.View().Term
	go func() {
		defer close(done)
		err = work(leading)
	}()
	lease := time.NewTimer(0)
	defer lease.Stop()
	for leading.Err() == nil {
		changed := n.node.Changed()
		left := n.node.Lease()
		if left <= 0 || n.View().Term != term {
			end(ErrNotLeader)
			break
		}
		lease.Reset(left)
		select {
		case <-changed:
		case <-lease.C:
		case <-leading.Done():
		case <-n.node.Closing():
			end(ErrClosed)
		case <-n.Failed():
			end(ErrClosed)
		case <-done:
			return true, err
		}
	}
	<-done
	return false, nil
}
