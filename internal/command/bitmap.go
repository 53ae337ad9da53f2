package command

import (
	"math/bits"

	"redoubt/fsm"
	"redoubt/internal/cluster/gate"
	"redoubt/internal/datatype/stringtype"
	"redoubt/internal/redis/resp"
)

var bitmapCommands = []Spec{
	{
		Name:       "SETBIT",
		Arity:      4,
		Syntax:     "key offset value:integer",
		Flags:      Write | DenyOOM,
		Keys:       oneKey(KeyRW | KeyAccess | KeyUpdate),
		Category:   CategoryBitmap,
		Since:      "2.2.0",
		Complexity: "O(N), N bytes of the resulting string",
		Summary: "Sets or clears one bit of the string at a key, which grows with zero bytes if need be, and " +
			"returns what it was.",
		Run: cmdSetBit,
	},
	{
		Name:       "GETBIT",
		Arity:      3,
		Syntax:     "key offset",
		Flags:      ReadOnly | Fast,
		Keys:       oneKey(KeyRO | KeyAccess),
		Category:   CategoryBitmap,
		Since:      "2.2.0",
		Complexity: "O(1)",
		Summary:    "Returns one bit of the string at a key.",
		Run:        cmdGetBit,
	},
	{
		Name:         "BITCOUNT",
		Arity:        -2,
		Syntax:       "key [range: start:integer [end-unit-block: end:integer [unit: BYTE | BIT]]]",
		Flags:        ReadOnly,
		Keys:         oneKey(KeyRO | KeyAccess),
		Category:     CategoryBitmap,
		Since:        "2.6.0",
		Complexity:   "O(N), N bytes of the range",
		Summary:      "Counts the bits that are set in a string, or in a range of its bytes or bits.",
		Run:          cmdBitCount,
		VersionOf:    versionOfBitCount,
		gatesOptions: true,
		Differs:      "As in Valkey, the end of the range is optional.",
	},
	{
		Name:       "BITPOS",
		Arity:      -3,
		Syntax:     "key bit [range: start:integer [end-unit-block: end:integer [unit: BYTE | BIT]]]",
		Flags:      ReadOnly,
		Keys:       oneKey(KeyRO | KeyAccess),
		Category:   CategoryBitmap,
		Since:      "2.8.7",
		Complexity: "O(N), N bytes of the range",
		Summary:    "Finds the first bit that is set, or the first that is not, in a string or in a range of it.",
		Run:        cmdBitPos,
	},
	{
		Name:   "BITOP",
		Arity:  -4,
		Syntax: "(operation: AND | OR | XOR | NOT | DIFF | DIFF1 | ANDOR | ONE) destkey key...",
		Flags:  Write | DenyOOM | KeyMisses,
		Keys: Keys{
			{Flags: KeyOW | KeyUpdate, First: 2, Step: 1},
			{Flags: KeyRO | KeyAccess, First: 3, Last: -1, Step: 1},
		},
		Category:   CategoryBitmap,
		Since:      "2.6.0",
		Complexity: "O(N), N bytes of all strings together",
		Summary: "Combines strings bit by bit (AND, OR, XOR, NOT; since 8.2.0 also DIFF, DIFF1, ANDOR and " +
			"ONE) and stores the result.",
		Run:              cmdBitOp,
		BuildsLargeValue: true,
		VersionOf:        versionOfBITOP,
		Differs:          "Supports the Redis 8.2 operations.",
	},
	{
		Name:  "BITFIELD",
		Arity: -2,
		Syntax: "key [operation: GET (get-block: encoding offset) | (write: " +
			"[OVERFLOW (overflow-block: WRAP | SAT | FAIL)] (write-operation: SET (set-block: encoding offset " +
			"value:integer) | INCRBY (incrby-block: encoding offset increment)))]...",
		Flags: Write | DenyOOM,
		Keys: Keys{{
			Flags: KeyRW | KeyAccess | KeyUpdate | KeyVariable,
			First: 1,
			Step:  1,
			Notes: "This command allows both access and modification of the key",
		}},
		Category:   CategoryBitmap,
		Since:      "3.2.0",
		Complexity: "O(N), N bytes of the resulting string",
		Summary:    "Reads, sets and increments integers of 1 to 64 bits anywhere in a string.",
		Run:        cmdBitField,
		KeysOf:     bitFieldKeys,
		WritesWith: []string{"SET", "INCRBY"},
	},
	{
		Name:       "BITFIELD_RO",
		Arity:      -2,
		Syntax:     "key [GET (get-block: encoding offset)]...",
		Flags:      ReadOnly | Fast,
		Keys:       oneKey(KeyRO | KeyAccess),
		Category:   CategoryBitmap,
		Since:      "6.0.0",
		Complexity: "O(N), N integers",
		Summary:    "Reads integers of 1 to 64 bits anywhere in a string.",
		Run:        cmdBitFieldRO,
	},
}

var (
	errBitOffset     = resp.NewError("ERR bit offset is not an integer or out of range")
	errBit           = resp.NewError("ERR bit is not an integer or out of range")
	errBitArgument   = resp.NewError("ERR The bit argument must be 1 or 0.")
	errFieldOverflow = resp.NewError("ERR Invalid OVERFLOW type specified")
	errFieldReadOnly = resp.NewError("ERR BITFIELD_RO only supports the GET subcommand")
	errFieldType     = resp.NewError("ERR Invalid bitfield type. Use something like i16 u8. " +
		"Note that u64 is not supported but i64 is.")
)

// parseBitOffset parses the index of a bit in a string of at most this length. With a width above 0 it also
// accepts "#n", the n-th field of this width.
func parseBitOffset(arg []byte, width, maximum int64) (int64, resp.Reply) {
	unit := int64(1)
	if width > 0 && len(arg) > 0 && arg[0] == '#' {
		arg, unit = arg[1:], width
	}
	offset, ok := parseInt(arg)
	offset *= unit // may overflow, as in Redis
	if !ok || offset < 0 || offset>>3 >= maximum {
		return 0, errBitOffset
	}
	return offset, resp.Reply{}
}

// grown returns a copy of the row's string, zero-padded to include lastBit. It returns nil if the log entry's padding
// budget is exhausted.
func grown(tx *fsm.Txn, row *fsm.Row, lastBit int64) []byte {
	var old []byte
	if row != nil {
		old = row.Value
	}
	size := max(len(old), int(lastBit/8)+1)
	if !tx.Pad(int64(size - len(old))) {
		return nil
	}
	tx.AddByteCost(int64(len(old)))
	value := make([]byte, size)
	copy(value, old)
	return value
}

// hasGrown reports whether a value is longer than the one in the row.
func hasGrown(row *fsm.Row, value []byte) bool { return row == nil || len(value) > len(row.Value) }

func cmdSetBit(tx *fsm.Txn, args [][]byte) resp.Reply {
	offset, bad := parseBitOffset(args[2], 0, stringMax(tx))
	if bad.IsError() {
		return bad
	}
	on, ok := parseInt(args[3])
	if !ok || on&^1 != 0 {
		return errBit
	}
	row, bad := anyString(tx, args[1])
	switch {
	case bad.IsError():
		return bad
	case inChunks(tx, row, max(stringLen(tx, row), offset/8+1)):
		return setLongBit(tx, args[1], row, offset, byte(on))
	}
	value := grown(tx, row, offset)
	if value == nil {
		return paddingError(tx)
	}
	shift := 7 - offset&7
	old := value[offset/8] >> shift & 1
	value[offset/8] ^= (old ^ byte(on)) << shift
	if old != byte(on) || hasGrown(row, value) { // otherwise WATCH must not see a change
		putSharedString(tx, args[1], value, keepExpiry(row))
		tx.Notify(fsm.EventString, "setbit", args[1])
	}
	return resp.NewInt(int64(old))
}

func cmdGetBit(tx *fsm.Txn, args [][]byte) resp.Reply {
	offset, bad := parseBitOffset(args[2], 0, stringMax(tx))
	if bad.IsError() {
		return bad
	}
	row, bad := anyString(tx, args[1])
	if bad.IsError() {
		return bad
	}
	if offset/8 >= stringLen(tx, row) {
		return resp.NewInt(0)
	}
	b := byte(0)
	if row.Kind == fsm.String {
		b = row.Value[offset/8]
	} else {
		b = tx.LongString(args[1], row).Read(offset/8, offset/8+1)[0]
	}
	return resp.NewInt(int64(b >> (7 - offset&7) & 1))
}

// parseBitUnit parses BYTE or BIT, and returns the number of bits of the unit.
func parseBitUnit(arg []byte) (int64, bool) {
	switch {
	case isOption(arg, "BIT"):
		return 1, true
	case isOption(arg, "BYTE"):
		return 8, true
	}
	return 0, false
}

// bitRange converts a range of bytes or bits, in which negative indexes count from the end, to bits [from,
// end) of a string with this number of bytes.
func bitRange(bytes, start, last, unit int64) (from, end int64) {
	size := bytes * 8 / unit
	start = fromEnd(start, size)
	last = min(fromEnd(last, size), size-1)
	if start > last {
		return 0, 0
	}
	return start * unit, (last + 1) * unit
}

func versionOfBitCount(args [][]byte) uint32 {
	if len(args) == 3 {
		return gate.ValkeyCommands
	}
	return gate.First
}

func cmdBitCount(tx *fsm.Txn, args [][]byte) resp.Reply {
	if len(args) == 3 && tx.Version() >= gate.ValkeyCommands {
		if _, ok := parseInt(args[2]); !ok { // Valkey checks this before it looks at the key
			return errNotInteger
		}
		args = append(args[:3:3], []byte("-1"))
	}
	row, bad := anyString(tx, args[1])
	s := tx.LongString(args[1], row)
	switch {
	case bad.IsError():
		return bad
	case row == nil:
		return resp.NewInt(0)
	case len(args) == 2:
		return countAllBits(tx, s, 0, s.Len()*8)
	case len(args) < 4 || len(args) > 5:
		return errSyntax
	}
	start, last, bad := parseIntPair(args[2:])
	if bad.IsError() {
		return bad
	}
	if start < 0 && last < 0 && start > last {
		return resp.NewInt(0)
	}
	unit := int64(8)
	if len(args) == 5 {
		var ok bool
		unit, ok = parseBitUnit(args[4])
		if !ok {
			return errSyntax
		}
	}
	from, end := bitRange(s.Len(), start, last, unit)
	return countAllBits(tx, s, from, end)
}

func countAllBits(tx *fsm.Txn, s *fsm.LongStringValue, from, end int64) resp.Reply {
	tx.AddByteCost((end - from) / 8)
	count := int64(0)
	eachBits(s, from, end, func(part []byte, from, end int64) bool {
		count += countBits(part, from, end)
		return true
	})
	return resp.NewInt(count)
}

// countBits counts the bits that are set in [from, end).
func countBits(value []byte, from, end int64) int64 {
	if from == end {
		return 0
	}
	before := value[from/8] &^ (0xff >> (from & 7))
	after := value[(end-1)/8] & (0x7f >> ((end - 1) & 7))
	return int64(stringtype.CountOnes(value[from/8:(end-1)/8+1]) - bits.OnesCount8(before) - bits.OnesCount8(after))
}

func cmdBitPos(tx *fsm.Txn, args [][]byte) resp.Reply {
	bit, ok := parseInt(args[2])
	if !ok {
		return errNotInteger
	}
	if bit&^1 != 0 {
		return errBitArgument
	}
	row, bad := anyString(tx, args[1])
	switch {
	case bad.IsError():
		return bad
	case row == nil:
		return resp.NewInt(-bit)
	case len(args) > 6:
		return errSyntax
	}
	start := int64(0)
	last := int64(-1)
	unit := int64(8)
	if len(args) > 3 {
		start, ok = parseInt(args[3])
		if !ok {
			return errNotInteger
		}
	}
	if len(args) > 5 {
		unit, ok = parseBitUnit(args[5])
		if !ok {
			return errSyntax
		}
	}
	if len(args) > 4 {
		last, ok = parseInt(args[4])
		if !ok {
			return errNotInteger
		}
	}
	s := tx.LongString(args[1], row)
	from, end := bitRange(s.Len(), start, last, unit)
	pos := from
	eachBits(s, from, end, func(part []byte, from, end int64) bool {
		found := findBit(part, byte(bit), from, end)
		pos += found - from
		return found == end
	})
	tx.AddByteCost((pos - from) / 8)
	if pos == end { // without an explicit end, the string is followed by zeros
		pos = -1
		if bit == 0 && len(args) <= 4 && from < end {
			pos = end
		}
	}
	return resp.NewInt(pos)
}

// findBit returns the index of the first bit of this value in [from, end), or end if there is none.
func findBit(value []byte, bit byte, from, end int64) int64 {
	var flip byte
	if bit == 0 {
		flip = 0xff
	}
	for from < end {
		at := from / 8
		if c := (value[at] ^ flip) & (0xff >> (from & 7)); c != 0 {
			return min(at*8+int64(bits.LeadingZeros8(c)), end)
		}
		from = 8 * (at + int64(max(1, stringtype.LeadingBytes(value[at:(end+7)/8], 1-bit))))
	}
	return end
}
