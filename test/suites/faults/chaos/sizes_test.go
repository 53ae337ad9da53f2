package chaos

import (
	"time"

	"redoubt/internal/system/sizes"
)

const kb = 1 << 10

// sizes returns the internal sizes for one run of a node or tool. The workloads store a few hundred kilobytes, so the
// choices are crossed all the time, now and then, or never. 0 is the default.
func (p plan) sizes(d dice) sizes.Overrides {
	return sizes.Overrides{
		Halvings: p.halvings,

		RowCache: pick[int64](d, 16*kb, 128*kb, 512*kb, 0),
		// By default, a small cache stops being complete by rejecting a long row, before it ever evicts one.
		CachedRow:  pick[int64](d, 512*kb, 0),
		RowInfos:   pick[int64](d, 1, 8*kb, 32*kb, 0),
		BlockCache: pick[int64](d, 64*kb, 0),
		WarmStep:   pick[int64](d, 2*kb, 0),

		Publish:       pick[int64](d, 1, 4*kb, 0),
		WriteBuffer:   pick[int64](d, 4*kb, 32*kb, 128*kb, 0),
		ReaderWrite:   pick[int64](d, 1, 8*kb, 0),
		Ingest:        pick[int64](d, 24*kb, 64*kb, 0),
		IngestedTable: pick(d, 16*kb, 0),
		StateMemTable: pick[uint64](d, 64*kb, 256*kb, 1024*kb),

		LogMemTable: pick[uint64](d, 64*kb, 256*kb, 0),
		LogTail:     pick[int64](d, 1*kb, 32*kb, 0),

		WholeReply: pick[int64](d, 256, 4*kb, 0),
		ReplyPart:  pick[int64](d, 200, 2*kb, 0),
		Draft:      pick[int64](d, 1*kb, 0),

		BacklogBlock: pick[int64](d, 500, 4*kb, 0),

		Segment:      pick[int64](d, 8*kb, 64*kb, 0),
		MergeParts:   pick(d, 3, 8, 0),
		BaseReplay:   pick[int64](d, 64*kb, 0),
		BaseInterval: pick(d, 10*time.Second, 0),
	}
}

// unitBytes returns workload.Config.UnitBytes.
func (p plan) unitBytes() int {
	if p.halvings == 0 {
		return 0
	}
	return 128 << 20 >> p.halvings
}

// resize chooses the internal sizes for the next run of a node.
func (c *cluster) resize(n *node) {
	chosen := c.plan.sizes(c.dice)
	c.logf("  sizes %+v", chosen)
	n.Machine().SetSizes(chosen)
}
