package partition

import (
	"math"

	"redoubt/internal/datatype"
	"redoubt/internal/search/top"
	"redoubt/internal/search/vector"
)

// A Walk reads firstParents parents before choosing a level's first partition, then one more for every
// partitionsPerParent partitions.
const firstParents, partitionsPerParent = 8, 3

// A Walk visits all partitions on one level, roughly in order of their centres' distance from a vector.
type Walk struct {
	storage *Storage
	measure measure
	memory  datatype.Counter // or nil
	above   *Walk            // nil: the level of the root, or all parents were read
	waiting top.Heap[neighbour]

	visited, parents int
	first            uint64 // a partition that is visited ahead of its turn, or 0
}

// A measure returns the distance of a centre.
type measure func(centre []byte) float64

type neighbour struct {
	partition uint64
	distance  float64
}

const neighbourBytes = 32 // with the spare room of a slice

func isNearer(a, b neighbour) bool {
	return a.distance < b.distance || a.distance == b.distance && a.partition > b.partition
}

// Walk begins a Walk over the leaves, which is valid until the Tree changes. It starts from the code of a prepared
// vector, as Insert does, so that both choose the same partition first.
func (t *Tree) Walk(v []float64, memory datatype.Counter) *Walk {
	coder := t.storage.Coder
	probe := t.probeOf(coder.AppendCode(nil, v))
	similar := t.walk(probe.Separation, 0, memory)
	if coder.Metric != vector.IP || t.height == 0 {
		return similar
	}
	w := t.walk(probe.Prospect, 0, memory)
	w.first, _ = similar.next()
	w.waiting.Push(neighbour{w.first, math.Inf(-1)})
	return w
}

func (t *Tree) probeOf(code []byte) *vector.Probe {
	coder := t.storage.Coder
	t.chargePasses(4 * (1 + len(coder.Origins)))
	return coder.NewProbe(coder.Mean(code))
}

func (t *Tree) walk(m measure, level uint64, memory datatype.Counter) *Walk {
	w := &Walk{storage: &t.storage, measure: m, memory: memory, waiting: top.Heap[neighbour]{Less: isNearer}}
	if level+1 < t.height {
		w.waiting.Items = make([]neighbour, 0, (firstParents+2)*membersMax)
	}
	if level < t.height {
		w.above = t.walk(m, level+1, memory)
	} else {
		w.waiting.Push(neighbour{partition: t.root})
	}
	return w
}

// Probe calls fn with the members of the next partition, and reports whether there was one.
func (w *Walk) Probe(fn func(number uint64, code []byte)) bool {
	partition, found := w.next()
	if found {
		w.storage.scan(partition, fn)
	}
	return found
}

func (w *Walk) next() (partition uint64, found bool) {
	for w.above != nil && (w.parents < firstParents+w.visited/partitionsPerParent || len(w.waiting.Items) == 0) {
		w.parents++
		if w.memory != nil {
			w.memory.Add(membersMax * neighbourBytes)
		}
		if !w.above.Probe(w.offer) {
			w.above = nil
		}
	}
	if len(w.waiting.Items) == 0 {
		return 0, false
	}
	w.visited++
	return w.waiting.Pop().partition, true
}

func (w *Walk) offer(partition uint64, centre []byte) {
	if partition != w.first {
		w.waiting.Push(neighbour{partition, w.measure(centre)})
	}
}
