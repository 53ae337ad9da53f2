package repair

import (
	"context"
	"sync"
	"time"

	"redoubt/internal/shard"
	"redoubt/internal/system/await"
)

const (
	// watchInterval is how often a node looks for the shards that it misses.
	watchInterval = 250 * time.Millisecond
	// listenTime is for how long a restored home waits for the shards that look for it.
	listenTime = lookTimeout + 2*watchInterval
)

// Run looks for the shards with which the node has no contact, until ctx ends. The links of a shard that was replaced
// are refused, so this is how it gets the map that fences it. It is also how a restored home hears of shards that
// joined after its backup.
func (r *Repairer) Run(ctx context.Context) {
	listening := time.AfterFunc(listenTime, func() { close(r.listened) })
	defer listening.Stop()
	var looks sync.WaitGroup
	defer looks.Wait()
	looks.Go(func() { r.completeRestore(ctx) })
	looks.Go(func() { r.awaitOrphans(ctx) })
	var busy sync.Map // so that an address that does not answer delays nothing else
	unlessBusy := func(name string, task func()) {
		if _, taken := busy.LoadOrStore(name, true); !taken {
			looks.Go(func() {
				task()
				busy.Delete(name)
			})
		}
	}
	for {
		if !r.awaitSharding(ctx) {
			return
		}
		if stretch, confirmed := r.stalls.beat(); !confirmed {
			unlessBusy("inquiry", func() { r.inquire(ctx, stretch) })
		}
		if r.isSuperseded() {
			unlessBusy("retirement", func() { r.retire(ctx) })
		}
		for _, addr := range missed(r.node.View()) {
			unlessBusy(addr, func() { r.lookFor(ctx, addr) })
		}
		if !await.Sleep(ctx, watchInterval) {
			return
		}
	}
}

// awaitSharding waits for a change if sharding is off. It returns false if ctx has ended meanwhile.
func (r *Repairer) awaitSharding(ctx context.Context) bool {
	changed := r.node.Changed()
	return r.node.View() != nil || await.Receive(ctx, changed)
}

// missedMax is the number of missed shards that a node looks for. A shard that was replaced misses all, and any can
// tell it.
const missedMax = 4

// missed returns the addresses of shards that are out of contact or suspended.
func missed(v *shard.View) (addrs []string) {
	if v == nil || v.Suspended || !v.Listed() {
		return nil
	}
	count := 0
	for i, entry := range v.Map.Shards {
		if entry.ID != v.Self && (!v.Reports[i].Up || v.Reports[i].Suspended) && count < missedMax {
			addrs = append(addrs, entry.Peers...)
			count = count + 1
		}
	}
	return addrs
}

// lookFor asks the node at an address for its map, and reports whether it has answered.
func (r *Repairer) lookFor(ctx context.Context, addr string) bool {
	own, err := r.standing()
	if err != nil {
		return false
	}
	other, err := r.call(ctx, addr, request{Op: opLook, From: own.Record.Self, Peers: own.Peers}, lookTimeout)
	if err != nil || other.Record == nil {
		return false
	}
	if own.Record.SupersededBy(&other.Record.Map) {
		r.successor.Store(&other.Record.Map)
	}
	return true
}

// isSuperseded reports whether the node knows that its shard was replaced, and the log does not say so yet.
func (r *Repairer) isSuperseded() bool {
	m := r.successor.Load()
	if m == nil {
		return false
	}
	v := r.node.View()
	return v != nil && v.SupersededBy(m)
}

func (r *Repairer) retire(ctx context.Context) {
	_, err := r.call(ctx, "", request{Op: opSupersede, Group: r.node.Group(), Map: r.successor.Load()}, stepTimeout)
	if err == nil {
		r.logger.Error("SHARD REPAIR has given the slots of this shard to another cluster: this node serves no keys, " +
			"and must be stopped")
	}
}
