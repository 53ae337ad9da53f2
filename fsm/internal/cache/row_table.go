package cache

import (
	"bytes"
	"cmp"
	"math"
	"math/bits"
	"slices"
	"unsafe"

	"redoubt/fsm/internal/layout"
	"redoubt/internal/datatype"
)

// A rowTable stores rows in memory that the garbage collector does not scan.
//
// With one heap object per row, marking millions of rows would cost more than serving them. Each row is therefore a
// cell in a pointer-free slab, and the index refers to cells by number. A cell holds a header, the key and, if it is
// short, the value. A long value stays in its original allocation, which the collector marks without scanning.
//
// Cells of the same size form a size class. The invariants are:
//
//   - A class has no holes. Removing a cell moves the last one into its place, and frees the last slab once it is
//     empty, so there is never anything to defragment.
//   - Since cells are overwritten and moved, slices into a slab are only valid while the shard is locked. Readers get a
//     copy of a short value (cell.export). Long values are immutable and garbage collected, so they are shared.
//   - A table holds at most one row per ID.
type rowTable struct {
	index     IDTable[cellRef]
	classes   []class // by number
	slabBytes int
	bytes     int64 // see footprint
}

const (
	// inlineMax is the longest value that is stored in its cell. Copying a longer one for each read would cost more
	// than marking it in each collection.
	inlineMax = 256
	// Cells grow in steps of cellStep bytes up to steppedMax, and double from there on.
	cellStep, steppedMax = 16, 1 << 10
	// keyMax is the longest key that a header can describe.
	keyMax = math.MaxUint16
	// indexBytes is the average memory that the index takes for a row.
	indexBytes = 24

	headerBytes = int(unsafe.Sizeof(header{}))
)

// cellRef holds the number of a class in its lowest byte, and above that the number of a cell. It is never 0.
type cellRef uint32

// rowsMax is the number of cells that a cellRef can address.
const rowsMax = 1 << 24

func refOf(class uint8, number uint32) cellRef { return cellRef(number<<8 | uint32(class)) }
func (r cellRef) class() uint8                 { return uint8(r) }
func (r cellRef) number() uint32               { return uint32(r >> 8) }

type class struct {
	slabs              []slab
	cellBytes, perSlab uint32
	count              uint32
}

type slab struct {
	cells  []byte
	shared []sharedValue // one for each cell, or nil in a class whose values are inline
}

type sharedValue struct {
	bytes []byte
	sum   uint64 // layout.RowSum; 0: not computed yet
}

// header is the beginning of a cell. It must not contain pointers.
type header struct {
	id                 uint64
	version            uint64
	expireAt           int64
	space              uint32
	lastUse            uint32 // by the clock of usage; 0: not used since it is in memory
	keySize, valueSize uint16 // of the bytes that follow
	kind               datatype.Kind
	frequency          uint8 // LFU counter: see usage
	credit             uint8 // see shard.victim
	infoKnown          bool  // Infos has the info
}

// A cell is a row in a table. It is valid until the table changes. The zero value stands for a missing row.
type cell struct {
	*header
	shared *sharedValue // nil: the value is inline
}

func (c cell) exists() bool { return c.header != nil }

// data returns the key, followed by the value if that is inline.
func (c cell) data() []byte {
	return unsafe.Slice((*byte)(unsafe.Pointer(c.header)), headerBytes+int(c.keySize)+int(c.valueSize))[headerBytes:]
}

func (c cell) key() []byte { return c.data()[:c.keySize] }

// has reports whether a cell that was looked up by ID exists and holds the given key.
func (c cell) has(space uint32, key []byte) bool {
	return c.exists() && c.space == space && bytes.Equal(c.key(), key)
}

// view points row at the cell's contents. The row is only valid as long as the cell is.
func (c cell) view(row *datatype.Row) {
	row.Kind = c.kind
	row.ExpireAt = c.expireAt
	row.Version = c.version
	if c.shared != nil {
		row.Value = c.shared.bytes
	} else {
		row.Value = c.data()[c.keySize:]
	}
}

// setRow stores a row that belongs to the class of the cell.
func (c cell) setRow(row *datatype.Row, sum uint64) {
	c.kind = row.Kind
	c.expireAt = row.ExpireAt
	c.version = row.Version
	if c.shared != nil {
		c.valueSize = 0
		*c.shared = sharedValue{row.Value, sum}
	} else {
		c.valueSize = uint16(len(row.Value))
		copy(c.data()[c.keySize:], row.Value)
	}
}

// export is like view, but the row remains valid after the table changes.
func (c cell) export(row *datatype.Row, copies *Arena) {
	c.view(row)
	if c.shared == nil {
		row.Value = copies.Clone(row.Value)
	}
}

// describe fills in info from the cell's row.
func (c cell) describe(info *layout.RowInfo) {
	var row datatype.Row
	c.view(&row)
	var unstored sharedValue // hashing a short value is cheaper than storing its sum
	v := cmp.Or(c.shared, &unstored)
	if v.sum == 0 {
		v.sum = layout.RowSum(c.id^ID(c.space, 0), &row)
	}
	info.Describe(c.space, int(c.keySize), &row, v.sum)
}

// isShared reports whether the value of a row stays outside its cell. That includes short pages, because every search
// of a tree reads its root.
func isShared(row *datatype.Row) bool { return len(row.Value) > inlineMax || row.Kind == datatype.Page }

// classOf returns the number of the class for a row, and the size of its cells. Odd classes have shared values.
func classOf(key []byte, row *datatype.Row) (number uint8, cellBytes int) {
	size := headerBytes + len(key)
	if isShared(row) {
		number = 1
	} else {
		size += len(row.Value)
	}
	steps := (min(size, steppedMax) + cellStep - 1) / cellStep
	doublings := bits.Len(uint(size-1) / steppedMax)
	return number + 2*uint8(steps+doublings), steps * cellStep << doublings
}

// footprint returns the memory that a row takes in a table.
func footprint(key []byte, row *datatype.Row) int64 {
	_, size := classOf(key, row)
	if isShared(row) {
		size += int(unsafe.Sizeof(sharedValue{})) + len(row.Value)
	}
	return int64(indexBytes + size)
}

func (t *rowTable) at(ref cellRef) (c cell) {
	if ref == 0 {
		return c
	}
	class := &t.classes[ref.class()]
	s := &class.slabs[ref.number()/class.perSlab]
	i := ref.number() % class.perSlab
	c.header = (*header)(unsafe.Pointer(&s.cells[i*class.cellBytes]))
	if s.shared != nil {
		c.shared = &s.shared[i]
	}
	return c
}

// get returns the cell with the given ID.
func (t *rowTable) get(id uint64) cell { return t.at(t.index.Get(id)) }

// add stores a row, replacing any with the same ID. h supplies the remaining header fields. sum may be 0.
func (t *rowTable) add(h *header, key []byte, row *datatype.Row, sum uint64) {
	t.remove(h.id)
	number, cellBytes := classOf(key, row)
	ref := t.allocate(number, cellBytes, isShared(row))
	t.index.Set(h.id, ref)
	t.bytes += footprint(key, row)
	c := t.at(ref)
	*c.header = *h
	c.keySize = uint16(len(key))
	c.setRow(row, sum)
	copy(c.key(), key)
}

// overwrite replaces a cell's row in place, or returns false if the new row needs a different size class.
func (t *rowTable) overwrite(ref cellRef, c cell, row *datatype.Row, sum uint64) bool {
	if number, _ := classOf(c.key(), row); number != ref.class() {
		return false
	}
	if c.shared != nil {
		t.bytes += int64(len(row.Value) - len(c.shared.bytes))
	}
	c.setRow(row, sum)
	return true
}

// allocate appends a cell to a class.
func (t *rowTable) allocate(number uint8, cellBytes int, shared bool) cellRef {
	for len(t.classes) <= int(number) {
		t.classes = append(t.classes, class{})
	}
	class := &t.classes[number]
	if class.count == uint32(len(class.slabs))*class.perSlab {
		s := slab{cells: make([]byte, max(t.slabBytes, cellBytes))}
		class.cellBytes = uint32(cellBytes)
		class.perSlab = uint32(len(s.cells) / cellBytes)
		if shared {
			s.shared = make([]sharedValue, class.perSlab)
		}
		class.slabs = append(class.slabs, s)
	}
	class.count++
	return refOf(number, class.count-1)
}

// remove removes the row with an ID, if there is one.
func (t *rowTable) remove(id uint64) {
	ref := t.index.Get(id)
	if ref == 0 {
		return
	}
	class := &t.classes[ref.class()]
	class.count--
	gap := t.at(ref)
	last := t.at(refOf(ref.class(), class.count))
	var row datatype.Row
	gap.view(&row)
	t.bytes -= footprint(gap.key(), &row)
	t.index.Remove(id)
	t.index.shrink()
	if gap != last {
		*gap.header = *last.header
		copy(gap.data(), last.data())
		t.index.Set(last.id, ref)
	}
	if gap.shared != nil {
		*gap.shared = *last.shared
		*last.shared = sharedValue{}
	}
	// Half a slab of hysteresis, or a key that comes and goes could allocate a slab each time.
	if others := len(class.slabs) - 1; class.count+class.perSlab/2 <= uint32(others)*class.perSlab {
		class.slabs = slices.Delete(class.slabs, others, others+1)
	}
}
