package script

import (
	"sync"
	"unsafe"
)

// Runs are frequent and short, so their memory is pooled. Only string bytes outlive a run, in its reply or as command
// arguments, and those are never overwritten.

var idle = sync.Pool{New: func() any {
	r := new(run)
	r.main = thread{r: r, stack: make([]value, firstStack)}
	r.main.root = frame{th: &r.main, r: r}
	return r
}}

// Bounds of the memory that is kept for further runs.
const (
	keptValues = 256 // in a buffer, and objects of each type
	keptSlots  = 16  // in each part of a table, and upvalues of a function
	keptFrames = 8
	firstStack = 128

	chunkBytes = 2048
	shortBytes = 256 // the longest string that is cut from a chunk
)

// spares is the memory that a run takes over from the previous one.
type spares struct {
	// open is set while new objects are allocated from the object pools. A pool retains everything it hands out,
	// including garbage that no longer counts towards the memory limit, so pools are used only for the first fuelStep
	// instructions.
	open     bool
	strs     objectPool[str]
	tables   objectPool[table]
	closures objectPool[closure]
	cells    objectPool[cell]
	chunk    []byte   // the unused rest of the bytes for short strings
	list     [][]byte // the arguments of a command
}

// objectPool retains objects of one type for reuse by the next run.
type objectPool[T any] struct {
	all  []*T
	used int
}

// take returns an object that is empty but for the capacity of its slices.
func (s *objectPool[T]) take(open bool) *T {
	if s.used == len(s.all) {
		if !open || s.used == keptValues {
			return new(T)
		}
		s.all = append(s.all, new(T))
	}
	s.used++
	return s.all[s.used-1]
}

// takeBack returns the objects that are in use, which the caller has to empty.
func (s *objectPool[T]) takeBack() []*T {
	used := s.all[:s.used]
	s.used = 0
	return used
}

// close leaves the objects of the run to the garbage collector.
func (s *spares) close() { *s = spares{chunk: s.chunk, list: s.list} }

// empty prepares for the next run.
func (s *spares) empty() {
	for _, x := range s.strs.takeBack() {
		*x = str{}
	}
	for _, t := range s.tables.takeBack() {
		*t = table{array: emptied(t.array, keptSlots), nodes: emptied(t.nodes, keptSlots)}
	}
	for _, f := range s.closures.takeBack() {
		*f = closure{up: emptied(f.up, keptSlots)}
	}
	for _, c := range s.cells.takeBack() {
		*c = cell{}
	}
	s.list = emptied(s.list, keptValues)
}

// emptied zeroes and truncates s for reuse, or returns nil if its capacity exceeds most.
func emptied[T any](s []T, most int) []T {
	if cap(s) > most {
		return nil
	}
	clear(s)
	return s[:0]
}

// room returns an empty slice for n bytes that nothing else will use.
func (r *run) room(n int) []byte {
	s := &r.spares
	if !s.open || n > shortBytes {
		return make([]byte, 0, n)
	}
	if s.chunk == nil || len(s.chunk) < n {
		s.chunk = make([]byte, chunkBytes)
	}
	room := s.chunk[:0:n]
	s.chunk = s.chunk[n:]
	return room
}

// frozen converts b to a string without copying. b must never be modified afterwards.
func frozen(b []byte) string { return unsafe.String(unsafe.SliceData(b), len(b)) }

// copied returns a copy of b as a string.
func (r *run) copied(b []byte) string {
	if len(b) > shortBytes {
		return string(b)
	}
	return frozen(append(r.room(len(b)), b...))
}

// joined returns a + b.
func (r *run) joined(a, b string) string {
	if len(a)+len(b) > shortBytes {
		return a + b
	}
	return frozen(append(append(r.room(len(a)+len(b)), a...), b...))
}

// text returns a string as a value, free of charge.
func (r *run) text(s string) value {
	x := r.spares.strs.take(r.spares.open)
	x.s = s
	return value{o: x}
}

func (r *run) newCell(v value) value {
	c := r.spares.cells.take(r.spares.open)
	c.v = v
	return value{o: c}
}

func (r *run) newClosure(p *proto, env *table) *closure {
	f := r.spares.closures.take(r.spares.open)
	f.proto = p
	f.env = env
	f.id = r.id()
	return f
}

func newRun(h Host, o *Options) *run {
	r := idle.Get().(*run)
	r.host = h
	r.env = base
	if o.ValkeyNames {
		r.env = extended
	}
	r.limits = o.Limits
	r.stop = o.Stop
	r.large = o.Large
	r.used = o.Used
	r.replyProto = o.ReplyProtocol
	r.wrapInts = o.WrapInts
	r.dropsReply = o.DropsReply
	if r.limits.Instructions == 0 {
		r.limits.Instructions = DefaultInstructions
	}
	if r.limits.StringBytes == 0 {
		r.limits.StringBytes = DefaultStringBytes
	}
	r.left = r.limits.Instructions
	r.proto = 2
	r.lastID = firstID
	r.random = seed(int32(o.Seed))
	r.spares.open = true
	r.main.id = r.id()
	r.main.frame = &r.main.root
	return r
}

// release returns a run to the pool. Its coroutines must have ended.
func (r *run) release() {
	r.spares.empty()
	r.main.forget()
	r.state, r.building = state{}, emptied(r.building[:cap(r.building)], keptSlots)
	idle.Put(r)
}

// forget clears a thread, and keeps the memory of its stack.
func (th *thread) forget() {
	th.buf, th.tail = emptied(th.buf[:cap(th.buf)], keptValues), emptied(th.tail[:cap(th.tail)], keptValues)
	if len(th.stack) > keptValues {
		th.stack = make([]value, firstStack)
	}
	clear(th.stack[:min(th.highest, len(th.stack))])
	th.top = 0
	th.highest = 0
	th.full = nil
	th.nested = 0
	th.depth = 0
	outer := &th.root
	for range keptFrames {
		f := outer.inner
		if f == nil {
			return
		}
		f.activation = activation{}
		outer = f
	}
	outer.inner = nil
}

// arguments creates the tables KEYS and ARGV.
func (r *run) arguments(keys, args [][]byte) {
	r.keys = r.argumentTable(keys)
	r.argv = r.argumentTable(args)
}

// argumentTable returns a table of strings. It copies the strings, since the caller may reuse their memory.
func (r *run) argumentTable(items [][]byte) value {
	r.charge(int64(tableCost + len(items)))
	t := r.spares.tables.take(r.spares.open)
	t.id, t.array = r.id(), grown(t.array, len(items))
	for i, item := range items {
		r.chargeBytes(len(item))
		t.array[i] = r.text(r.copied(item))
	}
	return value{o: t}
}

// grown returns s with n elements, of which the new ones are zero. The spare capacity of s must be zero, too.
func grown[T any](s []T, n int) []T {
	if n <= cap(s) {
		return s[:n]
	}
	longer := make([]T, n)
	copy(longer, s)
	return longer
}
