package aggregate

import (
	"math"
	"strings"

	"redoubt/internal/numeric/detmath"
	"redoubt/internal/numeric/geo"
	"redoubt/internal/search/args"
	"redoubt/internal/search/text"
)

// functionCost is the cost of calling the slowest functions, excluding the cost of their strings.
const functionCost = 20

// A function is a built-in function. least and most bound its argument count.
type function struct {
	least, most int
	call        func(e *Env, a []Value) Value
}

var functions = map[string]function{
	"abs": numeric(math.Abs), "ceil": numeric(math.Ceil), "floor": numeric(math.Floor), "sqrt": numeric(math.Sqrt),
	"exp": numeric(detmath.Exp), "log": numeric(detmath.Log), "log2": numeric(log2),

	"lower": textual(text.Lower), "upper": textual(text.UpperASCII),
	"strlen": {1, 1, func(e *Env, a []Value) Value { return NewNumber(float64(len(e.text(a[0])))) }},
	"startswith": {
		2, 2, func(e *Env, a []Value) Value { return newBool(strings.HasPrefix(e.text(a[0]), e.text(a[1]))) },
	},
	"contains":  {2, 2, contains},
	"substr":    {3, 3, substring},
	"format":    {1, math.MaxInt, format},
	"split":     {1, 3, split},
	"to_str":    {1, 1, func(_ *Env, a []Value) Value { return NewString(a[0].String()) }},
	"to_number": {1, 1, func(e *Env, a []Value) Value { return NewNumber(e.number(a[0])) }},
	"exists":    {1, 1, func(_ *Env, a []Value) Value { return newBool(!a[0].IsNull()) }},

	"geodistance": {2, 4, geoDistance},

	"timefmt": {1, 2, formatTime},
	"minute":  calendar(startOf(60)), "hour": calendar(startOf(60 * 60)), "day": calendar(startOf(24 * 60 * 60)),
	"month":     calendar(startOfMonth),
	"dayofweek": calendar(dayOfWeek), "dayofmonth": calendar(dayOfMonth), "dayofyear": calendar(dayOfYear),
	"monthofyear": calendar(monthOfYear), "year": calendar(year),
}

// callOf returns the expression that calls a function.
func callOf(name string, arguments []Expression) (Expression, error) {
	f, known := functions[name]
	switch {
	case name == "case" && len(arguments) == 3: // it evaluates only one branch
		return func(e *Env, row Row) Value {
			if arguments[0](e, row).isTrue() {
				return arguments[1](e, row)
			}
			return arguments[2](e, row)
		}, nil
	case name == "parsetime" || name == "matched_terms":
		return nil, args.Unsupported("the function " + name)
	case !known:
		return nil, args.Errorf("Unknown function name '%s'", name)
	case len(arguments) < f.least || len(arguments) > f.most:
		return nil, args.Errorf("Invalid number of arguments for function '%s'", name)
	}
	return func(e *Env, row Row) Value {
		values := make([]Value, len(arguments))
		for i, x := range arguments {
			values[i] = e.keep(e.read(x(e, row)))
		}
		e.Meter.AddCost(functionCost)
		defer e.Charge(valueBytes - Value{List: values}.Bytes())
		return f.call(e, values)
	}, nil
}

// text returns an argument that has to be a string.
func (e *Env) text(v Value) string {
	if v.Kind != String {
		e.Fail(args.Error("Invalid type for an argument of a function: expected a string"))
	}
	return v.Text
}

// number returns an argument that has to be a number.
func (e *Env) number(v Value) float64 {
	n, ok := v.toNumber()
	if !ok {
		e.Fail(args.Errorf("Could not convert '%s' to a number", v.Text))
	}
	return n
}

// numeric returns a function of one number. It yields NaN for other values.
func numeric(f func(float64) float64) function {
	return function{1, 1, func(_ *Env, a []Value) Value {
		n, _ := a[0].toNumber()
		return NewNumber(f(n))
	}}
}

func log2(n float64) float64 {
	if fraction, exponent := math.Frexp(n); fraction == 0.5 {
		return float64(exponent - 1)
	}
	return detmath.Log(n) / math.Ln2
}

// textual returns a function of one string. It yields null for other values.
func textual(f func(string) string) function {
	return function{1, 1, func(_ *Env, a []Value) Value {
		if a[0].Kind != String {
			return null
		}
		return NewString(f(a[0].Text))
	}}
}

// contains counts the occurrences of a substring, including overlapping ones.
func contains(e *Env, a []Value) Value {
	s, part := e.text(a[0]), e.text(a[1])
	if part == "" {
		return NewNumber(float64(len(s) + 1))
	}
	count := 0.0
	for at := strings.Index(s, part); at >= 0; at = strings.Index(s, part) {
		e.Meter.AddCost(1 + int64(len(part))/textBytesPerUnit)
		count, s = count+1, s[at+1:]
	}
	return NewNumber(count)
}

// substring takes an offset and a length in bytes. A negative offset counts from the end, and a negative length leaves
// bytes out there.
func substring(e *Env, a []Value) Value {
	s := e.text(a[0])
	offset := math.Trunc(e.number(a[1]))
	length := math.Trunc(e.number(a[2]))
	size := float64(len(s))
	if math.IsNaN(offset + length) {
		return null
	}
	if offset < 0 {
		offset += size
	}
	if offset < 0 || offset > size {
		return NewString("")
	}
	if length < 0 {
		length = max(size-offset+length, 0)
	}
	return NewString(s[int(offset):int(min(offset+length, size))])
}

// expand replaces each % and the byte after it by what verb returns.
func (e *Env) expand(pattern string, verb func(c byte) (s string, ok bool)) Value {
	var out strings.Builder
	for {
		before, rest, found := strings.Cut(pattern, "%")
		out.WriteString(before)
		if !found {
			return NewString(out.String())
		}
		s, ok := "%", strings.HasPrefix(rest, "%")
		if !ok && rest != "" {
			s, ok = verb(rest[0])
		}
		tooLong := out.Len()+len(s) > textBytesMax
		if tooLong && e.NamesLimits {
			e.Fail(args.Errorf("ERR the result of a function may have up to %d bytes", textBytesMax))
			return null
		}
		if !ok || tooLong {
			e.Fail(args.Errorf("Bad format, too few arguments or too long a result near '%%%s'", rest))
			return null
		}
		e.Meter.AddCost(2 + int64(len(s))/textBytesPerUnit)
		out.WriteString(s)
		pattern = rest[1:]
	}
}

func format(e *Env, a []Value) Value {
	return e.expand(e.text(a[0]), func(verb byte) (string, bool) {
		a = a[1:]
		if verb != 's' || len(a) == 0 {
			return "", false
		}
		if a[0].IsNull() {
			return "(null)", true
		}
		return a[0].String(), true
	})
}

// split takes a string, the bytes that separate its parts, and the bytes to strip from them.
func split(e *Env, a []Value) Value {
	const partsMax = 1024 // as in Redis
	options := []string{"", ",", " "}
	for i := range a {
		options[i] = e.text(a[i])
	}
	e.Meter.AddCost(int64(len(options[0])) * int64(len(options[1])+len(options[2])) / textBytesPerUnit)
	parts := Value{Kind: List}
	for part := range strings.FieldsFuncSeq(options[0], func(r rune) bool {
		return strings.ContainsRune(options[1], r)
	}) {
		part = strings.Trim(part, options[2])
		if part != "" && len(parts.List) < partsMax {
			parts.List = append(parts.List, NewString(strings.Clone(part)))
		}
	}
	return parts
}

// geoDistance takes two positions, each of which is a string or two numbers. It returns metres.
func geoDistance(_ *Env, a []Value) Value {
	var degrees []float64
	for _, v := range a {
		if longitude, latitude, ok := geo.Parse(v.Text); ok {
			degrees = append(degrees, longitude, latitude)
		} else if n, ok := v.toNumber(); ok {
			degrees = append(degrees, n)
		}
	}
	if len(degrees) != 4 {
		return NewNumber(math.NaN())
	}
	return NewNumber(math.Round(geo.Distance(degrees[0], degrees[1], degrees[2], degrees[3])*100) / 100)
}
