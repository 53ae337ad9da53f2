package layout

import (
	"encoding/binary"
	"math"
)

// slotsPerColumn divides the rows of a space, and their parts, into eight columns.
const slotsPerColumn = Slots / 8

// ColumnEnd returns the exclusive end of the column that contains an engine key or a bound of a range.
//
// Columns are fixed ranges of keys, at whose ends Pebble's files should end. A compaction takes all files that overlap
// each other. If each write buffer were cut at other keys, that would be the whole state, and the disk would need room
// for a second one. Columns are not part of the stored format.
func ColumnEnd(key []byte) []byte {
	var prefix [SpacePrefix + 2]byte
	copy(prefix[:], key)
	switch prefix[0] {
	case TablePart:
		return append([]byte{TablePart}, ColumnEnd(key[1:])...)
	case TableRow:
		space, slot := binary.BigEndian.Uint32(prefix[1:]), binary.BigEndian.Uint16(prefix[SpacePrefix:])
		if slot < Slots-slotsPerColumn {
			return binary.BigEndian.AppendUint16(prefix[:SpacePrefix], (slot/slotsPerColumn+1)*slotsPerColumn)
		}
		if space < math.MaxUint32 {
			return AppendSpace(nil, TableRow, space+1)
		}
	}
	return []byte{prefix[0] + 1}
}
