package layout

import (
	"encoding/binary"
	"math"
)

// slotsPerColumn divides the rows of a space, and their parts, into eight columns.
const slotsPerColumn = Slots / 8

// ColumnEnd returns the exclusive end of the column that contains a Pebble key or range bound.
//
// Columns are fixed key ranges at whose boundaries sstables are split. A compaction includes all transitively
// overlapping files, so if each write buffer were split at different keys, it would cover the whole state and need disk
// space for a second copy. Columns are not part of the on-disk format.
func ColumnEnd(key []byte) []byte {
	var prefix [SpacePrefix + 2]byte
	copy(prefix[:], key)
	switch prefix[0] {
	case TablePart:
		return append([]byte{TablePart}, ColumnEnd(key[1:])...)
	case TableRow:
		space := binary.BigEndian.Uint32(prefix[1:])
		slot := binary.BigEndian.Uint16(prefix[SpacePrefix:])
		if slot < Slots-slotsPerColumn {
			return binary.BigEndian.AppendUint16(prefix[:SpacePrefix], (slot/slotsPerColumn+1)*slotsPerColumn)
		}
		if space < math.MaxUint32 {
			return AppendSpace(nil, TableRow, space+1)
		}
	}
	return []byte{prefix[0] + 1}
}
