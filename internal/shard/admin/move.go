package admin

import (
	"context"
	"fmt"
	"time"

	"redoubt/internal/shard"
	"redoubt/internal/system/await"
)

// stallMax is how long Move waits for a stalled order. It exceeds shard.FlushQuietMS and the planner's maximum backoff.
const stallMax = 45 * time.Second

// Move submits an order to the home shard and waits until it completes or fails. The order stays in effect if Move
// returns early.
func (o Operator) Move(ctx context.Context, order shard.Order) error {
	m, err := o.change(ctx, nil)
	if err != nil {
		return err
	}
	if m.Manual && m.Shard(order.To) != nil { // otherwise Place returns the appropriate error
		for _, id := range parties(m, order) {
			if !awaitUp(ctx, o.Cluster, id) {
				return refusef("CLUSTERDOWN Shard %d is down; no slot was moved", id)
			}
		}
	}
	if m, err = o.change(ctx, (*shard.Place)(&order)); err != nil {
		return err
	}
	if m, err = o.awaitEnd(ctx, m, order); err != nil {
		return err
	}
	o.learn(ctx, m)
	switch left := m.Lacking(order); {
	case left.Empty():
		return nil
	case m.Problem.Cause == shard.CauseLarge:
		return refusef("ERR %s; raise move-pause with CONFIG SET, and send this again", m.Problem.Text)
	case m.Problem.Cause != "" && m.Problem.Cause != shard.CausePassing:
		return refusef("ERR %s", m.Problem.Text)
	default:
		return refusef("ERR the order was cancelled before %d of its slots had moved", left.Len())
	}
}

// parties returns the shards that have to be up for an order.
func parties(m *shard.Map, order shard.Order) (ids []shard.ID) {
	left := m.Lacking(order)
	for i := range m.Shards {
		s := &m.Shards[i]
		if giving := s.Slots.Intersect(left); !giving.Empty() || s.ID == order.To && !left.Empty() {
			ids = append(ids, s.ID)
		}
	}
	return ids
}

// awaitEnd polls the map until the order has ended, including any move still in progress after a cancellation.
func (o Operator) awaitEnd(ctx context.Context, m *shard.Map, order shard.Order) (*shard.Map, error) {
	advanced := time.Now()
	for isPursued(m, order) {
		stallReason := "this node is stopping"
		alive := await.Sleep(ctx, retryInterval)
		if alive {
			next, err := o.homeMap(ctx, nil, callTimeout)
			stallReason = "the home shard does not answer"
			if err == nil {
				stallReason = o.stallReason(next, order)
				if stallReason == "" || next.Lacking(order) != m.Lacking(order) {
					advanced = time.Now()
				}
				m = next
			}
		}
		if left := m.Lacking(order); !alive || time.Since(advanced) > stallMax {
			return nil,
				unfinished(fmt.Sprintf(
					"%d slots have not moved yet: %s. The order stays until SHARD BALANCE OFF cancels it",
					left.Len(), stallReason))
		}
	}
	return m, nil
}

func isPursued(m *shard.Map, order shard.Order) bool {
	if m.Order != nil {
		return *m.Order == order
	}
	left := m.Lacking(order)
	return m.Move != nil && m.Move.To == order.To && left.Covers(m.Move.Range) && m.Manual
}

// stallReason returns the reason why an order is stalled, or "".
func (o Operator) stallReason(m *shard.Map, order shard.Order) string {
	v := o.Cluster.View()
	for _, id := range parties(m, order) {
		switch {
		case !v.IsUp(id):
			return fmt.Sprintf("shard %d is down", id)
		case v.Report(id).Suspended:
			return fmt.Sprintf("shard %d waits for SHARD REPAIR", id)
		}
	}
	return m.Problem.Text
}
