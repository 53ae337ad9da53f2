package node

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"sync/atomic"

	"redoubt/fsm"
	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/node/request"
	"redoubt/raftnode"
)

// Subscribe passes messages to a subscriber until ctx ends, the node closes, or messages may have been missed.
func (n *Node) Subscribe(ctx context.Context, s Subscriber) error {
	stillAttends, err := untilDone(ctx, n.Deliveries().Attend)
	if err != nil {
		return err
	}
	if !n.hub.subscribers.add(ctx, s) {
		return nodeinfo.ErrClosed
	}
	if !stillAttends() {
		n.hub.subscribers.end(s, ErrMissed)
	}
	return nil
}

// Unsubscribe ends a subscription with nodeinfo.ErrClosed, unless it has already ended.
func (n *Node) Unsubscribe(s Subscriber) { n.hub.subscribers.end(s, nodeinfo.ErrClosed) }

// Publish sends a message to the subscribers on all nodes and waits for those nodes to receive it. It returns the
// number of embedded subscribers on this node that received it.
func (n *Node) Publish(ctx context.Context, m fsm.Message) (received int, err error) {
	m.Channel = bytes.Clone(m.Channel)
	m.Text = bytes.Clone(m.Text)
	var decided atomic.Bool // the message was sent, or the caller has given up
	received, err = untilDone(ctx, func() (count int, err error) {
		finish, err := n.Deliveries().Begin()
		if err != nil {
			return 0, err
		}
		if decided.CompareAndSwap(false, true) {
			count = n.hub.publish(m)
		}
		return count, finish()
	})
	sent := decided.Swap(true)
	if sent && err != nil && !errors.Is(err, nodeinfo.ErrUncertain) {
		err = fmt.Errorf("%w: %w", nodeinfo.ErrUncertain, err)
	}
	return received, err
}

// untilDone returns the result of wait, unless ctx ends first. wait must return eventually.
func untilDone[T any](ctx context.Context, wait func() (T, error)) (none T, _ error) {
	if ctx.Done() == nil {
		return wait()
	}
	var result T
	done := make(chan error, 1)
	go func() {
		var err error
		result, err = wait()
		done <- err
	}()
	select {
	case err := <-done:
		return result, err
	case <-ctx.Done():
		return none, context.Cause(ctx)
	}
}

// deliveries implements nodeinfo.Deliveries.
type deliveries struct{ group *raftnode.Group }

// Deliveries returns the interface for confirming message delivery. It may only be used after Load.
func (n *Node) Deliveries() nodeinfo.Deliveries { return &n.deliveries }

// Begin implements nodeinfo.Deliveries.
func (d *deliveries) Begin() (finish func() error, err error) {
	wait, err := d.group.BeginDelivery()
	if err != nil {
		return nil, request.ClientError(err)
	}
	return func() error { return request.ClientError(wait()) }, nil
}

// Attend implements nodeinfo.Deliveries.
func (d *deliveries) Attend() (stillAttends func() bool, err error) {
	if d.group.Corrupt() != "" {
		return nil, nodeinfo.ErrCorrupt
	}
	stillAttends, err = d.group.Attend()
	return stillAttends, request.ClientError(err)
}
