package slotcopy

import (
	"bytes"

	"redoubt/fsm/internal/layout"
	"redoubt/internal/datatype"
	"redoubt/internal/redis/slots"
)

const (
	// PurgedRows is the scan budget for one Purge call, in small rows.
	PurgedRows = 2048
	// purgedCollection is the cost, in rows, charged for deleting a collection's pages. This takes a single range
	// deletion regardless of size, but range deletions slow Pebble down.
	purgedCollection = 16
	// purgedBytesPerRow is how many bytes of a key and its value count as another row.
	purgedBytesPerRow = 2 << 10
)

// Purge deletes one log entry's worth of spread keys from unserved slots. rows is the number of such keys. The scan
// starts at from and wraps around, and Purge returns the position at which to resume.
func Purge(target Target, rows int64, from uint64) (next uint64) {
	p := purge{
		target: target,
		hidden: slots.All.Set().Without(target.Served()),
		left:   max(target.Scaled(PurgedRows), 1),
		wanted: rows,
	}
	from %= layout.PositionEnd
	if p.collect(from, layout.PositionEnd) {
		p.collect(0, from)
	}
	for _, key := range p.keys {
		target.StoreHidden(key, datatype.Row{})
	}
	return p.next
}

// A purge holds the state of one Purge call.
type purge struct {
	target Target
	hidden slots.Set
	left   int64 // effort, in rows
	wanted int64 // how many hidden rows there are
	keys   [][]byte
	next   uint64
}

// collect finds the hidden keys between two positions, and reports whether the purge may continue elsewhere.
func (p *purge) collect(from, to uint64) (more bool) {
	it := p.target.Iterate(from)
	if it == nil {
		return false
	}
	defer it.Close()
	for r := range p.hidden.Ranges() {
		first := max(from, layout.PositionIn(r.First, 0))
		end := min(to, layout.PositionIn(r.Last+1, 0))
		for ok := first < end && it.SeekPosition(first); ok; ok = it.Next() {
			position, key := it.Key()
			if position >= end {
				break
			}
			if p.left <= 0 {
				p.next = position
				return false
			}
			p.take(key, it.Row())
			if int64(len(p.keys)) >= p.wanted {
				return false
			}
		}
	}
	return true
}

// take charges a row to the scan budget, and collects its key unless it is a system row or a home key.
func (p *purge) take(key []byte, row datatype.Row) {
	p.left -= effortOf(key, &row)
	if row.Kind != datatype.System && p.target.Spreads(key) {
		p.keys = append(p.keys, bytes.Clone(key))
	}
}

// effortOf returns the effort of reading and deleting a row, in small rows.
func effortOf(key []byte, row *datatype.Row) int64 {
	size := row.ValueSize()
	if row.Kind == datatype.String || row.IsInParts() { // only some nodes have left it on disk
		size = min(size, layout.LongStringRow)
	}
	effort := 1 + int64(len(key)+size)/purgedBytesPerRow
	if row.InPages() {
		effort += purgedCollection
	}
	return effort
}
