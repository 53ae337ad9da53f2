package admin

import (
	"context"
	"fmt"
	"slices"

	"redoubt/internal/redis/slots"
	"redoubt/internal/shard"
)

// Remove begins to drain a shard, which leaves the map when it has no slots.
func (o Operator) Remove(ctx context.Context, id shard.ID) error {
	m, err := o.change(ctx, nil)
	if err != nil {
		return err
	}
	entry := m.Shard(id)
	down := entry != nil && !awaitUp(ctx, o.Cluster, id)
	if entry != nil && !down && id != shard.Home && !entry.Draining && !entry.Slots.Empty() {
		if err := o.checkRoom(ctx, m, id); err != nil {
			return err
		}
	}
	_, err = o.change(ctx, &shard.Remove{ID: id, Down: down})
	return err
}

// checkRoom returns an error if the keys of this shard and of those already draining are known not to fit on the
// remaining shards. If any shard fails to report its usage, the check passes.
func (o Operator) checkRoom(ctx context.Context, m *shard.Map, id shard.ID) error {
	var staying []shard.Usage
	var leaving slots.Set
	var need, free, mostFree int64
	lasting := false
	for i := range m.Shards {
		s := &m.Shards[i]
		if s.Joining {
			continue
		}
		switch page, _ := o.ask(ctx, s.ID, shard.Query{}); {
		case page == nil:
			return nil
		case s.ID == id || s.Draining:
			leaving = leaving.Union(page.Served)
			need += page.Usage.Bytes
			lasting = lasting || page.Usage.Lasting
		default:
			staying = append(staying, page.Usage)
			free += page.Usage.Free
			mostFree = max(mostFree, page.Usage.Free)
		}
	}
	const advice = "raise their memory limits, delete keys, or add a shard"
	switch {
	case need <= mostFree, slices.ContainsFunc(staying, func(u shard.Usage) bool { return u.Absorbs(lasting) }):
		return nil
	case need > free:
		return refusef("OOM the keys do not fit: %d bytes have to move, and the other shards have room for %d; %s",
			need, free, advice)
	}
	// The total fits, but a slot cannot be divided, so the largest one must fit on a single shard.
	for r := range leaving.Ranges() {
		c, err := o.Count(ctx, r)
		if err != nil {
			return err
		}
		if _, largest := c.Weigh(r.Set()); largest > mostFree {
			return refusef("OOM the keys do not fit: one slot has %d bytes, and the other shards have room for at "+
				"most %d each; %s", largest, mostFree, advice)
		}
	}
	return nil
}

// Cancel cancels all planned moves, and aborts the current one unless its source has already decided.
func (o Operator) Cancel(ctx context.Context) error {
	if err := o.checkVersion(shard.Home); err != nil {
		return err
	}
	m, err := o.change(ctx, &shard.Cancel{})
	if err != nil || m.Move == nil {
		return err
	}
	for _, step := range []shard.Step{&shard.Learn{Map: m}, &shard.Keep{Move: m.Move.Number, Range: m.Move.Range}} {
		if _, err := submit(ctx, o.Cluster, m.Move.From, step, callTimeout); err != nil {
			return unfinished(fmt.Sprintf("no further move begins, but shard %d may still complete move %d: "+
				"send this again", m.Move.From, m.Move.Number))
		}
	}
	return nil
}
