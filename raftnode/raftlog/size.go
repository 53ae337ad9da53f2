package raftlog

import (
	"slices"
	"sort"
)

// sizeStep is the precision with which the size of the log is known, in bytes.
const sizeStep = 64 << 10

// logSize is the size of the log. It records running sums at some indexes, so that truncation subtracts exactly
// what was added. Pebble could only estimate the size of its compressed tables.
type logSize struct {
	sum   int64     // of all entries so far
	marks []sizeSum // ascending; the first is at or before the beginning of the log
}

// sizeSum is the sum up to and including an index.
type sizeSum struct {
	index uint64
	sum   int64
}

// reset begins an empty log after an index.
func (s *logSize) reset(index uint64) { *s = logSize{marks: []sizeSum{{index, 0}}} }

// add counts entries up to and including an index.
func (s *logSize) add(index uint64, bytes int64) {
	s.sum += bytes
	if s.sum-s.marks[len(s.marks)-1].sum >= sizeStep {
		s.marks = append(s.marks, sizeSum{index, s.sum})
	}
}

// until returns the number of marks at or before index. The first mark is always included.
func (s *logSize) until(index uint64) int {
	return max(1, sort.Search(len(s.marks), func(i int) bool { return s.marks[i].index > index }))
}

// cutEnd subtracts the entries after an index.
func (s *logSize) cutEnd(index uint64) {
	s.marks = s.marks[:s.until(index)]
	s.sum = s.marks[len(s.marks)-1].sum
}

// cutFront subtracts the entries up to and including an index.
func (s *logSize) cutFront(index uint64) { s.marks = slices.Delete(s.marks, 0, s.until(index)-1) }

// after returns the size of the entries after an index.
func (s *logSize) after(index uint64) int64 { return s.sum - s.marks[s.until(index)-1].sum }

func (s *logSize) bytes() int64 { return s.sum - s.marks[0].sum }
