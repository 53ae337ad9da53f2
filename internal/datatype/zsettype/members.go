package zsettype

import (
	"bytes"
	"encoding/binary"
	"iter"
	"math"
	"slices"
	"unsafe"

	"redoubt/internal/cluster/gate"
	"redoubt/internal/datatype"
)

// ScoredMembers is a compact list of many elements. An element takes about 25 bytes besides its text, and does not keep
// the page that it was read from in memory.
type ScoredMembers struct {
	pieces [][]byte // the elements: score 8, length of the member, member
	places []scoredPlace
	text   int // bytes of all members
	long   int // bytes of the longest member

	// If the elements exceed the memory limit, the list keeps only samples, and iterates over all again whenever it
	// needs the elements. It then sorts them in parts, which the samples delimit.
	all       iter.Seq[ScoredMember]
	count     int
	limit     int     // the memory limit in bytes
	ascending [2]bool // for each of elementOrders, whether All is known to yield the elements in that order
}

// scoredPlace locates an element in the pieces. Elements are sorted by Key first, and then by their members.
type scoredPlace = datatype.Keyed[pieceOffset]

type pieceOffset struct{ piece, offset uint32 }

// The first piece of a list has scoredPieceMin bytes, and each is twice as large as the one before, up to
// scoredPieceMax.
const (
	scoredPieceMin = 128
	scoredPieceMax = 256 << 10
)

const (
	// placesGrowthMax is the number of elements up to which a list doubles its capacity.
	placesGrowthMax = 1 << 18
	// One in sampleShare elements is kept as a sample.
	sampleShare = 256
	// samplesInMemory is the minimum number of samples for each memory limit's worth of elements.
	samplesInMemory = 16
	// sortBytes is the memory limit: the approximate size of the elements that are sorted at a time.
	sortBytes = 128 << 20
)

// elementOrders are the sort keys of the two trees of a sorted set: the hash of the member, and the score.
var elementOrders = [2]func(m ScoredMember) uint64{
	func(m ScoredMember) uint64 { return datatype.NameHash(m.Member) },
	func(m ScoredMember) uint64 { return datatype.ScoreOrder(m.Score) },
}

const (
	orderOfHashes = iota
	orderOfScores
)

// Collect returns the elements of an iteration for Replace. If the elements do not fit into memory, the iteration is
// repeated, and must yield the same elements each time.
func Collect(store datatype.Store, all iter.Seq[ScoredMember]) *ScoredMembers {
	limit := int(store.Scaled(sortBytes))
	if store.Version() < gate.PagesOnce { // scripts in the log pay for each iteration
		limit = math.MaxInt
	}
	if !store.InDraft() { // a draft does not keep its pages
		all = boundMembers(store, all)
	}
	sampleBytes := math.MaxInt
	if store.Version() >= gate.GatheredBytes {
		sampleBytes = limit / samplesInMemory
	}
	return collectMembers(all, limit, sampleBytes)
}

// boundMembers ends the call as soon as a sorted set of these elements is certain to exceed the size limit. A member
// counts twice if both trees store it.
func boundMembers(store datatype.Store, all iter.Seq[ScoredMember]) iter.Seq[ScoredMember] {
	return func(yield func(ScoredMember) bool) {
		bytes := int64(0)
		for m := range all {
			bytes += int64(len(m.Member))
			if !isLong(store, m.Member) {
				bytes += int64(len(m.Member))
			}
			store.CheckSize(bytes)
			if !yield(m) {
				return
			}
		}
	}
}

// sampler picks one in sampleShare elements, plus one whenever the member bytes since the last sample reach the
// threshold every.
type sampler struct{ every, bytes int }

// takes reports whether to sample m, the element with the given sequence number.
func (s *sampler) takes(number int, m ScoredMember) bool {
	s.bytes += len(m.Member)
	if number%sampleShare != 0 && s.bytes < s.every {
		return false
	}
	s.bytes = 0
	return true
}

// asSample truncates an element. A sample only delimits parts, so it need not be an element of the list.
func asSample(m ScoredMember) ScoredMember {
	const longest = 1 << 10
	return ScoredMember{m.Member[:min(len(m.Member), longest)], m.Score}
}

// collectMembers keeps all elements if they take at most limit bytes. Otherwise it keeps samples: one in sampleShare
// elements, and one for each sampleBytes.
func collectMembers(all iter.Seq[ScoredMember], limit, sampleBytes int) *ScoredMembers {
	l := &ScoredMembers{limit: limit, ascending: [2]bool{true, true}}
	samples := sampler{every: sampleBytes}
	var last ScoredMember
	var lastKeys [2]uint64
	for m := range all {
		for i, order := range elementOrders {
			if l.ascending[i] {
				key := order(m)
				l.ascending[i] = !isBefore(key, m, lastKeys[i], last)
				lastKeys[i] = key
			}
		}
		last = m
		if l.all == nil && l.bytes() > limit {
			l.all = all
			l.keepSamples(&samples)
		}
		l.count++
		l.measure(m)
		if l.all == nil {
			l.keep(m)
		} else if samples.takes(l.count, m) {
			l.keep(asSample(m))
		}
	}
	return l
}

// bytes returns about how much memory all elements take.
func (l *ScoredMembers) bytes() int {
	return l.text + l.Len()*(packedScore+int(unsafe.Sizeof(scoredPlace{})))
}

func (l *ScoredMembers) measure(m ScoredMember) {
	l.text += len(m.Member)
	l.long = max(l.long, len(m.Member))
}

// keepSamples drops the elements that are not samples.
func (l *ScoredMembers) keepSamples(samples *sampler) {
	var kept ScoredMembers
	for i := range l.places {
		if m := l.At(i); samples.takes(i, m) {
			kept.keep(asSample(m))
		}
	}
	l.pieces = kept.pieces
	l.places = kept.places
}

// Add appends a copy of an element.
func (l *ScoredMembers) Add(m ScoredMember) {
	clear(l.ascending[:])
	l.measure(m)
	l.keep(m)
}

func (l *ScoredMembers) keep(m ScoredMember) {
	size := packedScore + len(m.Member)
	last := len(l.pieces) - 1
	if last < 0 || size > cap(l.pieces[last])-len(l.pieces[last]) {
		last++
		l.pieces = append(l.pieces, make([]byte, 0, max(size, min(scoredPieceMin<<min(last, 16), scoredPieceMax))))
	}
	piece := l.pieces[last]
	if len(l.places) == cap(l.places) { // append would grow a long list by a quarter, and so copy it five times
		l.places = slices.Grow(l.places, min(len(l.places), placesGrowthMax))
	}
	l.places = append(l.places, scoredPlace{At: pieceOffset{piece: uint32(last), offset: uint32(len(piece))}})
	piece = binary.AppendUvarint(appendScore(piece, m.Score), uint64(len(m.Member)))
	l.pieces[last] = append(piece, m.Member...)
}

// Len returns the number of elements.
func (l *ScoredMembers) Len() int {
	if l.all != nil {
		return l.count
	}
	return len(l.places)
}

// At returns an element. It shares the memory of the list.
func (l *ScoredMembers) At(i int) ScoredMember { return l.get(l.places[i]) }

func (l *ScoredMembers) get(p scoredPlace) ScoredMember {
	b := l.pieces[p.At.piece][p.At.offset:]
	member, _ := datatype.PackedBytesAt(b[scoreBytes:])
	return ScoredMember{member, scoreOf(b)}
}

// Pick returns a list of n of the elements, with new scores. The result shares the memory of l, which must not be used
// again.
func (l *ScoredMembers) Pick(n int, element func(i int) (index int, score float64)) *ScoredMembers {
	picked := &ScoredMembers{pieces: l.pieces, places: make([]scoredPlace, n), text: l.text, long: l.long}
	for i := range picked.places {
		index, score := element(i)
		p := l.places[index]
		appendScore(l.pieces[p.At.piece][:p.At.offset], score)
		picked.places[i] = p
	}
	return picked
}

// All iterates over the elements.
func (l *ScoredMembers) All() iter.Seq[ScoredMember] {
	if l.all != nil {
		return l.all
	}
	return func(yield func(ScoredMember) bool) {
		for _, p := range l.places {
			if !yield(l.get(p)) {
				return
			}
		}
	}
}

// Sort puts the elements into the order of a sorted set.
func (l *ScoredMembers) Sort() { l.sortBy(orderOfScores) }

func (l *ScoredMembers) sortBy(by int) {
	if l.all == nil {
		clear(l.ascending[:])
	}
	for i := range l.places {
		l.places[i].Key = elementOrders[by](l.At(i))
	}
	datatype.SortKeyed(l.places, func(a, b scoredPlace) int { return bytes.Compare(l.get(a).Member, l.get(b).Member) })
}

// isBefore compares two elements by their sort keys, and then by their members.
func isBefore(order uint64, m ScoredMember, otherOrder uint64, other ScoredMember) bool {
	return order < otherOrder || order == otherOrder && bytes.Compare(m.Member, other.Member) < 0
}

// inOrder calls fn with all elements in one of elementOrders.
func (l *ScoredMembers) inOrder(by int, fn func(m ScoredMember)) {
	if !l.ascending[by] {
		l.sortBy(by)
	}
	if l.all == nil || l.ascending[by] {
		for m := range l.All() {
			fn(m)
		}
		return
	}
	parts := min(l.bytes()/l.limit+1, len(l.places))
	for i := range parts {
		part := l.part(by, i*len(l.places)/parts, (i+1)*len(l.places)/parts)
		part.inOrder(by, fn)
	}
}

// part returns the elements from the sample at index from up to, but not including, the sample at index to. The first
// part has no lower bound, and the last part has no upper bound.
func (l *ScoredMembers) part(by, from, to int) *ScoredMembers {
	var part ScoredMembers
	for m := range l.all {
		order := elementOrders[by](m)
		if (from == 0 || !isBefore(order, m, l.places[from].Key, l.At(from))) &&
			(to == len(l.places) || isBefore(order, m, l.places[to].Key, l.At(to))) {
			part.Add(m)
		}
	}
	return &part
}
