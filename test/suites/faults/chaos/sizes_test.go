package chaos

import (
	"cmp"
	"errors"
	"math"
	"time"

	"redoubt/internal/system/sizes"
	"redoubt/test/internal/scenario"
)

const kb = 1 << 10

// sizer chooses internal sizes. It has its own dice, so that a new size changes no seed's schedule.
type sizer struct {
	dice     dice
	halvings uint8 // of all nodes and tools
	// readTime limits the duration of a disk read. If it is set, cold reads race with writes, flushes and snapshots.
	readTime time.Duration
}

// newSizer also sets the sizes of the tools.
func newSizer(seed uint64) sizer {
	d := newDice(seed, math.MaxUint64)
	s := sizer{dice: d, halvings: pick[uint8](d, 0, 8)}
	if seed%3 == 0 {
		// Without a block cache, longer reads let an applier lag by more than the workloads allow in calm periods.
		s.readTime = time.Duration(1+seed%4) * 100 * time.Microsecond
	}
	scenario.SetSizes(sizes.Overrides{Halvings: s.halvings})
	return s
}

// next returns the internal sizes for one run of a node. The workloads store a few hundred kilobytes, so the
// choices are crossed all the time, now and then, or never. 0 is the default.
func (s sizer) next() sizes.Overrides {
	d := s.dice
	return sizes.Overrides{
		Halvings: s.halvings,

		RowCache: pick[int64](d, 32*kb, 128*kb, 512*kb, 0, 0),
		// By default, a small cache stops being complete by rejecting a long row, before it ever evicts one.
		CachedRow:  pick[int64](d, 512*kb, 0),
		RowInfos:   pick[int64](d, 1, 8*kb, 32*kb, 0),
		BlockCache: rarely[int64](d, 256*kb),
		WarmStep:   pick[int64](d, 2*kb, 0),

		Publish:       pick[int64](d, 1, 4*kb, 0),
		WriteBuffer:   pick[int64](d, 8*kb, 32*kb, 128*kb, 0),
		ReaderWrite:   pick[int64](d, 1, 8*kb, 0),
		Ingest:        rarely[int64](d, 24*kb),
		IngestedTable: pick(d, 16*kb, 0),
		StateMemTable: pick[uint64](d, 128*kb, 512*kb, 1024*kb),

		LogMemTable: rarely[uint64](d, 64*kb),
		LogTail:     pick[int64](d, 4*kb, 32*kb, 0, 0),

		WholeReply: pick[int64](d, 256, 4*kb, 0),
		ReplyPart:  pick[int64](d, 200, 2*kb, 0),
		Draft:      pick[int64](d, 1*kb, 0),
		Allowance:  pick[int64](d, 2*kb, 0, 0),

		BacklogBlock: pick[int64](d, 500, 4*kb, 0),

		Segment:      pick[int64](d, 8*kb, 64*kb, 0),
		MergeParts:   pick(d, 3, 8, 0),
		BaseReplay:   rarely[int64](d, 64*kb),
		BaseInterval: 10 * time.Second,
	}
}

// rarely chooses a size that costs much CPU time for one run in six, and otherwise the default.
func rarely[T int64 | uint64](d dice, size T) T {
	if d.oneIn(6) {
		return size
	}
	return 0
}

// unitBytes returns workload.Config.UnitBytes.
func (s sizer) unitBytes() int {
	if s.halvings == 0 {
		return 0
	}
	return 128 << 20 >> s.halvings
}

// resize chooses the internal sizes for the next run of a node.
func (c *cluster) resize(n *node) {
	chosen := c.sizer.next()
	if c.sizer.readTime > 0 { // the reads have to reach the disk
		chosen.RowCache = cmp.Or(chosen.RowCache, 32*kb)
		chosen.BlockCache = 1
		chosen.WriteBuffer = cmp.Or(chosen.WriteBuffer, 8*kb)
		chosen.StateMemTable = 128 * kb
		if chosen.ReplyPart != 0 {
			// Each part of a reply seeks to its position again, so tiny parts would exceed the calm latency limit.
			chosen.ReplyPart = 2 * kb
		}
		scenario.DiskOf(n.Process).SlowReads(c.sizer.readTime)
	}
	n.drafts = chosen.Draft != 0
	c.logf("  sizes %+v", chosen)
	scenario.Resize(n.Process, chosen)
}

// checkColdReads makes sure that the slow reads of a seed have taken place.
func (c *cluster) checkColdReads() {
	reads := 0
	for _, n := range c.created {
		reads += scenario.DiskOf(n.Process).DelayedReads()
	}
	c.logf("%d disk reads were delayed", reads)
	if c.sizer.readTime > 0 && reads == 0 {
		c.must(errors.New("no command has read from the disk"))
	}
}
