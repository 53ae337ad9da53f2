package admin

import (
	"context"
	"errors"
	"time"

	"redoubt/fsm"
	"redoubt/internal/cluster/gate"
	"redoubt/internal/redis/slots"
	"redoubt/internal/shard"
	"redoubt/internal/system/await"
)

// reuseFactor is how long a multi-page scan stays cached, as a multiple of its duration. It bounds the load that
// polling clients can cause.
const reuseFactor = 20

var errMoving = shard.Refusal(fsm.ErrMoving.Text)

// ask reads a page of a shard. Its errors are refusals, because a read has no effect.
func (o Operator) ask(ctx context.Context, id shard.ID, q shard.Query) (*shard.Page, error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	for awaitUp(ctx, o.Cluster, id) {
		if err := o.checkVersion(id); err != nil {
			return nil, err
		}
		page, err := o.Cluster.Ask(ctx, id, q)
		if _, refused := errors.AsType[shard.Refusal](err); err == nil || refused {
			return page, err
		}
		if !await.Sleep(ctx, retryInterval) {
			break
		}
	}
	return nil, refusef("CLUSTERDOWN Shard %d is unreachable", id)
}

// checkVersion returns an error if a shard is known to lack gate.BalancedBytes.
func (o Operator) checkVersion(id shard.ID) error {
	if v := o.Cluster.View(); v != nil {
		if r := v.Report(id); r != nil && r.Up && r.Version < gate.BalancedBytes {
			return refusef("ERR this needs cluster version %d, and shard %d has %d", gate.BalancedBytes, id, r.Version)
		}
	}
	return nil
}

// holders returns the shards that may serve some slots of a set.
func holders(v *shard.View, set slots.Set) (ids []shard.ID) {
	for i := range v.Map.Shards {
		s := &v.Map.Shards[i]
		held := s.Slots
		if move := v.Map.Move; move != nil && move.To == s.ID {
			held = held.Union(move.Range.Set())
		}
		if held.Intersect(set) != (slots.Set{}) {
			ids = append(ids, s.ID)
		}
	}
	return ids
}

// untilFound retries a search that may miss slots while they are moving.
func (o Operator) untilFound(ctx context.Context, search func(v *shard.View) (found bool, err error)) error {
	for range callTimeout / retryInterval {
		v, err := view(o.Cluster)
		if err != nil {
			return err
		}
		if found, err := search(v); found || err != nil {
			return err
		}
		if !await.Sleep(ctx, retryInterval) {
			break
		}
	}
	return errMoving
}

// Count returns the sizes of a range of slots, whichever shards serve them.
func (o Operator) Count(ctx context.Context, r slots.Range) (*shard.Scan, error) {
	c := shard.NewScan(r, nil)
	ask := func(id shard.ID, q shard.Query) (*shard.Page, error) { return o.ask(ctx, id, q) }
	return c, o.untilFound(ctx, func(v *shard.View) (bool, error) {
		for missing := range r.Set().Without(c.Counted).Ranges() {
			c.Extend(missing, holders(v, missing.Set()))
			for !c.Done() {
				if err := c.Step(ask); err != nil {
					return false, err
				}
			}
		}
		return c.Counted.Covers(r), nil
	})
}

// Keys returns up to count spread keys of a slot, whichever shard serves it.
func (o Operator) Keys(ctx context.Context, slot uint16, count int64) (keys [][]byte, err error) {
	q := shard.Query{Range: &slots.Range{First: slot, Last: slot}, Names: count}
	err = o.untilFound(ctx, func(v *shard.View) (bool, error) {
		for ids := holders(v, q.Range.Set()); len(ids) > 0 && q.Names > 0; {
			page, err := o.ask(ctx, ids[0], q)
			if err != nil {
				return false, err
			}
			if !page.Served.Has(slot) { // the cursor is valid at the next owner, too
				ids = ids[1:]
				continue
			}
			keys = append(keys, page.Names...)
			if page.Next == 0 {
				return true, nil
			}
			q.Cursor = page.Next
			q.Names -= int64(len(page.Names))
		}
		return q.Names == 0, nil
	})
	return keys, err
}

// ScanCache serializes the scans requested by a node's clients, and caches the result of an expensive one.
type ScanCache struct {
	turn  chan struct{} // a cancellable lock that protects the other fields
	last  *shard.Scan
	until time.Time
}

// NewScanCache returns an empty cache.
func NewScanCache() *ScanCache { return &ScanCache{turn: make(chan struct{}, 1)} }

// Get returns the cached scan if it is recent and covers the wanted slots, and otherwise calls count.
func (s *ScanCache) Get(
	ctx context.Context, wanted slots.Set, count func() (*shard.Scan, error),
) (*shard.Scan, error) {
	select {
	case s.turn <- struct{}{}:
		defer func() { <-s.turn }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	begun := time.Now()
	if begun.Before(s.until) && wanted.Without(s.last.Counted) == (slots.Set{}) {
		return s.last, nil
	}
	c, err := count()
	if err == nil && c.Long {
		s.last = c
		s.until = time.Now().Add(reuseFactor * time.Since(begun))
	}
	return c, err
}
