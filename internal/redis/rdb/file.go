package rdb

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
)

// File reads the keys of an RDB file.
type File struct {
	// Functions and Modules count the function libraries and module metadata records read so far.
	Functions, Modules int
	// Libraries holds the sources of those libraries.
	Libraries [][]byte
	// Indexes holds the IndexType data read so far, which is not counted in Modules. The caller may remove entries it
	// has handled.
	Indexes []*ModuleReader
	// Preamble allows trailing data, such as the commands in an append-only file. The data is left unread if the input
	// is a bufio.Reader of at least BufferSize bytes.
	Preamble bool

	in      *bufio.Reader
	raw     bytes.Buffer // bytes since the last key
	sum     uint64       // checksum of all bytes before raw
	version int          // version of the format
	valkey  bool         // version uses Valkey's numbering
	db      int
	err     error
}

// Entry is a key in a file.
type Entry struct {
	DB       int
	Key      []byte
	ExpireAt int64 // milliseconds since 1970, never negative; 0: never
	// Value is the serialised value, for Parse and Seal. It is valid until the next call of Next.
	Value []byte
	// Unknown names the type if this package does not support it, and is "" otherwise.
	Unknown string
}

// IsModule reports whether the key has a type that only a module loads.
func (e *Entry) IsModule() bool { return e.Value[0] == typeModule }

// Opcodes, which stand in place of the type of a value.
const (
	opRAMIdle      = 107 // of Redis Enterprise
	opKeyMeta      = 243
	opSlotInfo     = 244
	opFunction     = 245
	opModuleAux    = 247
	opIdle         = 248
	opFreq         = 249
	opAux          = 250
	opResize       = 251
	opExpireMillis = 252
	opExpire       = 253
	opSelect       = 254
	opEnd          = 255
)

// Types that are skipped in files, except for the modules of isKnownModule.
const (
	typeModule = 7
	typeArray  = 28
)

var unknownTypes = map[int]string{
	typeModule:     "module",
	typeArray:      "array",
	valkeyPathHash: "path hash",
	valkeySetTimes: "set whose members expire",
}

// layouts describe the data after each type and opcode: s is a string, l a length, t a score as text, m the
// values of a module, a an array, a digit that number of bytes (g: 16). Parentheses enclose what is repeated as
// often as the preceding length says.
var layouts = map[int]string{
	typeString:         "s",
	typeList:           "(s)",
	typeSet:            "(s)",
	typeZSet:           "(st)",
	typeHash:           "(ss)",
	typeZSet2:          "(s8)",
	typeHashZipmap:     "s",
	typeListZiplist:    "s",
	typeSetIntset:      "s",
	typeZSetZiplist:    "s",
	typeHashZiplist:    "s",
	typeHashListpack:   "s",
	typeZSetListpack:   "s",
	typeSetListpack:    "s",
	typeListQuicklist:  "(s)",
	typeListQuicklist2: "(ls)",
	typeStream:         "(ss)lll(sll(g8l)(s8(g)))",
	typeStream2:        "(ss)llllllll(slll(g8l)(s8(g)))",
	typeStream3:        "(ss)llllllll(slll(g8l)(s88(g)))",
	typeStream4:        "(ss)llllllll(slll(g8l)(s88(g)))ll(s(sll))ll",
	typeStream5:        "(ss)llllllll(slll(g8l)(s88(g))(g))ll(s(sll))ll",

	typeModule:                "lm",
	typeArray:                 "a",
	valkeyPathHash:            "(s(ss))",
	valkeySetTimes:            "(s8)",
	typeHashTimesBefore:       "(lss)",
	typeHashTimesPackedBefore: "s",
	typeHashTimes:             "8(lss)",
	typeHashTimesPacked:       "8s",

	opKeyMeta:         "(4m)",
	valkeySlotImport:  "s(ll)",
	opSlotInfo:        "lll",
	opFunction:        "s",
	opModuleAux:       "lllm",
	opIdle:            "l",
	opFreq:            "1",
	opAux:             "ss",
	opResize:          "ll",
	opExpireMillis:    "8",
	opExpire:          "4",
	opSelect:          "l",
	opEnd:             "",
	opRAMIdle:         "l",
	opcodeFunctionOld: "ss(s)s",
}

// checkedFrom is the first version of the format with a checksum at the end of the file.
const checkedFrom = 5

var errEndsEarly = errors.New("it ends early")

// BufferSize is how much of a file is read at a time.
const BufferSize = 1 << 16

// NewFile reads the header of a file.
func NewFile(r io.Reader) (*File, error) {
	f := &File{in: bufio.NewReaderSize(r, BufferSize)}
	f.take(9)
	head := f.raw.String()
	number, isRedis := strings.CutPrefix(head, "REDIS")
	if !isRedis {
		number, f.valkey = strings.CutPrefix(head, "VALKEY")
	}
	var err error
	if f.version, err = strconv.Atoi(number); err != nil || isRedis == f.valkey {
		return nil, errors.New("it is not an RDB file")
	}
	return f, nil
}

// Origin returns the server that a file names as its writer. The version is "" if the file names none, or is no RDB
// file.
func Origin(r io.Reader) (valkey bool, version string) {
	f, err := NewFile(r)
	if err != nil {
		return false, ""
	}
	for f.byte() == opAux {
		f.raw.Reset()
		f.walk(layouts[opAux])
		field := &reader{b: f.raw.Bytes()}
		switch name, value := string(field.string()), string(field.string()); name {
		case "valkey-ver":
			return true, value
		case "redis-ver":
			version = value
		}
	}
	return f.valkey, version
}

// Next returns the next key. After the last one it checks the checksum of the file and returns io.EOF.
func (f *File) Next() (*Entry, error) {
	e := &Entry{}
	for {
		f.sum = updateCRC(f.sum, f.raw.Bytes())
		f.raw.Reset()
		op, isKey := f.nextOp()
		if isKey {
			return f.value(e, op)
		}
		layout, known := layouts[op]
		if !known && f.err == nil {
			f.err = f.unknown(op)
		}
		f.walk(layout)
		if f.err != nil {
			return nil, f.err
		}
		r := &reader{b: f.raw.Bytes()[1:]}
		switch op {
		case opSelect:
			f.db = int(r.length())
		case opExpire:
			e.ExpireAt = expiry(1000 * int64(int32(binary.LittleEndian.Uint32(r.b))))
		case opExpireMillis:
			e.ExpireAt = expiry(int64(r.uint64()))
		case opFunction, opcodeFunctionOld:
			f.Functions++
			f.Libraries = append(f.Libraries, r.library(op))
		case opModuleAux:
			if _, indexes := r.moduleAux(); indexes == nil {
				f.Modules++
			} else if r.moduleHasData() {
				f.Indexes = append(f.Indexes, indexes)
			}
		case opKeyMeta:
			f.Modules++
		case opEnd:
			return nil, f.end()
		}
	}
}

// nextOp reads the byte that begins an item of the file: an opcode, or the type of a key. Valkey's own numbers are
// offset by valkey.
func (f *File) nextOp() (op int, isKey bool) {
	op = int(f.byte())
	if f.valkey && op >= ownFirst && op <= ownLast {
		op += valkey
	}
	return op, op == valkeyHashTimes || unknownTypes[op] != "" || op < valkey && kinds[byte(op)] != 0
}

// expiry converts an expiry time of a file, in which only -1 means that the key never expires.
func expiry(at int64) int64 {
	if at == -1 {
		return 0
	}
	return max(at, 1)
}

// unknown returns the error for a type or an opcode without a layout, whose end cannot be found. It names the key if
// there seems to be one.
func (f *File) unknown(op int) error {
	what := fmt.Sprintf("something of type %d", op%valkey)
	f.string()
	if r := (&reader{b: f.raw.Bytes()[1:]}); f.err == nil {
		what = fmt.Sprintf("the key %.100q of type %d in database %d", r.string(), op%valkey, f.db)
	}
	return fmt.Errorf("it has %s, which is not known here", what)
}

// value reads a key and its value. The type has been read already.
func (f *File) value(e *Entry, form int) (*Entry, error) {
	f.walk("s")
	start := f.raw.Len()
	if f.err != nil {
		return nil, f.err
	}
	r := &reader{b: f.raw.Bytes()[1:]}
	e.DB = f.db
	e.Key = bytes.Clone(r.string())
	e.Unknown = unknownTypes[form]
	if r.bad {
		return nil, errors.New("a key in it is damaged")
	}
	if form == valkeyHashTimes {
		e.Value = f.hashTimes()
		return e, f.err
	}
	f.walk(layouts[form])
	if f.err != nil {
		return nil, f.err
	}
	value := f.raw.Bytes()[start:]
	if form == typeModule && isKnownModule(value) {
		e.Unknown = ""
	}
	e.Value = append(append(make([]byte, 0, 1+len(value)+footerSize), byte(form)), value...)
	return e, nil
}

// markSize is the size of a server's end-of-transfer marker, which "redis-cli --rdb -" leaves at the end of the file.
const markSize = 40

// end checks the end of the file. A checksum of 0 means that there is none.
func (f *File) end() error {
	sum := updateCRC(f.sum, f.raw.Bytes())
	if f.version >= checkedFrom {
		f.raw.Reset()
		f.take(8)
		if f.err != nil {
			return f.err
		}
		if want := binary.LittleEndian.Uint64(f.raw.Bytes()); want != 0 && want != sum {
			return errors.New("it is damaged: checksum mismatch")
		}
	}
	rest, err := f.in.Peek(markSize + 1)
	switch {
	case err != nil && err != io.EOF:
		return err
	case len(rest) == markSize && len(bytes.Trim(rest, "0123456789abcdef")) == 0:
		_, _ = f.in.Discard(markSize) // it is in the buffer
	case len(rest) != 0 && !f.Preamble:
		return errors.New("something follows its end")
	}
	return io.EOF
}

func (f *File) fail(err error) {
	if err == io.EOF {
		err = errEndsEarly
	}
	if f.err == nil {
		f.err = err
	}
}

// fileStringMax bounds the length of a string. Redis strings are always shorter.
const fileStringMax = 1 << 32

// byte and take read bytes into raw. After the first error they read nothing.
func (f *File) byte() byte {
	if f.err != nil {
		return 0
	}
	b, err := f.in.ReadByte()
	if err != nil {
		f.fail(err)
		return 0
	}
	f.raw.WriteByte(b)
	return b
}

func (f *File) take(n uint64) {
	if n > fileStringMax {
		f.fail(errors.New("a length in it is damaged"))
	}
	if f.err == nil {
		_, err := io.CopyN(&f.raw, f.in, int64(n))
		f.fail(err)
	}
}

// walk reads data as a layout describes it.
func (f *File) walk(layout string) {
	for ; layout != "" && f.err == nil; layout = layout[1:] {
		switch c := layout[0]; c {
		case 's':
			f.string()
		case 'l':
			f.length()
		case 't':
			if n := f.byte(); n < 253 { // higher ones stand for infinities and NaN
				f.take(uint64(n))
			}
		case 'g':
			f.take(16)
		case 'm':
			f.module()
		case 'a':
			f.array()
		case '(':
			end := closing(layout)
			for n := f.length(); n > 0 && f.err == nil; n-- {
				f.walk(layout[1:end])
			}
			layout = layout[end:]
		default:
			f.take(uint64(c - '0'))
		}
	}
}

// closing returns the index of the parenthesis that closes the first one.
func closing(layout string) int {
	depth := 0
	for i, c := range layout {
		switch c {
		case '(':
			depth++
		case ')':
			depth--
			if depth == 0 {
				return i
			}
		}
	}
	return len(layout) - 1
}

// header reads a length or the encoding of a string, as reader.header does.
func (f *File) header() (n uint64, isEncoded bool) {
	start := f.raw.Len()
	switch c := f.byte(); {
	case c>>6 == length14:
		f.take(1)
	case c == length32:
		f.take(4)
	case c == length64:
		f.take(8)
	}
	if f.err != nil {
		return 0, false
	}
	r := &reader{b: f.raw.Bytes()[start:]}
	n, isEncoded = r.header()
	if r.bad {
		f.fail(errors.New("a length in it is damaged"))
	}
	return n, isEncoded
}

func (f *File) length() uint64 {
	n, isEncoded := f.header()
	if isEncoded {
		f.fail(errors.New("a length in it is damaged"))
		return 0
	}
	return n
}

func (f *File) string() {
	n, isEncoded := f.header()
	switch {
	case !isEncoded:
		f.take(n)
	case n == encInt8:
		f.take(1)
	case n == encInt16:
		f.take(2)
	case n == encInt32:
		f.take(4)
	case n == encLZF:
		n = f.length()
		f.length()
		f.take(n)
	default:
		f.fail(errors.New("a string in it is damaged"))
	}
}

// module reads the values of a module, each of which has its type before it.
func (f *File) module() {
	for f.err == nil {
		switch f.length() {
		case 0:
			return
		case 1, 2: // integers
			f.length()
		case 3: // a float
			f.take(4)
		case 4: // a double
			f.take(8)
		case 5:
			f.string()
		default:
			f.fail(errors.New("a value of a module in it is damaged"))
		}
	}
}

// array reads the elements of an array, each of which has its index and its encoding before it.
func (f *File) array() {
	n := f.length()
	f.walk("(l)") // where the next element goes, if that is set
	for ; n > 0 && f.err == nil; n-- {
		f.length()
		switch f.length() {
		case 0, 3: // strings
			f.string()
		case 1, 2: // an integer, a double
			f.take(8)
		default:
			f.fail(errors.New("an array in it is damaged"))
		}
	}
}
