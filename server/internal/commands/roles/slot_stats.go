package roles

import (
	"cmp"
	"slices"

	"redoubt/fsm"
	"redoubt/internal/command"
	"redoubt/internal/redis/resp"
	"redoubt/internal/redis/slots"
	"redoubt/internal/shard"
	"redoubt/internal/shard/admin"
	"redoubt/server/internal/syntax"
)

var (
	errMetric      = resp.NewError("ERR Unrecognized sort metric for ORDERBY.")
	errStatsLimit  = resp.NewError("ERR Limit has to lie in between 1 and 16384 (maximum number of slots).")
	errFilterTwice = resp.NewError("ERR Multiple filters of the same type are disallowed.")
)

// statsFilter holds the arguments of CLUSTER SLOT-STATS.
type statsFilter struct {
	slots     slots.Range
	metric    func(shard.SlotSize) int64 // nil: in the order of the slots
	ascending bool
	limit     int64
}

func parseStatsFilter(args [][]byte) (f statsFilter, bad resp.Reply) {
	f = statsFilter{slots: slots.All, limit: slots.Count}
	switch {
	case syntax.Is(args[2], "SLOTSRANGE") && len(args) == 5:
		bad = f.parseRange(args[3], args[4])
	case syntax.Is(args[2], "ORDERBY"):
		bad = f.parseOrder(args[3], args[4:])
	default:
		bad = syntax.UnknownSubcommand("CLUSTER", args[1])
	}
	return f, bad
}

func (f *statsFilter) parseRange(start, end []byte) (bad resp.Reply) {
	first, firstOK := fsm.ParseInt(start)
	last, lastOK := fsm.ParseInt(end)
	switch {
	case !firstOK || !lastOK || min(first, last) < 0 || max(first, last) >= slots.Count:
		return command.ErrSlotRange
	case first > last:
		return syntax.Errorf("Start slot number %d is greater than end slot number %d", first, last)
	}
	f.slots = slots.Range{First: uint16(first), Last: uint16(last)}
	return resp.Reply{}
}

func (f *statsFilter) parseOrder(metric []byte, options [][]byte) (bad resp.Reply) {
	switch {
	case syntax.Is(metric, "KEY-COUNT"):
		f.metric = func(s shard.SlotSize) int64 { return s.Keys }
	case syntax.Is(metric, "MEMORY-BYTES"):
		f.metric = func(s shard.SlotSize) int64 { return s.Bytes }
	default:
		return errMetric
	}
	for limits, orders := 0, 0; len(options) > 0; options = options[1:] {
		switch {
		case syntax.Is(options[0], "LIMIT") && len(options) > 1:
			options = options[1:]
			limit, ok := fsm.ParseInt(options[0])
			if !ok || limit < 1 || limit > slots.Count {
				return errStatsLimit
			}
			f.limit = limit
			limits++
		case syntax.Is(options[0], "ASC"), syntax.Is(options[0], "DESC"):
			f.ascending = syntax.Is(options[0], "ASC")
			orders++
		default:
			return syntax.ErrSyntax
		}
		if limits > 1 || orders > 1 {
			return errFilterTwice
		}
	}
	return resp.Reply{}
}

// slotStats implements CLUSTER SLOT-STATS: for the node's shard if the client speaks Cluster, and otherwise for all.
func (f *Family) slotStats(c Client, args [][]byte) resp.Reply {
	filter, bad := parseStatsFilter(args)
	if bad.IsError() {
		return bad
	}
	wanted := filter.slots.Set()
	if v := f.Shards.View(); v != nil && c.SpeaksCluster() {
		wanted = wanted.Intersect(v.Owned)
	}
	scan, err := f.scan.Get(c.Context(), wanted, func() (*shard.Scan, error) {
		if c.SpeaksCluster() {
			return countHere(c, filter.slots)
		}
		return f.operator().Count(c.Context(), filter.slots)
	})
	if err != nil {
		return shard.Reply(err)
	}
	var sizes []shard.SlotSize
	for slot := range wanted.Intersect(scan.Counted).Each() {
		sizes = append(sizes, scan.Sizes[slot])
	}
	if filter.metric != nil {
		slices.SortStableFunc(sizes, filter.compare)
	}
	return resp.ArrayFrom(sizes[:min(len(sizes), int(filter.limit))], func(s shard.SlotSize) resp.Reply {
		return resp.ArrayOf(resp.NewInt(int64(s.Slot)), resp.NewMap([]resp.Reply{
			resp.NewBulkString("key-count"), resp.NewInt(s.Keys),
			resp.NewBulkString("memory-bytes"), resp.NewInt(s.Bytes),
		}))
	})
}

func (f *statsFilter) compare(a, b shard.SlotSize) int {
	if f.ascending {
		return cmp.Compare(f.metric(a), f.metric(b))
	}
	return cmp.Compare(f.metric(b), f.metric(a))
}

func (f *Family) operator() admin.Operator { return admin.Operator{Cluster: f.Shards} }

// countHere scans the slots of the node's own cluster, which need not be a shard.
func countHere(c Client, r slots.Range) (scan *shard.Scan, err error) {
	ask := func(_ shard.ID, q shard.Query) (*shard.Page, error) {
		return shard.DecodePage(slotCall(c, q.Call().Args...))
	}
	scan = shard.NewScan(r, []shard.ID{0})
	for err == nil && !scan.Done() {
		err = cmp.Or(scan.Step(ask), c.Context().Err())
	}
	return scan, err
}

// seesSlots reports whether a standalone client has selected the database whose keys are in slots.
func (f *Family) seesSlots(c Client) bool {
	v := f.Shards.View()
	return v != nil && c.DB() == v.Map.Placement.Database()
}

// countAtOwner is CLUSTER COUNTKEYSINSLOT for a standalone client.
func (f *Family) countAtOwner(c Client, slot uint16) resp.Reply {
	if !f.seesSlots(c) {
		return resp.NewInt(0)
	}
	scan, err := f.operator().Count(c.Context(), slots.Range{First: slot, Last: slot})
	if err != nil {
		return shard.Reply(err)
	}
	return resp.NewInt(scan.Sizes[slot].Keys)
}

// keysAtOwner is CLUSTER GETKEYSINSLOT for a standalone client.
func (f *Family) keysAtOwner(c Client, slot uint16, count int64) resp.Reply {
	if !f.seesSlots(c) {
		return resp.ArrayOf()
	}
	keys, err := f.operator().Keys(c.Context(), slot, count)
	if err != nil {
		return shard.Reply(err)
	}
	return resp.ArrayFrom(keys, resp.NewBulk)
}
