package params

import (
	"errors"
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"

	"redoubt/fsm"
	"redoubt/internal/command"
)

var (
	errBoolValue     = errors.New("argument must be 'yes' or 'no'")
	errIntValue      = errors.New("argument couldn't be parsed into an integer")
	errDurationValue = errors.New("argument must be a duration such as 10s or 500ms")
	errMemoryValue   = errors.New("argument must be a memory value")
)

func fsyncMode(value string) (string, error) {
	if strings.EqualFold(value, "no") {
		return "", errors.New("the log is always synced: use everysec or always")
	}
	return OneOf("everysec", "always")(value)
}

// Bool is a Parameter.Check that accepts yes and no.
func Bool(value string) (string, error) {
	if v := strings.ToLower(value); v == "yes" || v == "no" {
		return v, nil
	}
	return "", errBoolValue
}

// Duration is a Parameter.Check that accepts whole milliseconds in the syntax of time.ParseDuration.
func Duration(value string) (string, error) {
	d, err := time.ParseDuration(value)
	if err != nil || d < 0 || d%time.Millisecond != 0 {
		return "", errDurationValue
	}
	return d.String(), nil
}

// MustDuration parses a value that Duration has returned.
func MustDuration(checked string) time.Duration {
	d, err := time.ParseDuration(checked)
	if err != nil {
		panic("server: a checked parameter is not a duration: " + checked)
	}
	return d
}

// Int returns a Parameter.Check that accepts integers from low to high.
func Int(low, high int64) func(string) (string, error) {
	return func(value string) (string, error) {
		n, ok := fsm.ParseInt([]byte(value))
		if !ok {
			return "", errIntValue
		}
		return inRange(n, low, high)
	}
}

// Bytes returns a Parameter.Check that accepts sizes with the units of Redis: k is 1000, kb is 1024, and so on. A
// unit without digits is 0.
func Bytes(low, high int64) func(string) (string, error) {
	return func(value string) (string, error) {
		digits := strings.TrimRight(strings.ToLower(value), "kmgb")
		unit := map[string]int64{
			"": 1, "b": 1, "k": 1e3, "kb": 1 << 10, "m": 1e6, "mb": 1 << 20,
			"g": 1e9, "gb": 1 << 30,
		}[strings.ToLower(value[len(digits):])]
		n, err := strconv.ParseUint("0"+digits, 10, 63)
		if err != nil || unit == 0 || int64(n) > math.MaxInt64/unit {
			return "", errMemoryValue
		}
		return inRange(int64(n)*unit, low, high)
	}
}

func inRange(n, low, high int64) (string, error) {
	if n < low || n > high {
		return "", fmt.Errorf("argument must be between %d and %d inclusive", low, high)
	}
	return strconv.FormatInt(n, 10), nil
}

// MustInt parses a value that a check from Int or Bytes has returned.
func MustInt(checked string) int64 {
	n, err := strconv.ParseInt(checked, 10, 64)
	if err != nil {
		panic("server: a checked parameter is not an integer: " + checked)
	}
	return n
}

// eventClasses checks Redis's letters for classes of events.
func eventClasses(value string) (string, error) {
	events, ok := command.ParseEvents(value)
	if !ok {
		return "", RedisError("Invalid event class character. Use 'Ag$lshzxeKEtmdn'.")
	}
	return command.FormatEvents(events), nil
}

// OneOf returns a Parameter.Check that accepts the given names, ignoring case.
func OneOf(names ...string) func(string) (string, error) {
	return func(value string) (string, error) {
		for _, name := range names {
			if strings.EqualFold(name, value) {
				return name, nil
			}
		}
		return "", errors.New("argument(s) must be one of the following: " +
			strings.Join(names, ", "))
	}
}

// AnyText is a Parameter.Check that accepts every value.
func AnyText(value string) (string, error) { return value, nil }

// YesNo formats a boolean as Redis does.
func YesNo(b bool) string {
	if b {
		return "yes"
	}
	return "no"
}

// RedisError reproduces a Redis error message, including its capitalisation and punctuation.
type RedisError string

func (e RedisError) Error() string { return string(e) }
