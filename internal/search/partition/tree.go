// Package partition clusters quantised vectors for approximate nearest-neighbour search, following SPFresh (Xu et al.,
// 2023). Nearby vectors share a partition, and partition centres are clustered recursively up to a single root. See
// docs/internals/design/search.md#vector-partitions for the rationale.
//
// A full partition is split in two, and an underfull one is merged into its neighbours. Both happen within the
// triggering write, at a cost that depends only on the tree height. storage.go defines the format, and walk.go finds
// the partitions nearest to a vector.
package partition

import (
	"encoding/binary"
	"slices"

	"redoubt/internal/datatype/btree"
	"redoubt/internal/search/vector"
)

// The numbers of members of a partition. A leaf, at level 0, has vectors, and a branch has centres.
const (
	membersMax = 128
	membersMin = 24 // well below what a split leaves
)

// firstPartition is greater than the numbers of all vectors.
const firstPartition = 1 << 63

// Tree holds the partitions of one field. Its methods change the B+trees of the Storage, whose roots the caller stores.
type Tree struct {
	storage Storage
	exists  bool

	root, height  uint64 // the height is the level of the root
	lastPartition uint64
	progress      uint64
}

// numbers returns the numbers of the head, each of which takes 8 bytes.
func (t *Tree) numbers() [4]*uint64 {
	return [...]*uint64{&t.root, &t.height, &t.lastPartition, &t.progress}
}

// Open returns the stored Tree, or an empty one.
func Open(s Storage) *Tree {
	t := &Tree{storage: s, root: firstPartition, lastPartition: firstPartition}
	var c btree.Cursor
	t.exists = s.Rows.Seek(&c, s.Prefix)
	if t.exists {
		for i, n := range t.numbers() {
			*n = binary.BigEndian.Uint64(c.Value()[i*numberBytes:])
		}
	}
	return t
}

func (t *Tree) saveHead() {
	var head []byte
	for _, n := range t.numbers() {
		head = binary.BigEndian.AppendUint64(head, *n)
	}
	t.storage.Rows.Put(t.storage.Prefix, head)
	t.exists = true
}

// Exists reports whether the Tree is stored, as it is after SetProgress.
func (t *Tree) Exists() bool { return t.exists }

// Progress returns the value last passed to SetProgress, or 0.
func (t *Tree) Progress() uint64 { return t.progress }

// SetProgress stores how far the caller has filled the Tree.
func (t *Tree) SetProgress(progress uint64) {
	t.progress = progress
	t.saveHead()
}

// Len returns the number of vectors.
func (t *Tree) Len() uint64 {
	s := &t.storage
	var first, last btree.Cursor
	s.Places.Seek(&first, s.key(0))
	s.Places.Seek(&last, s.key(firstPartition))
	return last.Rank() - min(first.Rank(), last.Rank())
}

// Has reports whether the Tree contains the vector with the given number.
func (t *Tree) Has(number uint64) bool { return t.storage.between(number, number+1) != nil }

// Insert adds a vector with a new number. The first probe of a Walk from that vector then finds it.
func (t *Tree) Insert(number uint64, code []byte) { t.insert(newRow(number, code), 0) }

// RemoveRange removes the vectors with numbers in [from, to).
func (t *Tree) RemoveRange(from, to uint64) {
	for _, number := range t.storage.between(from, to) {
		t.shrink(t.storage.remove(number), 0)
	}
}

// chargePasses charges for floating-point work on the given number of vectors.
func (t *Tree) chargePasses(vectors int) {
	coder := t.storage.Coder
	t.storage.Meter.AddCost(int64(vectors * (1 + coder.Dimensions/64)))
}

// insert adds a row to the nearest partition of a level. It splits first and then chooses again, so that no split
// moves the new row away from where a search looks first. Each split raises the limit, which keeps their number small.
func (t *Tree) insert(r row, level uint64) {
	probe := t.probeOf(r.code())
	for limit := membersMax; ; limit++ {
		nearest, found := t.walk(probe.Separation, level, nil).next()
		if !found {
			t.storage.Rows.Fail(errDamaged)
			return
		}
		if t.storage.size(nearest) < limit {
			t.storage.add(nearest, r)
			return
		}
		t.split(nearest, level)
	}
}

func (t *Tree) newPartition() uint64 {
	t.lastPartition++
	return t.lastPartition
}

func (t *Tree) split(partition, level uint64) {
	s := &t.storage
	rows := s.takeAll(partition)
	if len(rows) < membersMax { // the store has failed
		return
	}
	codes := make([][]byte, len(rows))
	for i, r := range rows {
		codes[i] = r.code()
	}
	t.chargePasses(vector.BisectRounds * (len(rows) + 8*len(s.Coder.Origins)))
	groups, centres := s.Coder.Bisect(codes)
	halves := [2]uint64{partition, t.newPartition()}
	if len(groups[0]) < len(groups[1]) { // the larger group keeps its places
		slices.Reverse(halves[:])
	}
	for side, half := range halves {
		var members []row
		for _, i := range groups[side] {
			members = append(members, rows[i])
			if half != partition {
				s.setPlace(rows[i].member(), half)
			}
		}
		s.fill(half, members)
	}
	if partition == t.root {
		t.root = t.newPartition()
		t.height++
	} else {
		defer t.shrink(s.remove(partition), level+1) // both halves may go to other parents
	}
	t.saveHead()
	for side, half := range halves {
		// Round-trip the centre through its code, so that the stored norm is consistent with the stored elements.
		centre := s.Coder.Mean(s.Coder.AppendCode(nil, centres[side]))
		t.insert(newRow(half, s.Coder.AppendCode(nil, centre)), level+1)
	}
}

// shrink dissolves a partition if it has too few members. A root gives way to its last child.
func (t *Tree) shrink(partition, level uint64) {
	s := &t.storage
	switch size := s.size(partition); {
	case partition == t.root && level > 0 && size == 1:
		for _, child := range s.takeAll(partition) {
			t.root = child.member()
		}
		t.height--
		s.dropPlace(t.root)
		t.saveHead()
	case partition != t.root && size < membersMin && t.Has(partition):
		rows := s.takeAll(partition)
		t.shrink(s.remove(partition), level+1)
		for _, r := range rows {
			t.insert(r, level)
		}
	}
}
