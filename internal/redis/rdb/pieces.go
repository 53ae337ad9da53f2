package rdb

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"math"
	"slices"
	"strings"
)

// Piece is a size-bounded unit of an RDB file: a whole key, some elements of a large key, or non-key data. Its bytes
// are valid until the next piece is read.
type Piece struct {
	// Entry holds a self-contained Value. For a large key, that is a subset of the elements or a byte range of the
	// string. Only a stream's last piece carries the real StreamInfo. Module values are never split.
	Entry
	// Continues indicates that the piece belongs to the same key as the one before.
	Continues bool

	// A piece without a key has one of these.
	Library   []byte        // the source of a library of functions
	Name, Aux []byte        // a property of the file
	Module    string        // the type of data that a module stores outside of keys
	Indexes   *ModuleReader // that data, if the type is IndexType
	HasMeta   bool          // a module has attached data to the next key, which is skipped
}

// A piece ends at these bounds. They are large because storing a value at once is much faster than appending to it:
// each element that is added to a large collection may change a page of its own.
const (
	firstPieceBytes = 1 << 20
	pieceBytes      = 256 << 10
	pieceElements   = 1000
)

// longStringMax is Redis's default maximum string length.
const longStringMax = 512 << 20

// ReadPieces reads a file and calls yield for each piece, stopping at the first error. It verifies the trailing
// checksum, and does not read past it if in's buffer is at least 64 KB.
func ReadPieces(in *bufio.Reader, yield func(p *Piece) error) error {
	f, err := NewFile(in)
	if err != nil {
		return err
	}
	r := pieceReader{File: f, yield: yield}
	for f.err == nil {
		r.forget()
		op, isKey := f.nextOp()
		switch layout, known := layouts[op]; {
		case f.err != nil:
		case isKey:
			r.key(op)
			r.piece = Piece{}
		case op == opEnd:
			f.in = bufio.NewReader(io.LimitReader(f.in, 8))
			if err := f.end(); err != io.EOF {
				return err
			}
			return nil
		case !known:
			f.fail(f.unknown(op))
		default:
			f.walk(layout)
			if f.err == nil {
				r.opcode(op)
			}
		}
	}
	return f.err
}

type pieceReader struct {
	*File
	yield func(p *Piece) error
	piece Piece
	name  []byte // memory for keys
	body  []byte // and for values
	parts []byte // and for their elements
}

// forget releases the bytes that were read.
func (r *pieceReader) forget() {
	r.sum = updateCRC(r.sum, r.raw.Bytes())
	r.raw.Reset()
	if r.raw.Cap() > 4*firstPieceBytes {
		r.raw = bytes.Buffer{}
	}
}

func (r *pieceReader) emit(p *Piece) {
	if r.err == nil {
		r.err = r.yield(p)
	}
}

// emitValue yields a piece of the present key, whose value consists of these parts.
func (r *pieceReader) emitValue(form int, parts ...[]byte) {
	r.body = append(r.body[:0], byte(form))
	for _, part := range parts {
		r.body = append(r.body, part...)
	}
	r.piece.Value = r.body
	r.emit(&r.piece)
	r.piece.Continues = true
	if cap(r.body) > 4*firstPieceBytes {
		r.body = nil
		r.parts = nil
	}
}

// opcode takes note of an opcode that was read with its data.
func (r *pieceReader) opcode(op int) {
	data := &reader{b: r.raw.Bytes()[1:]}
	switch op {
	case opSelect:
		r.db = int(min(data.length(), math.MaxInt32))
	case opExpire:
		r.piece.ExpireAt = expiry(1000 * int64(int32(binary.LittleEndian.Uint32(data.b))))
	case opExpireMillis:
		r.piece.ExpireAt = expiry(int64(data.uint64()))
	case opFunction, opcodeFunctionOld:
		r.emit(&Piece{Library: data.library(op)})
	case opModuleAux:
		if name, indexes := data.moduleAux(); data.moduleHasData() {
			r.emit(&Piece{Module: name, Indexes: indexes})
		}
	case opKeyMeta:
		r.emit(&Piece{HasMeta: true})
	case opAux:
		r.emit(&Piece{Name: data.string(), Aux: data.string()})
	}
}

// key reads a key and its value. The type has been read already.
func (r *pieceReader) key(form int) {
	r.walk("s")
	if r.err != nil {
		return
	}
	name := &reader{b: r.raw.Bytes()[1:]}
	r.name = append(r.name[:0], name.string()...)
	if name.bad {
		r.fail(errors.New("a key in it is damaged"))
	}
	if r.name == nil {
		r.name = []byte{}
	}
	r.piece.DB = r.db
	r.piece.Key = r.name
	r.piece.Unknown = unknownTypes[form]
	r.forget()
	switch layout := layouts[form]; {
	case r.piece.Unknown != "":
		r.walk(layout)
		if form == typeModule && isKnownModule(r.raw.Bytes()) {
			r.piece.Unknown = ""
			r.emitValue(form, r.raw.Bytes())
			return
		}
		r.emit(&r.piece)
	case form == typeString:
		r.text()
	case form == valkeyHashTimes:
		r.collection(typeHashTimesBefore, "(ss8)")
	case strings.Contains(layout, "("):
		r.collection(form, layout)
	default:
		r.walk(layout)
		r.emitValue(form, r.raw.Bytes())
	}
}

// text reads a value that is a string.
func (r *pieceReader) text() {
	if head, _ := r.in.Peek(1); len(head) == 1 && head[0]>>6 == encoded {
		size := r.sized('s')
		if size <= firstPieceBytes || size > longStringMax || r.err != nil {
			r.emitValue(typeString, r.raw.Bytes())
			return
		}
		data := &reader{b: r.raw.Bytes()[1:]}
		packed := data.length()
		_ = data.length()
		whole := decompress(data.take(packed), size)
		if whole == nil {
			r.fail(errors.New("a string in it is damaged"))
		}
		for part := range slices.Chunk(whole, firstPieceBytes) {
			r.emitValue(typeString, appendLength(nil, uint64(len(part))), part)
		}
		return
	}
	left := r.length()
	if left <= firstPieceBytes {
		r.take(left)
		r.emitValue(typeString, r.raw.Bytes())
		return
	}
	for left > 0 && r.err == nil {
		size := min(left, firstPieceBytes)
		r.forget()
		r.take(size)
		r.emitValue(typeString, appendLength(nil, size), r.raw.Bytes())
		left -= size
	}
}

// sized reads one layout item and returns its decompressed size.
func (r *pieceReader) sized(item byte) int {
	start := r.raw.Len()
	r.walk(string(item))
	read := r.raw.Bytes()[start:]
	if item != 's' || r.err != nil || read[0] != encoded<<6|encLZF {
		return len(read)
	}
	data := &reader{b: read[1:]}
	data.length()
	return int(min(data.length(), math.MaxInt32))
}

// noStreamInfo ends the pieces of a stream before the last one: no length, the highest id, no groups.
var noStreamInfo = append(appendLength(appendLength([]byte{0}, math.MaxUint64), math.MaxUint64), 0)

// collection reads a value whose layout has its elements in the first parentheses.
func (r *pieceReader) collection(form int, layout string) {
	before, rest, _ := strings.Cut(layout, "(")
	element, after, _ := strings.Cut(rest, ")")
	r.walk(before)
	head := bytes.Clone(r.raw.Bytes())
	left := r.length()
	for maximum, bytesMax := uint64(math.MaxUint64), firstPieceBytes; r.err == nil; maximum, bytesMax = pieceElements,
		pieceBytes {
		count := uint64(0)
		r.parts = r.parts[:0]
		for size := 0; count < min(left, maximum) && size < bytesMax && r.err == nil; count++ {
			size += r.element(element)
		}
		r.forget()
		left -= count
		switch {
		case left == 0:
			r.walk(after)
			r.emitValue(form, head, appendLength(nil, count), r.parts, r.raw.Bytes())
			return
		case after != "":
			r.emitValue(typeStream, appendLength(nil, count), r.parts, noStreamInfo)
		default:
			r.emitValue(form, head, appendLength(nil, count), r.parts)
		}
	}
}

// element adds an element to parts, and returns its size.
func (r *pieceReader) element(layout string) (size int) {
	r.forget()
	for i := range len(layout) {
		size += r.sized(layout[i])
	}
	read := r.raw.Bytes()
	if layout == "ss8" && r.err == nil { // Valkey stores the expiry time after the field; -1 means never
		at := int64(binary.LittleEndian.Uint64(read[len(read)-8:]))
		r.parts, read = appendLength(r.parts, uint64(min(expiry(at), hashTimeMax-1))), read[:len(read)-8]
	}
	r.parts = append(r.parts, read...)
	return size
}

// Resealed converts a RESTORE or FUNCTION RESTORE payload from any Redis or Valkey version to the form this package
// writes. A payload that cannot be converted is returned unchanged.
func Resealed(payload []byte) []byte {
	value, err := unseal(payload, math.MaxUint16)
	if err != nil || len(value) == 0 || !IsLater(payload) {
		return payload
	}
	if binary.LittleEndian.Uint16(payload[len(value):]) >= versionValkey && value[0] <= ownLast {
		value = fromValkey(value)
		if value == nil {
			return payload
		}
	}
	return Seal(value)
}
