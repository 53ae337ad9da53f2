package command

import (
	"bytes"
	"encoding/binary"

	"redoubt/fsm"
	"redoubt/internal/cluster/gate"
	"redoubt/internal/redis/resp"
)

var errBitNot = resp.NewError("ERR BITOP NOT must be called with a single source key.")

// wordFunc is a bitwise function: each bit of its result depends only on the same bit of a and of b.
type wordFunc func(a, b uint64) uint64

// bitOperation is an operation of BITOP, expressed as a fold over the source strings.
type bitOperation struct {
	name    string
	version uint32 // see Spec.Version
	// fold combines the result so far with the next source. It is nil for NOT.
	fold wordFunc
	// withFirst is set if the first source has a role of its own. It is left out of the fold, and withFirst then
	// combines the fold's result with it.
	withFirst wordFunc
	// exactlyOne clears the bits that are set in more than one source.
	exactlyOne bool
}

func bitAnd(a, b uint64) uint64    { return a & b }
func bitOr(a, b uint64) uint64     { return a | b }
func bitXor(a, b uint64) uint64    { return a ^ b }
func bitAndNot(a, b uint64) uint64 { return a &^ b }

var bitOperations = []bitOperation{
	{name: "AND", fold: bitAnd},
	{name: "OR", fold: bitOr},
	{name: "XOR", fold: bitXor},
	{name: "NOT"},
	{
		name:      "DIFF",
		version:   gate.Redis8,
		fold:      bitOr,
		withFirst: func(others, first uint64) uint64 { return first &^ others },
	},
	{name: "DIFF1", version: gate.Redis8, fold: bitOr, withFirst: bitAndNot},
	{name: "ANDOR", version: gate.Redis8, fold: bitOr, withFirst: bitAnd},
	{name: "ONE", version: gate.Redis8, fold: bitOr, exactlyOne: true},
}

func findBitOperation(arg []byte) *bitOperation {
	for i := range bitOperations {
		if isOption(arg, bitOperations[i].name) {
			return &bitOperations[i]
		}
	}
	return nil
}

func versionOfBITOP(args [][]byte) uint32 {
	if op := findBitOperation(args[1]); op != nil {
		return op.version
	}
	return 0
}

func cmdBitOp(tx *fsm.Txn, args [][]byte) resp.Reply {
	op := findBitOperation(args[1])
	switch {
	case op == nil:
		return errSyntax
	case op.fold == nil && len(args) != 4:
		return errBitNot
	case op.withFirst != nil && len(args) < 5:
		return errorf("BITOP %s must be called with at least two source keys.", op.name)
	}
	sources := make([]*fsm.LongStringValue, len(args)-3)
	longest := int64(0)
	for i, key := range args[3:] {
		row, bad := anyString(tx, key)
		if bad.IsError() {
			return bad
		}
		sources[i] = tx.LongString(key, row)
		longest = max(longest, sources[i].Len())
		tx.AddByteCost(sources[i].Len())
	}
	if op.withFirst != nil {
		sources = append(sources[1:], sources[0]) // combineStrings applies withFirst to the last one
	}
	compute := func(part []byte, from int64) { combineStrings(part, from, sources, op) }
	switch {
	case longest == 0:
		remove(tx, args[2])
		return resp.NewInt(0)
	case longest >= longBitOpMin && tx.Version() >= gate.LongStrings:
		s := tx.LongString(args[2], nil)
		s.Fill(longest, compute)
		s.Save()
	default:
		out := make([]byte, longest)
		compute(out, 0)
		putSharedString(tx, args[2], out, 0)
	}
	tx.Notify(fsm.EventString, "set", args[2])
	return resp.NewInt(longest)
}

// longBitOpMin is the smallest result that BITOP computes and stores chunk by chunk.
const longBitOpMin = 1 << 20

// combineStrings computes the part of BITOP's result that begins at an offset. out must be zeroed.
func combineStrings(out []byte, from int64, sources []*fsm.LongStringValue, op *bitOperation) {
	var repeated []byte // bits that are set in several strings
	if op.exactlyOne {
		repeated = make([]byte, len(out))
	}
	for i, s := range sources {
		word := op.fold
		if i == len(sources)-1 && op.withFirst != nil {
			word = op.withFirst
		}
		at := 0
		s.Each(min(from, s.Len()), min(from+int64(len(out)), s.Len()), func(part []byte) bool {
			dst := out[at : at+len(part)]
			switch {
			case i == 0:
				copy(dst, part)
			case op.exactlyOne:
				both := bytes.Clone(part)
				combineBits(both, dst, bitAnd)
				combineBits(repeated[at:at+len(part)], both, bitOr)
				fallthrough
			default:
				combineBits(dst, part, word)
			}
			at += len(part)
			return true
		})
		if i > 0 && word(1, 0) == 0 { // a short source is padded with zeros, which either clear bits or keep them
			clear(out[at:])
		}
	}
	if op.exactlyOne {
		combineBits(out, repeated, bitAndNot)
	}
	if op.fold == nil {
		combineBits(out, out, func(a, _ uint64) uint64 { return ^a })
	}
}

// combineBits combines out with a source of the same length.
func combineBits(out, source []byte, word wordFunc) {
	// Calling word for every eight bytes would be slow. Any function of two bits a and b is the XOR of some of the
	// terms 1, a, b and a&b (its algebraic normal form), so four calls yield masks that select its terms.
	const ones = ^uint64(0)
	constant := word(0, 0)
	withA := word(ones, 0) ^ constant
	withB := word(0, ones) ^ constant
	withBoth := word(ones, ones) ^ constant ^ withA ^ withB
	combine := func(out, source []byte) {
		a := binary.LittleEndian.Uint64(out)
		b := binary.LittleEndian.Uint64(source)
		binary.LittleEndian.PutUint64(out, constant^a&withA^b&(withB^a&withBoth))
	}
	i := 0
	for ; i+32 <= len(out); i += 32 { // unrolled, and on arrays to avoid bounds checks
		a, b := (*[32]byte)(out[i:i+32]), (*[32]byte)(source[i:i+32])
		combine(a[:], b[:])
		combine(a[8:], b[8:])
		combine(a[16:], b[16:])
		combine(a[24:], b[24:])
	}
	for ; i < len(out); i++ {
		out[i] = byte(word(uint64(out[i]), uint64(source[i])))
	}
}
