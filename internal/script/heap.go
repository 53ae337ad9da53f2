package script

import "slices"

// heap is the state of a library after loading: its functions, and the variables and tables that they use. Each call of
// a function gets a copy of the part that it can reach. The call thus sees the same values and identities, at the same
// cost, as if the library had been loaded anew, and it leaves nothing behind.
type heap struct {
	env       *table
	callbacks map[string]value
	cost      int64  // of loading, in instructions
	lastID    uint64 // of the run after loading
}

// heapMax is the maximum number of values in a heap, where heapValueBytes of text count as one value. A larger heap
// would hold too much memory for as long as the library exists.
const (
	heapMax        = 10_000
	heapValueBytes = 64
)

// keepHeap returns the heap of a library that was just loaded, or nil if it cannot be kept.
func keepHeap(r *run, cost int64) *heap {
	h := &heap{env: r.loading.env, callbacks: r.loading.callbacks, cost: cost, lastID: r.lastID}
	c := copier{}
	for _, f := range h.callbacks {
		c.copy(f)
	}
	if c.unknown || c.size > heapMax {
		return nil
	}
	return h
}

// restore puts the run into the state that loading the library would produce, ready to call the given function.
func (r *run) restore(h *heap, function string) {
	r.left -= h.cost
	r.lastID = h.lastID
	r.loading = &loading{env: h.env}
	if f, ok := h.callbacks[function]; ok {
		r.loading.callbacks = map[string]value{function: (&copier{}).copy(f)}
	}
}

// copier copies values with everything that a script could change in them.
type copier struct {
	copies  map[any]any
	size    int
	unknown bool // there is something that can't be copied
}

func (c *copier) copy(v value) value {
	if c.unknown || c.size > heapMax {
		return v
	}
	switch x := v.o.(type) {
	case *str:
		if !x.shared { // calls at the same time share it
			x.sum()
			x.shared = true
		}
		c.size += len(x.s) / heapValueBytes
	case *closure:
		v.o = c.closure(x)
	case *table:
		v.o = c.table(x)
	case *native:
		c.unknown = c.unknown || x.id >= firstID // such as an iterator, which has a state of its own
	case nil, isNumber, isBool, isNull:
	default:
		c.unknown = true
	}
	return v
}

func (c *copier) note(object, copied any) {
	if c.copies == nil {
		c.copies = map[any]any{}
	}
	c.copies[object] = copied
	c.size++
}

func (c *copier) closure(f *closure) *closure {
	if known, ok := c.copies[f].(*closure); ok {
		return known
	}
	own := *f
	c.note(f, &own)
	own.env = c.table(f.env)
	own.up = slices.Clone(f.up)
	for i, up := range own.up {
		own.up[i] = c.cell(up)
	}
	return &own
}

func (c *copier) cell(of *cell) *cell {
	if known, ok := c.copies[of].(*cell); ok {
		return known
	}
	own := &cell{}
	c.note(of, own)
	own.v = c.copy(of.v)
	return own
}

func (c *copier) table(t *table) *table {
	if t.readonly {
		return t
	}
	if known, ok := c.copies[t].(*table); ok {
		return known
	}
	own := *t
	c.note(t, &own)
	c.size += len(t.array) + len(t.nodes)
	if c.size > heapMax {
		return t
	}
	own.array = slices.Clone(t.array)
	own.nodes = slices.Clone(t.nodes)
	for i := range own.array {
		own.array[i] = c.copy(own.array[i])
	}
	for i := range own.nodes {
		n := &own.nodes[i]
		n.key, n.val = c.copy(n.key), c.copy(n.val)
	}
	if t.meta != nil {
		own.meta = c.table(t.meta)
	}
	return &own
}
