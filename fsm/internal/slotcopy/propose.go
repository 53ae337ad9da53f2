package slotcopy

import (
	"redoubt/fsm/internal/layout"
	"redoubt/internal/datatype"
	"redoubt/internal/redis/slots"
)

// searchedRows is the scan budget for one FindHomeKey call, in small rows.
const searchedRows = 8 * PurgedRows

// FindHomeKey scans from the given position for a home key, expired or not, that the wider placement would spread. It
// returns the position at which to resume, or layout.PositionEnd.
func FindHomeKey(target Target, wider *slots.Placement, from uint64) (found bool, next uint64) {
	it := target.Iterate(from)
	if it == nil {
		return false, from
	}
	defer it.Close()
	left := max(target.Scaled(searchedRows), 1)
	for ok := it.SeekPosition(from); ok; ok = it.Next() {
		position, key := it.Key()
		if left <= 0 && position > from {
			return false, position
		}
		row := it.Row()
		if row.Kind != datatype.System && wider.Spreads(wider.DB, key) && !target.Spreads(key) {
			return true, position
		}
		left -= effortOf(key, &row)
	}
	return false, layout.PositionEnd
}
