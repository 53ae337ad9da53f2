package hotkeys

import (
	"cmp"
	"slices"
	"time"

	"redoubt/internal/redis/resp"
	"redoubt/internal/redis/slots"
)

// Report holds the results of a collection. It is sent between nodes as JSON, so its field names must not change.
type Report struct {
	Options
	Active                bool
	Elapsed, User, System time.Duration
	CPU, Net              Metric // in nanoseconds and in bytes
}

// Metric holds three totals: for all calls with keys, for those in the selected slots, and for the sampled subset of
// those.
type Metric struct {
	All, Selected, Sampled int64
	Keys                   []Key // of the sample, by descending weight
}

// Merge sums two nodes' reports, and may modify them. Either may be nil. If one node missed HOTKEYS START, the costs
// from its older collection are ignored.
func Merge(a, b *Report) *Report {
	if a == nil || b == nil {
		return cmp.Or(a, b)
	}
	if a.Began < b.Began {
		a, b = b, a
	}
	a.Active = a.Active || b.Active
	if a.Began == b.Began {
		a.Elapsed = max(a.Elapsed, b.Elapsed)
		a.User += b.User
		a.System += b.System
		a.CPU.add(b.CPU)
		a.Net.add(b.Net)
	}
	return a
}

func (m *Metric) add(other Metric) {
	m.All += other.All
	m.Selected += other.Selected
	m.Sampled += other.Sampled
	sum := table{}
	for _, key := range slices.Concat(m.Keys, other.Keys) {
		sum.add(key.Name, key.Weight)
	}
	m.Keys = sum.heaviest(tableKeys)
}

// Reply returns the HOTKEYS GET reply. It reports served as the selected slots if the collection selected none.
func (r *Report) Reply(served slots.Set) resp.Reply {
	const microsecond = int64(time.Microsecond)
	var fields []resp.Reply
	add := func(shown bool, name string, value resp.Reply) {
		if shown {
			fields = append(fields, resp.NewBulkString(name), value)
		}
	}
	number := func(shown bool, name string, n int64) { add(shown, name, resp.NewInt(n)) }
	selects := r.Slots != nil
	samples := selects && r.Sample > 1
	number(true, "tracking-active", resp.NewBool(r.Active).Int)
	number(true, "sample-ratio", r.Sample)
	add(true, "selected-slots", resp.ArrayFrom(slices.Collect(cmp.Or(r.Slots, &served).Ranges()), rangeReply))
	number(samples, "sampled-commands-selected-slots-us", r.CPU.Sampled/microsecond)
	number(selects, "all-commands-selected-slots-us", r.CPU.Selected/microsecond)
	number(true, "all-commands-all-slots-us", r.CPU.All/microsecond)
	number(samples, "net-bytes-sampled-commands-selected-slots", r.Net.Sampled)
	number(selects, "net-bytes-all-commands-selected-slots", r.Net.Selected)
	number(true, "net-bytes-all-commands-all-slots", r.Net.All)
	number(true, "collection-start-time-unix-ms", r.Began/int64(time.Millisecond))
	number(true, "collection-duration-ms", r.Elapsed.Milliseconds())
	number(r.ByCPU, "total-cpu-time-user-ms", r.User.Milliseconds())
	number(r.ByCPU, "total-cpu-time-sys-ms", r.System.Milliseconds())
	number(r.ByNet, "total-net-bytes", r.Net.Sampled)
	add(r.ByCPU, "by-cpu-time-us", r.CPU.keysReply(int(r.Count), microsecond))
	add(r.ByNet, "by-net-bytes", r.Net.keysReply(int(r.Count), 1))
	return resp.ArrayOf(resp.NewMap(fields))
}

func rangeReply(r slots.Range) resp.Reply {
	return resp.ArrayFrom(slices.Compact([]int64{int64(r.First), int64(r.Last)}), resp.NewInt)
}

func (m *Metric) keysReply(count int, unit int64) resp.Reply {
	var pairs []resp.Reply
	for _, key := range m.Keys[:min(count, len(m.Keys))] {
		pairs = append(pairs, resp.NewBulk(key.Name), resp.NewInt(key.Weight/unit))
	}
	return resp.NewArray(pairs)
}
