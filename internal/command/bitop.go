package command

import (
	"bytes"
	"encoding/binary"

	"redoubt/fsm"
	"redoubt/internal/cluster/gate"
	"redoubt/internal/redis/resp"
)

var errBitNot = resp.NewError("ERR BITOP NOT must be called with a single source key.")

type wordFunc func(a, b uint64) uint64

// bitOperation is an operation of BITOP.
type bitOperation struct {
	name    string
	version uint32 // see Spec.Version
	// word combines the first string with the second one, the result with the third one, and so on. It is nil for NOT.
	word wordFunc
	// last, if not nil, combines the first string with the result of applying word to all the other strings.
	last wordFunc
	once bool // bits that are set in several strings are cleared at the end
}

func bitAnd(a, b uint64) uint64    { return a & b }
func bitOr(a, b uint64) uint64     { return a | b }
func bitXor(a, b uint64) uint64    { return a ^ b }
func bitAndNot(a, b uint64) uint64 { return a &^ b }

var bitOperations = []bitOperation{
	{name: "AND", word: bitAnd},
	{name: "OR", word: bitOr},
	{name: "XOR", word: bitXor},
	{name: "NOT"},
	{
		name:    "DIFF",
		version: gate.Redis8,
		word:    bitOr,
		last:    func(others, first uint64) uint64 { return first &^ others },
	},
	{name: "DIFF1", version: gate.Redis8, word: bitOr, last: bitAndNot},
	{name: "ANDOR", version: gate.Redis8, word: bitOr, last: bitAnd},
	{name: "ONE", version: gate.Redis8, word: bitOr, once: true},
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
	case op.word == nil && len(args) != 4:
		return errBitNot
	case op.last != nil && len(args) < 5:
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
	if op.last != nil {
		sources = append(sources[1:], sources[0])
	}
	result := func(part []byte, from int64) {
		combineStrings(part, from, sources, op)
	}
	switch {
	case longest == 0:
		remove(tx, args[2])
		return resp.NewInt(0)
	case longest >= longBitOpMin && tx.Version() >= gate.LongStrings:
		s := tx.LongString(args[2], nil)
		s.Fill(longest, result)
		s.Save()
	default:
		out := make([]byte, longest)
		result(out, 0)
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
	if op.once {
		repeated = make([]byte, len(out))
	}
	for i, s := range sources {
		word, at := op.word, 0
		if i == len(sources)-1 && op.last != nil {
			word = op.last
		}
		s.Each(min(from, s.Len()), min(from+int64(len(out)), s.Len()), func(part []byte) bool {
			done := out[at : at+len(part)]
			switch {
			case i == 0:
				copy(done, part)
			case op.once:
				both := bytes.Clone(part)
				combineBits(both, done, bitAnd)
				combineBits(repeated[at:at+len(part)], both, bitOr)
				fallthrough
			default:
				combineBits(done, part, word)
			}
			at += len(part)
			return true
		})
		if i > 0 && word(1, 0) == 0 { // a short source is padded with zeros, which either clear bits or keep them
			clear(out[at:])
		}
	}
	if op.once {
		combineBits(out, repeated, bitAndNot)
	}
	if op.word == nil {
		combineBits(out, out, func(a, _ uint64) uint64 { return ^a })
	}
}

// combineBits combines out with a source of the same length.
func combineBits(out, source []byte, word wordFunc) {
	// Any function of two bits a and b is the XOR of some of 1, a, b and a&b. That form needs no call for each word.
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
	for ; i+32 <= len(out); i += 32 {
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
