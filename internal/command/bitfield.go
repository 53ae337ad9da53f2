package command

import (
	"math"

	"redoubt/fsm"
	"redoubt/internal/redis/resp"
)

// fieldOp is one operation of BITFIELD.
type fieldOp struct {
	kind     fieldKind
	overflow fieldOverflow
	signed   bool
	width    int64 // bits
	offset   int64 // of the first bit
	by       int64 // the number to set or to add
}

type fieldKind uint8

const (
	fieldGet fieldKind = iota
	fieldSet
	fieldIncrBy
)

// fieldOverflow is the behaviour selected by BITFIELD's OVERFLOW option.
type fieldOverflow uint8

const (
	fieldWrap fieldOverflow = iota
	fieldSat
	fieldFail
)

func cmdBitField(tx *fsm.Txn, args [][]byte) resp.Reply { return bitField(tx, args, false) }

func cmdBitFieldRO(tx *fsm.Txn, args [][]byte) resp.Reply { return bitField(tx, args, true) }

// bitFieldKeys returns the key of a BITFIELD call, which only reads it if all operations are GET.
func bitFieldKeys(args [][]byte) []Key {
	flags := KeyRO | KeyAccess
	for i := 2; i < len(args); {
		switch words := len(args) - i; {
		case isOption(args[i], "GET") && words > 2:
			i += 3
		case isOption(args[i], "OVERFLOW") && words > 1:
			i += 2
		case (isOption(args[i], "SET") || isOption(args[i], "INCRBY")) && words > 3:
			i += 4
			flags = KeyRW | KeyAccess | KeyUpdate
		default: // not a valid call
			return []Key{{Index: 1, Flags: KeyRW | KeyAccess | KeyUpdate}}
		}
	}
	return []Key{{Index: 1, Flags: flags}}
}

func bitField(tx *fsm.Txn, args [][]byte, readOnly bool) resp.Reply {
	ops, bad := parseFieldOps(args[2:], stringMax(tx))
	if bad.IsError() {
		return bad
	}
	lastBit := int64(-1) // the highest bit to write
	for _, op := range ops {
		if op.kind != fieldGet {
			lastBit = max(lastBit, op.offset+op.width-1)
		}
	}
	if lastBit >= 0 && readOnly {
		return errFieldReadOnly
	}
	row, bad := anyString(tx, args[1])
	if bad.IsError() {
		return bad
	}
	if row == nil && lastBit < 0 && !readOnly { // BITFIELD_RO: Lookup has reported it
		tx.NotifyKeyMiss(args[1])
	}
	if inChunks(tx, row, max(stringLen(tx, row), lastBit/8+1)) {
		return longBitField(tx, args[1], row, ops, lastBit)
	}
	var value []byte
	switch {
	case lastBit >= 0:
		value = grown(tx, row, lastBit)
		if value == nil {
			return paddingError(tx)
		}
	case row != nil:
		value = row.Value
	}
	replies := make([]resp.Reply, len(ops))
	changed := false
	grows := lastBit >= 0 && hasGrown(row, value)
	for i := range ops {
		var change bool
		replies[i], change = ops[i].do(value)
		changed = changed || change || grows && ops[i].kind != fieldGet && replies[i].Kind != resp.Null
	}
	if lastBit >= 0 && (changed || hasGrown(row, value)) { // otherwise WATCH must not see a change
		putSharedString(tx, args[1], value, keepExpiry(row))
	}
	if changed {
		tx.Notify(fsm.EventString, "setbit", args[1])
	}
	return resp.NewArray(replies)
}

func parseFieldOps(args [][]byte, maximum int64) (ops []fieldOp, bad resp.Reply) {
	overflow := fieldWrap
	for len(args) > 0 {
		op, words := fieldOp{overflow: overflow}, 4
		switch name := args[0]; {
		case isOption(name, "GET") && len(args) >= 3:
			op.kind = fieldGet
			words = 3
		case isOption(name, "SET") && len(args) >= 4:
			op.kind = fieldSet
		case isOption(name, "INCRBY") && len(args) >= 4:
			op.kind = fieldIncrBy
		case isOption(name, "OVERFLOW") && len(args) >= 2:
			overflow, bad = parseFieldOverflow(args[1])
			if bad.IsError() {
				return nil, bad
			}
			args = args[2:]
			continue
		default:
			return nil, errSyntax
		}
		bad = op.parse(args[1:words], maximum)
		if bad.IsError() {
			return nil, bad
		}
		ops = append(ops, op)
		args = args[words:]
	}
	return ops, resp.Reply{}
}

func parseFieldOverflow(arg []byte) (fieldOverflow, resp.Reply) {
	switch {
	case isOption(arg, "WRAP"):
		return fieldWrap, resp.Reply{}
	case isOption(arg, "SAT"):
		return fieldSat, resp.Reply{}
	case isOption(arg, "FAIL"):
		return fieldFail, resp.Reply{}
	}
	return 0, errFieldOverflow
}

// parse parses the type, the offset and, except for GET, the number. maximum is the longest string that the offset may
// address.
func (o *fieldOp) parse(args [][]byte, maximum int64) resp.Reply {
	name := cString(args[0])
	if len(name) == 0 || name[0] != 'i' && name[0] != 'u' {
		return errFieldType
	}
	o.signed = name[0] == 'i'
	width, ok := parseInt(name[1:])
	if !ok || width < 1 || width > 64 || width == 64 && !o.signed {
		return errFieldType
	}
	o.width = width
	var bad resp.Reply
	o.offset, bad = parseBitOffset(args[1], width, maximum)
	if bad.IsError() {
		return bad
	}
	if o.kind != fieldGet {
		o.by, ok = parseInt(args[2])
		if !ok {
			return errNotInteger
		}
	}
	return resp.Reply{}
}

// do executes the operation on a string, which must be long enough for a field that is written.
func (o *fieldOp) do(value []byte) (reply resp.Reply, changed bool) {
	old := o.signExtend(readField(value, o.offset, o.width))
	if o.kind == fieldGet {
		return resp.NewInt(old), false
	}
	base := old
	if o.kind == fieldSet {
		base = 0
	}
	next, fits := o.add(base)
	if !fits && o.overflow == fieldFail {
		return resp.Nil, false
	}
	writeField(value, o.offset, o.width, uint64(next))
	if o.kind == fieldSet {
		return resp.NewInt(old), next != old
	}
	return resp.NewInt(next), next != old
}

// signExtend converts the bits of a field to a number.
func (o *fieldOp) signExtend(bits uint64) int64 {
	if !o.signed {
		return int64(bits)
	}
	shift := 64 - o.width
	return int64(bits<<shift) >> shift
}

// add returns the sum. If it does not fit into the field, it returns the number that OVERFLOW asks for.
func (o *fieldOp) add(base int64) (next int64, fits bool) {
	minimum, maximum := int64(0), int64(math.MaxInt64)
	if o.signed {
		maximum >>= 64 - o.width
		minimum = -maximum - 1
	} else {
		maximum >>= 63 - o.width
	}
	sum, ok := addInts(base, o.by)
	switch {
	case ok && minimum <= sum && sum <= maximum:
		return sum, true
	case o.overflow == fieldSat && o.isAbove(maximum):
		return maximum, false
	case o.overflow == fieldSat:
		return minimum, false
	}
	mask := ^uint64(0) >> (64 - o.width)
	return o.signExtend(uint64(base+o.by) & mask), false
}

// isAbove reports whether a number that does not fit is too large, rather than too small. As in Redis, a negative
// number counts as too large in a SET of an unsigned field, and in a SET of a signed field if its distance to the
// maximum overflows.
func (o *fieldOp) isAbove(maximum int64) bool {
	return o.by > 0 || o.kind == fieldSet && (!o.signed || maximum-o.by < 0)
}

// readField returns the bits of a field. Bits after the end of the string are zeros.
func readField(value []byte, offset, width int64) (bits uint64) {
	for i := offset; i < offset+width; i++ {
		bits <<= 1
		if i/8 < int64(len(value)) {
			bits |= uint64(value[i/8]>>(7-i&7)) & 1
		}
	}
	return bits
}

func writeField(value []byte, offset, width int64, bits uint64) {
	for i := offset + width - 1; i >= offset; i-- {
		shift := 7 - i&7
		value[i/8] = value[i/8]&^(1<<shift) | byte(bits&1)<<shift
		bits >>= 1
	}
}
