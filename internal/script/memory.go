package script

import "redoubt/internal/redis/resp"

// A logged script that exceeds its memory limit must fail at the same instruction on every node, so the Go heap size
// cannot be used. Instead, the run periodically sums the sizes of all reachable Lua values. What is counted, and when,
// must be identical in every build that supports a given cluster version.

// The sizes of values in bytes, without the text of a string and the slots of a table.
const (
	textBytes    = 40
	placeBytes   = 24
	nodeBytes    = 56
	tableBytes   = 112
	closureBytes = 64
	cellBytes    = 24

	// unitBytes is roughly how much a script can allocate per instruction.
	unitBytes = 48
	// markedText is the length from which a string is counted only once, however many references it has.
	markedText = 64
)

// memory is a run's memory accounting state.
type memory struct {
	maximum int64 // the script's limit in bytes; 0: no limit
	kept    int64 // reachable bytes at the last count
	since   int64 // instructions spent as of the last count
	reply   int64 // bytes of the reply so far
	round   uint16
}

// watchMemory makes the run count its memory, from here on.
func (r *run) watchMemory() { r.memory = memory{maximum: r.limits.Memory, since: r.spent()} }

// spent returns the number of instructions so far, with the cost of calls.
func (r *run) spent() int64 { return r.limits.Instructions - r.left - r.fuel }

// boundMemory ends the run if it uses too much memory, including an upcoming allocation of more bytes.
func (r *run) boundMemory(more int64) {
	m := &r.memory
	if m.maximum == 0 || m.kept+(r.spent()-m.since)*unitBytes+more <= m.maximum {
		return
	}
	m.round++
	c := counter{round: m.round}
	c.run(r)
	m.kept, m.since = c.bytes, r.spent()
	if c.bytes+more > m.maximum-m.maximum/4 { // otherwise it would count again and again
		r.exceedMemory()
	}
}

func (r *run) exceedMemory() {
	if r.large != nil {
		r.memory.maximum = 0
		r.large()
		return
	}
	r.exceed(resp.CauseScriptMemory, r.memory.maximum>>20, "MB of memory")
}

// boundArguments ends the run if the copies of a command's arguments alone take more than the script may keep: it may
// pass the same long string many times.
func (r *run) boundArguments(bytes int) {
	if bytes < reserveMin {
		return
	}
	if m := &r.memory; m.maximum > 0 && int64(bytes) > m.maximum {
		r.exceedMemory()
	}
	r.checkStop(int64(bytes))
}

// boundReply ends the run if its reply alone takes more than the script may keep. The reply holds a copy for each
// reference to a string or a table, so a small value can stand for gigabytes.
func (r *run) boundReply(more int) {
	m := &r.memory
	m.reply += int64(more)
	if r.limits.CountsReply && m.maximum > 0 && m.reply > m.maximum {
		r.exceedMemory()
	}
}

// build returns an empty table that a Go function fills.
func (r *run) build() *table {
	t := r.newTable(0, 0)
	r.building = append(r.building, t)
	return t
}

// built returns the table of the last build.
func (r *run) built() value {
	last := len(r.building) - 1
	t := r.building[last]
	r.building = r.building[:last]
	return value{o: t}
}

// counter sums the sizes of the values reachable from a run.
type counter struct {
	round uint16
	bytes int64
	rest  []any // tables and closures to look into
}

func (c *counter) run(r *run) {
	c.value(r.keys)
	c.value(r.argv)
	for _, t := range r.building {
		c.value(value{o: t})
	}
	c.thread(&r.main)
	for _, th := range r.threads {
		c.thread(th)
	}
	for len(c.rest) > 0 {
		last := len(c.rest) - 1
		next := c.rest[last]
		c.rest = c.rest[:last]
		switch x := next.(type) {
		case *table:
			c.table(x)
		case *closure:
			c.closure(x)
		}
	}
}

func (c *counter) thread(th *thread) {
	if th.co != nil {
		c.value(th.co.fn)
		c.values(th.co.in)
	}
	for _, part := range th.below() {
		c.values(part)
	}
	c.values(th.stack[:th.top])
	for f := th.frame; f != nil; f = f.outer {
		if f.cl != nil {
			c.value(value{o: f.cl})
		}
	}
}

func (c *counter) values(all []value) {
	c.bytes += int64(len(all)) * placeBytes
	for i := range all {
		c.value(all[i])
	}
}

// value counts v unless it was already counted in this round. It skips shared values, which other runs may be using.
func (c *counter) value(v value) {
	switch x := v.o.(type) {
	case *str:
		if x.shared || len(x.s) >= markedText && x.round == c.round {
			return
		}
		if len(x.s) >= markedText {
			x.round = c.round
		}
		c.bytes += textBytes + int64(len(x.s))
	case *table:
		if !x.readonly && x.round != c.round {
			x.round = c.round
			c.rest = append(c.rest, x)
		}
	case *closure:
		if x.round != c.round {
			x.round = c.round
			c.rest = append(c.rest, x)
		}
	case *cell: // a captured variable, whose closure may not exist yet
		c.value(x.v)
	case *native:
		c.values(x.uses)
	case *userdata:
		if x.meta != nil {
			c.value(value{o: x.meta})
		}
	}
}

func (c *counter) table(t *table) {
	c.bytes += tableBytes + int64(len(t.nodes))*nodeBytes
	c.values(t.array)
	for i := range t.nodes {
		c.value(t.nodes[i].key)
		c.value(t.nodes[i].val)
	}
	if t.meta != nil {
		c.value(value{o: t.meta})
	}
}

func (c *counter) closure(f *closure) {
	c.bytes += closureBytes
	c.value(value{o: f.env})
	for _, up := range f.up {
		c.bytes += cellBytes
		c.value(up.v)
	}
}
