// Package args parses the arguments of FT.* commands, which take long lists of options in any order.
package args

import (
	"fmt"
	"math"
	"strconv"
	"strings"

	"redoubt/internal/search/text"
)

// An Error is an error reply worded as in Redis's search module, whose errors have no code prefix.
type Error string

func (e Error) Error() string { return string(e) }

// An ExistsError is the Error for an index, a field or an alias that exists already.
type ExistsError struct{ error }

// Existsf is Errorf for an ExistsError.
func Existsf(format string, values ...any) error {
	return ExistsError{error: Errorf(format, values...)}
}

// quotedMax limits how much of a client's text an error repeats.
const quotedMax = 128

// Errorf returns an Error. It shortens long strings among the values.
func Errorf(format string, values ...any) error {
	for i, v := range values {
		if s, ok := v.(string); ok {
			values[i] = s[:min(len(s), quotedMax)]
		}
	}
	return Error(fmt.Sprintf(format, values...))
}

// Unsupported returns the error for a feature of Redis that does not exist here.
func Unsupported(feature string) error { return Errorf("ERR %s is not supported", feature) }

// ParseFloat parses a decimal number or an infinity.
func ParseFloat(s string) (float64, bool) {
	n, err := strconv.ParseFloat(s, 64)
	return n, err == nil && !math.IsNaN(n) && !strings.ContainsAny(s, "_xX")
}

// Strings returns copies of the arguments of a call.
func Strings(arguments [][]byte) []string {
	all := make([]string, len(arguments))
	for i, a := range arguments {
		all[i] = string(a)
	}
	return all
}

// A Reader takes arguments from the front of a list. It records the first error, and is empty from then on.
type Reader struct {
	rest   []string
	option string // the result of the last Option, for errors
	err    error
}

// NewReader returns a Reader of arguments.
func NewReader(arguments []string) *Reader { return &Reader{rest: arguments} }

// Of names the option that the arguments belong to, for errors. It returns the Reader.
func (r *Reader) Of(option string) *Reader {
	r.option = option
	return r
}

// Err returns the first error.
func (r *Reader) Err() error { return r.err }

// Fail records an error, unless there is one already. It ignores nil.
func (r *Reader) Fail(err error) {
	if r.err == nil && err != nil {
		r.rest = nil
		r.err = err
	}
}

// Bad records that the arguments of the last option are wrong.
func (r *Reader) Bad(why string) { r.Fail(Errorf("Bad arguments for %s: %s", r.option, why)) }

// Len returns the number of arguments that are left.
func (r *Reader) Len() int { return len(r.rest) }

// Peek returns the next argument in upper case without taking it, or "".
func (r *Reader) Peek() string { return r.PeekAt(0) }

// PeekAt is Peek for the argument that follows i others.
func (r *Reader) PeekAt(i int) string {
	if len(r.rest) <= i {
		return ""
	}
	return text.UpperASCII(r.rest[i][:min(len(r.rest[i]), quotedMax)])
}

// Option takes the name of an option, and returns it in upper case.
func (r *Reader) Option() string {
	r.option = r.Peek()
	r.Next()
	return r.option
}

// Take takes the next argument if it is this option, ignoring case.
func (r *Reader) Take(option string) bool { return r.Peek() == option && r.Option() != "" }

// Next takes an argument.
func (r *Reader) Next() (s string) {
	if len(r.rest) == 0 {
		r.Bad("Expected an argument, but none provided")
		return ""
	}
	s, r.rest = r.rest[0], r.rest[1:]
	return s
}

// Int takes an integer from low to high.
func (r *Reader) Int(low, high int64) int64 {
	n, err := strconv.ParseInt(r.Next(), 10, 64)
	switch {
	case err != nil:
		r.Bad("Could not convert argument to expected type")
	case n < low || n > high:
		r.Bad("Value is outside acceptable bounds")
	default:
		return n
	}
	return low
}

// Float takes a number.
func (r *Reader) Float() float64 {
	n, ok := ParseFloat(r.Next())
	if !ok {
		r.Bad("Could not convert argument to expected type")
	}
	return n
}

// List takes a count and that many arguments.
func (r *Reader) List() (list []string) {
	n := r.Int(0, math.MaxInt32)
	if n > int64(len(r.rest)) {
		r.Bad("Expected an argument, but none provided")
		return nil
	}
	list, r.rest = r.rest[:n:n], r.rest[n:]
	return list
}

// Sublist takes a count and that many arguments, and calls read until it has taken all of them.
func (r *Reader) Sublist(read func(list *Reader)) {
	list := NewReader(r.List()).Of(r.option)
	for list.Len() > 0 {
		read(list)
	}
	r.Fail(list.err)
}
