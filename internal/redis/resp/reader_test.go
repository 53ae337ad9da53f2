package resp

import (
	"bytes"
	"errors"
	"io"
	"math"
	"slices"
	"strings"
	"testing"
	"testing/iotest"
)

// encodedValues are as Append writes them in RESP3.
var encodedValues = []string{
	"+OK\r\n", "-ERR no\r\n", ":-7\r\n", "_\r\n", "#t\r\n", ",1.5\r\n", "(12\r\n", "$0\r\n\r\n", "$4\r\na\r\nb\r\n",
	"=5\r\ntxt:a\r\n", "*0\r\n", ">1\r\n:1\r\n", "%1\r\n+a\r\n~2\r\n#f\r\n*1\r\n_\r\n",
	"*2\r\n$3\r\nGET\r\n$1\r\nk\r\n",
}

// badValues are rejected by a Reader with a limit of 1000 bytes.
var badValues = map[string]error{
	"\r\n":                       ErrMalformed,
	"HTTP/1.1 400\r\n":           ErrMalformed,
	":x\r\n":                     ErrMalformed,
	"$-2\r\n":                    ErrMalformed,
	"$1\r\nab\r\n":               ErrMalformed,
	"$5\r\nab":                   io.ErrUnexpectedEOF,
	"$9223372036854775807\r\n":   ErrTooLarge,
	"%9223372036854775807\r\n":   ErrTooLarge,
	strings.Repeat("+", 5000):    ErrTooLarge,
	strings.Repeat("*1\r\n", 20): ErrTooLarge,
}

func readParts(r *Reader) (whole []byte, err error) {
	for f := NewFrame(); !f.Done(); {
		part, err := r.ReadPart(&f)
		if err != nil {
			return nil, err
		}
		whole = append(whole, part...)
	}
	return whole, nil
}

func TestReaderReversesAppend(t *testing.T) {
	long := strings.Repeat("x", 3*PartBytes)
	many := BulkArray(slices.Repeat([]string{"a"}, 10_000))
	large := ArrayOf(NewSimple(long), NewBulkString(long), many).Append(nil, 3)
	for _, want := range append([]string{string(large)}, encodedValues...) {
		r := NewReader(iotest.HalfReader(strings.NewReader(want+want)), 1<<30)
		value, err := r.Read()
		if got := value.Append(nil, 3); err != nil || string(got) != want {
			t.Errorf("Read of %.40q: %.40q, %v", want, got, err)
		}
		if got, err := readParts(r); err != nil || string(got) != want || r.Offset() != int64(2*len(want)) {
			t.Errorf("ReadPart of %.40q: %.40q, %v, offset %d", want, got, err, r.Offset())
		}
	}
}

func TestReaderRefuses(t *testing.T) {
	for input, want := range badValues {
		if _, err := NewReader(strings.NewReader(input), 1000).Read(); !errors.Is(err, want) {
			t.Errorf("%.40q: %v, want %v", input, err, want)
		}
	}
	if _, err := Parse(bytes.Repeat([]byte("*1\r\n"), 2*readDepthMax)); !errors.Is(err, ErrTooLarge) {
		t.Errorf("deep nesting: %v", err)
	}
	unlimited := NewReader(strings.NewReader("$1000000000000000\r\na"), math.MaxInt64)
	if _, err := unlimited.Read(); !errors.Is(err, io.ErrUnexpectedEOF) {
		t.Errorf("a string that is only announced: %v", err)
	}
}

func allocSmall(size int64) ([]byte, error) {
	if size > 100 {
		return nil, io.ErrShortBuffer
	}
	return make([]byte, size), nil
}

func TestReadCommand(t *testing.T) {
	for input, want := range map[string]error{
		"*1\r\n$1\r\na\r\n": nil,
		"*1\r\n$1":          io.EOF,
		"*1\r\nx":           ErrMalformed,
		"*0\r\n":            ErrMalformed,
		"*1\r\n$-1\r\n":     ErrMalformed,
		"*1\r\n$500\r\n":    io.ErrShortBuffer,
	} {
		if _, err := NewReader(strings.NewReader(input), 100).ReadCommand(nil, allocSmall); !errors.Is(err, want) {
			t.Errorf("%q: %v, want %v", input, err, want)
		}
	}
}

// FuzzReader checks that all ways of reading agree on a value and on its end.
func FuzzReader(f *testing.F) {
	for _, input := range encodedValues {
		f.Add([]byte(input))
		f.Add([]byte(input[:len(input)/2] + input))
	}
	for input := range badValues {
		f.Add([]byte(input))
	}
	f.Fuzz(func(t *testing.T, input []byte) {
		open := func() *Reader { return NewReader(iotest.OneByteReader(bytes.NewReader(input)), math.MaxInt64) }
		whole, inParts := open(), open()
		value, err := whole.Read()
		parsed, parseErr := Parse(input)
		_, partsErr := readParts(inParts)
		args, commandErr := open().ReadCommand(nil, allocSmall)
		want := value.Append(nil, 3)
		if (err == nil) != (parseErr == nil) || !bytes.Equal(parsed.Append(nil, 3), want) {
			t.Errorf("Read gives %q, %v; Parse gives %v, %v", want, err, parsed, parseErr)
		}
		if err == nil && (partsErr != nil || inParts.Offset() != whole.Offset()) {
			t.Errorf("the value ends at %d, its parts at %d: %v", whole.Offset(), inParts.Offset(), partsErr)
		}
		if commandErr == nil && !bytes.Equal(ArrayFrom(args, NewBulk).Append(nil, 3), want) {
			t.Errorf("Read gives %q, ReadCommand %q", want, args)
		}
	})
}
