package resp

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
	"strconv"
)

// The errors of a Reader besides those of its input. After any error, the rest of the input cannot be read.
var (
	ErrMalformed = errors.New("malformed RESP")
	ErrTooLarge  = errors.New("a RESP value is too large")
)

const (
	// readDepthMax bounds the nesting of a decoded value, and with it the stack. Scripts cannot nest replies as deeply.
	readDepthMax = 1 << 14
	// lengthMax bounds announced lengths, so that arithmetic with them cannot overflow.
	lengthMax = math.MaxInt64 / 4
)

// Reader reads RESP2 and RESP3 from another server or from a file. It decodes values, passes them on in parts without
// decoding them, or reads commands into memory of the caller.
//
// The input is not trusted. Memory is allocated as bytes arrive, never for a length that was only announced.
type Reader struct {
	in     *bufio.Reader // nil if the input is in memory
	memory []byte        // the unread input in that case
	limit  int64
	left   int64 // bytes remaining of limit for the current value
	offset int64
}

// NewReader returns a Reader for which no line and no decoded value may take more than limit bytes of memory. If in is
// a bufio.Reader of at least the default size, the caller may also read from it between two values.
func NewReader(in io.Reader, limit int64) *Reader {
	return &Reader{
		in:    bufio.NewReader(in),
		limit: limit,
	}
}

// Parse decodes the first value of b. Its strings point into b, and its long aggregates have a Stream, as those of a
// List do, so that it takes little more memory than b.
func Parse(b []byte) (Reply, error) {
	r := Reader{
		memory: b,
		limit:  math.MaxInt64,
	}
	return r.Read()
}

// EncodedLen returns the length of the first value of b, or 0 if that is incomplete or malformed.
func EncodedLen(b []byte) int {
	r := Reader{
		memory: b,
		limit:  math.MaxInt64,
	}
	for values := int64(1); values > 0; values-- {
		h, err := r.readHead()
		if err != nil || h.length > int64(len(r.memory)) {
			return 0
		}
		if !h.isString() {
			values += h.length
		} else if _, err := r.readString(h.length); err != nil {
			return 0
		}
	}
	return len(b) - len(r.memory)
}

// Buffered returns the number of bytes that the Reader has received and not consumed.
func (r *Reader) Buffered() int { return r.in.Buffered() }

// Offset returns the number of bytes that the Reader has consumed.
func (r *Reader) Offset() int64 { return r.offset }

// Peek waits for the next byte, which tells the type of the next value, and does not consume it.
func (r *Reader) Peek() (mark byte, err error) {
	next, err := r.in.Peek(1)
	if err != nil {
		return 0, err
	}
	return next[0], nil
}

// ReadLine returns the next line without its end. The line is valid until the next read.
func (r *Reader) ReadLine() ([]byte, error) {
	line, err := r.rawLine()
	if err != nil {
		return nil, err
	}
	if int64(len(line)) > r.limit {
		return nil, ErrTooLarge
	}
	r.offset += int64(len(line))
	return bytes.TrimSuffix(line[:len(line)-1], []byte("\r")), nil
}

// rawLine returns the input up to and including the next line feed.
func (r *Reader) rawLine() ([]byte, error) {
	if r.in == nil {
		end := bytes.IndexByte(r.memory, '\n') + 1
		if end == 0 {
			return nil, io.ErrUnexpectedEOF
		}
		line := r.memory[:end]
		r.memory = r.memory[end:]
		return line, nil
	}
	var long []byte
	for int64(len(long)) <= r.limit {
		piece, err := r.in.ReadSlice('\n')
		complete := !errors.Is(err, bufio.ErrBufferFull)
		if complete && long == nil {
			return piece, err
		}
		long = append(long, piece...)
		if complete {
			return long, err
		}
	}
	return nil, ErrTooLarge
}

// head is the first line of a value.
type head struct {
	line []byte // valid until the next read
	kind Kind   // None if RESP does not have the mark that begins the line
	// length is the number of bytes of a string, or of values of an aggregate, that follow the line.
	length int64
}

var kindOfMark = [256]Kind{
	'+': Simple, '-': Error, ':': Integer, ',': Double, '(': BigNumber, '#': Boolean, '_': Null,
	'$': Bulk, '=': Verbatim,
	'*': Array, '~': Set, '>': Push, '%': Map,
}

func (h head) isString() bool { return h.kind == Bulk || h.kind == Verbatim }

func (h head) isAggregate() bool {
	return h.kind == Array || h.kind == Set || h.kind == Push || h.kind == Map
}

func malformed(line []byte) error { return fmt.Errorf("%w: %.100q", ErrMalformed, line) }

func (r *Reader) readHead() (head, error) {
	line, err := r.ReadLine()
	if err != nil {
		return head{}, err
	}
	if len(line) == 0 {
		return head{}, malformed(line)
	}
	h := head{
		line: line,
		kind: kindOfMark[line[0]],
	}
	if !h.isString() && !h.isAggregate() {
		return h, nil
	}
	n, err := strconv.ParseInt(string(line[1:]), 10, 64)
	switch {
	case err != nil || n < -1:
		return head{}, malformed(line)
	case n == -1 && h.isString():
		h.kind = Null
	case n == -1:
		h.kind = NullArray
	case h.kind == Map:
		h.length = 2 * min(n, lengthMax)
	default:
		h.length = min(n, lengthMax)
	}
	return h, nil
}

// Read decodes the next value. An error reply is a value too, and has the cause that DecodeError gives it.
func (r *Reader) Read() (Reply, error) {
	r.left = r.limit
	return r.readValue(0)
}

func (r *Reader) readValue(depth int) (Reply, error) {
	h, err := r.readHead()
	if err != nil {
		return Reply{}, err
	}
	r.left -= replyBytes + int64(len(h.line))
	if h.length > r.left || depth > readDepthMax {
		return Reply{}, ErrTooLarge
	}
	if h.isAggregate() {
		return r.readElems(h, depth)
	}
	value := Reply{Kind: h.kind}
	text := h.line[1:]
	switch h.kind {
	case None:
		err = malformed(h.line)
	case Error:
		value = DecodeError(string(text))
	case Simple, Double, BigNumber:
		value.Text = string(text)
	case Boolean:
		value = NewBool(string(text) == "t")
	case Integer:
		value.Int, err = strconv.ParseInt(string(text), 10, 64)
		if err != nil {
			err = malformed(h.line)
		}
	case Bulk:
		value.Bytes, err = r.readString(h.length)
	case Verbatim:
		text, err = r.readString(h.length)
		value.Text = string(text)
	}
	if err != nil {
		return Reply{}, err
	}
	return value, nil
}

func (r *Reader) readElems(h head, depth int) (Reply, error) {
	const expectedMax = 8
	var list List
	list.Expect(int(min(h.length, expectedMax)))
	for range h.length {
		elem, err := r.readValue(depth + 1)
		if err != nil {
			return Reply{}, err
		}
		list.Add(&elem)
	}
	if r.in == nil || depth > 0 {
		return list.Reply(h.kind), nil
	}
	return list.Reply(h.kind).Whole()
}

// readString reads the n bytes of a string, and the end of their line.
func (r *Reader) readString(n int64) (text []byte, err error) {
	r.left -= n
	size := n + int64(len(crlf))
	if r.in == nil {
		if size > int64(len(r.memory)) {
			return nil, io.ErrUnexpectedEOF
		}
		text, r.memory = r.memory[:size], r.memory[size:]
	}
	for have := int64(len(text)); have < size; have = int64(len(text)) {
		text, err = r.appendInput(text, int(min(size-have, max(have, PartBytes))))
		if err != nil {
			return nil, err
		}
	}
	return cutLineEnd(text)
}

// appendInput appends the next n bytes of the input.
func (r *Reader) appendInput(dst []byte, n int) ([]byte, error) {
	begin := len(dst)
	dst = slices.Grow(dst, n)[:begin+n]
	n, err := io.ReadFull(r.in, dst[begin:])
	r.offset += int64(n)
	return dst, err
}

func cutLineEnd(text []byte) ([]byte, error) {
	text, found := bytes.CutSuffix(text, []byte(crlf))
	if !found {
		return nil, fmt.Errorf("%w: a string is longer than announced", ErrMalformed)
	}
	return slices.Clip(text), nil
}

// ReadArrayLen reads only the first line of an array, whose elements are then the next values. It returns -1 for null.
func (r *Reader) ReadArrayLen() (int64, error) { return r.readLength(Array) }

// readLength reads the first line of a value that must be of this kind, or null. It looks at the mark first, so that
// garbage at the end of a file is not mistaken for a line that was cut off.
func (r *Reader) readLength(kind Kind) (int64, error) {
	mark, err := r.Peek()
	if err != nil {
		return 0, err
	}
	if kindOfMark[mark] != kind {
		arrived, _ := r.in.Peek(r.in.Buffered())
		line, _, _ := bytes.Cut(arrived, []byte(crlf))
		return 0, malformed(line)
	}
	h, err := r.readHead()
	if h.kind != kind {
		return -1, err
	}
	return h.length, nil
}

// ReadCommand reads an array of one or more strings, and appends them to args. alloc provides the memory for each
// string with the end of its line. It takes the place of the Reader's limit: its error ends the read.
func (r *Reader) ReadCommand(args [][]byte, alloc func(size int64) ([]byte, error)) ([][]byte, error) {
	count, err := r.readLength(Array)
	if err != nil {
		return nil, err
	}
	if count < 1 {
		return nil, fmt.Errorf("%w: a command has no name", ErrMalformed)
	}
	for range count {
		arg, err := r.readArgument(alloc)
		if err != nil {
			return nil, err
		}
		args = append(args, arg)
	}
	return args, nil
}

func (r *Reader) readArgument(alloc func(size int64) ([]byte, error)) ([]byte, error) {
	n, err := r.readLength(Bulk)
	if err != nil {
		return nil, err
	}
	if n < 0 {
		return nil, fmt.Errorf("%w: an argument is null", ErrMalformed)
	}
	size := n + int64(len(crlf))
	arg, err := alloc(size)
	if err != nil {
		return nil, err
	}
	arg, err = r.appendInput(arg[:0], int(size))
	if err != nil {
		return nil, err
	}
	return cutLineEnd(arg)
}

// Frame tracks the unread remainder of a value that is read incrementally. No stack is needed for nesting: the value
// ends when the total number of outstanding elements reaches zero. The zero Frame is complete.
type Frame struct {
	values int64 // values whose first line is unread
	text   int64 // bytes of the current string, with the end of its line
}

// NewFrame returns the Frame of a value of which nothing has been read.
func NewFrame() Frame { return Frame{values: 1} }

// Done reports whether the whole value has been read.
func (f *Frame) Done() bool { return f.values == 0 && f.text == 0 }

// ReadPart returns the rest of a value, or about PartBytes of it, still encoded. The value may have any size. A line
// with a mark that RESP does not have counts as a value.
func (r *Reader) ReadPart(f *Frame) (part []byte, err error) {
	for !f.Done() && len(part) < PartBytes {
		if f.text > 0 {
			n := min(f.text, PartBytes)
			f.text -= n
			part, err = r.appendInput(part, int(n))
		} else {
			part, err = r.appendHead(part, f)
		}
		if err != nil {
			return nil, err
		}
	}
	return part, nil
}

// appendHead appends the first line of the next value of a frame, and notes what it announces.
func (r *Reader) appendHead(dst []byte, f *Frame) ([]byte, error) {
	h, err := r.readHead()
	if err != nil {
		return nil, err
	}
	f.values--
	if h.isString() {
		f.text = h.length + int64(len(crlf))
	} else {
		f.values += h.length
	}
	if f.values > lengthMax {
		return nil, ErrTooLarge
	}
	dst = slices.Grow(dst, len(h.line)+len(crlf)+int(min(f.text, PartBytes)))
	return append(append(dst, h.line...), crlf...), nil
}
