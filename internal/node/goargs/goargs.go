// Package goargs encodes the Go values that an embedding application passes as command arguments.
package goargs

import (
	"encoding"
	"fmt"
	"reflect"
	"slices"
	"strconv"
	"time"

	"redoubt/internal/command"
)

// encodeValue encodes one argument. The result never aliases v.
func encodeValue(v any) ([]byte, error) {
	switch v := v.(type) {
	case nil:
		return []byte{}, nil
	case string:
		return []byte(v), nil
	case []byte:
		return append([]byte{}, v...), nil
	case int:
		return strconv.AppendInt(nil, int64(v), 10), nil
	}
	r := reflect.ValueOf(v)
	if r.Kind() == reflect.Pointer && r.IsNil() { // most marshalers would panic
		return nil, fmt.Errorf("a nil %T can't be an argument of a command", v)
	}
	switch v := v.(type) {
	case encoding.TextMarshaler:
		b, err := v.MarshalText()
		return slices.Clone(b), err
	case encoding.BinaryMarshaler:
		b, err := v.MarshalBinary()
		return slices.Clone(b), err
	}
	switch r.Kind() {
	case reflect.String:
		return []byte(r.String()), nil
	case reflect.Slice:
		if r.Type().Elem().Kind() == reflect.Uint8 {
			return append([]byte{}, r.Bytes()...), nil
		}
	case reflect.Bool:
		if r.Bool() {
			return []byte("1"), nil
		}
		return []byte("0"), nil
	case reflect.Int, reflect.Int8, reflect.Int16, reflect.Int32, reflect.Int64:
		return strconv.AppendInt(nil, r.Int(), 10), nil
	case reflect.Uint, reflect.Uint8, reflect.Uint16, reflect.Uint32, reflect.Uint64:
		return strconv.AppendUint(nil, r.Uint(), 10), nil
	case reflect.Float32:
		return strconv.AppendFloat(nil, r.Float(), 'f', -1, 32), nil
	case reflect.Float64:
		return strconv.AppendFloat(nil, r.Float(), 'f', -1, 64), nil
	}
	return nil, fmt.Errorf("a value of type %T can't be an argument of a command", v)
}

// Encode encodes each value as a command argument. redoubt.Node.Do documents the supported types.
func Encode(values []any) ([][]byte, error) {
	args := make([][]byte, len(values))
	for i, v := range values {
		var err error
		if args[i], err = encodeValue(v); err != nil {
			return nil, fmt.Errorf("argument %d: %w", i, err)
		}
	}
	return args, nil
}

// EncodeTimes converts time.Duration and time.Time arguments, in place, to the units that the command expects. It is a
// second pass because unitsOf needs the encoded arguments to parse the command. args[i] must be the result of Encode
// for values[i].
func EncodeTimes(args [][]byte, values []any, unitsOf func(args [][]byte) []command.TimeUnit) error {
	if !slices.ContainsFunc(values, isTime) {
		return nil
	}
	for i, unit := range unitsOf(args) {
		d, isDuration := values[i].(time.Duration)
		t, isTimestamp := values[i].(time.Time)
		switch {
		case !isDuration && !isTimestamp, unit == command.AnyData:
		case isTimestamp && unit == command.NoTime: // its text is not numeric, so the command cannot misread it
		case isDuration && unit == command.FractionalSeconds:
			args[i] = strconv.AppendFloat(nil, d.Seconds(), 'f', -1, 64)
		case isDuration && unit == command.Seconds:
			args[i] = roundUp(0, d, time.Second)
		case isDuration && unit == command.Milliseconds:
			args[i] = roundUp(0, d, time.Millisecond)
		case !t.IsZero() && unit == command.UnixSeconds:
			args[i] = roundUp(t.Unix(), time.Duration(t.Nanosecond()), time.Second)
		case !t.IsZero() && unit == command.UnixMilliseconds:
			args[i] = roundUp(t.Unix()*1000, time.Duration(t.Nanosecond()), time.Millisecond)
		default:
			return fmt.Errorf("argument %d: %s does not take this %T here", i, args[0], values[i])
		}
	}
	return nil
}

func isTime(v any) bool {
	switch v.(type) {
	case time.Duration, time.Time:
		return true
	}
	return false
}

// roundUp adds d to a number of units. It rounds up, so that nothing expires early, and a short timeout does not
// become 0.
func roundUp(units int64, d, unit time.Duration) []byte {
	units += int64(d / unit)
	if d%unit > 0 {
		units++
	}
	return strconv.AppendInt(nil, units, 10)
}
