package settings

import (
	"errors"
	"fmt"
	"math/big"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"redoubt/internal/operator/moment"
	"redoubt/internal/settings/dynamic"
)

// Kind is what parsers and completion need to know about the type of a value.
type Kind int

// The kinds of values.
const (
	Scalar Kind = iota // a number, a size, a duration, or one of some words
	Switch             // yes or no; as a flag, it needs no value
	Text
	Path // of a file or a directory
	List // of texts between commas; a repeated flag adds to it
)

// Value binds a setting to a field. This file provides a constructor for each type.
type Value struct {
	Kind    Kind
	Choices []string // the valid words, or nil

	// set stores a value in the field and returns it in CONFIG's format. Errors never include the value, which may be a
	// misplaced password.
	set func(text string) (string, error)
}

func text(field *string) Value {
	return Value{Kind: Text, set: func(text string) (string, error) {
		*field = text
		return text, nil
	}}
}

// leftover matches a path element that a shell, a template or an editor should have changed.
var leftover = regexp.MustCompile(`^[~"'\s]|["'\s]$|[[:cntrl:]]|\s#|\$[A-Za-z_{(]|\{\{`)

// path refuses leftovers, because a node would create such a directory and start empty in it. Elements that exist are
// accepted, so that a node finds the files that it has made.
func path(field *string) Value {
	return Value{Kind: Path, set: func(name string) (string, error) {
		for p := name; p != filepath.Dir(p) && !exists(p); p = filepath.Dir(p) {
			if leftover.MatchString(filepath.Base(p)) {
				return "", errors.New("expected a path without quotes, ~, variables, comments or stray white space")
			}
		}
		return text(field).set(name)
	}}
}

// asText is for a location that need not exist as a file, so that the settings file reads it like any text.
func (v Value) asText() Value {
	v.Kind = Text
	return v
}

// required refuses the empty text, which an unset shell variable leaves behind.
func (v Value) required() Value {
	set := v.set
	v.set = func(text string) (string, error) {
		if text == "" {
			return "", errors.New("expected a value")
		}
		return set(text)
	}
	return v
}

// valueOf returns a Value that only validates and normalises. The result reaches the server through
// server.Config.Parameters rather than through a field.
func valueOf(d *dynamic.Setting) Value {
	switch d.Kind {
	case dynamic.Enum:
		return oneOf(new(string), d.Choices...)
	case dynamic.Switch:
		return yesNo(new(bool))
	case dynamic.Integer:
		return number(new(int64), within(d.Type))
	case dynamic.Size:
		return size(new(int64), within(d.Type))
	case dynamic.Duration:
		return duration(new(time.Duration), notNegative)
	}
	return text(new(string))
}

// listItem matches an item of a list and its comma. A backslash escapes a comma.
var listItem = regexp.MustCompile(`((?:\\.|[^,])+),?|,`)

func list(field *[]string) Value {
	return Value{Kind: List, set: func(text string) (string, error) {
		for _, item := range listItem.FindAllStringSubmatch(text, -1) {
			*field = append(*field, strings.ReplaceAll(item[1], `\,`, ","))
		}
		return strings.Join(*field, ","), nil
	}}
}

// switchWords maps the accepted spellings of a switch to yes or no.
var switchWords = map[string]string{
	"yes": "yes", "on": "yes", "true": "yes", "1": "yes",
	"no": "no", "off": "no", "false": "no", "0": "no",
}

// ParseSwitch reads the value of a switch.
func ParseSwitch(text string) (on bool, err error) {
	_, err = yesNo(&on).set(text)
	return on, err
}

func yesNo(field *bool) Value { return trueIf("yes", field) }

// negated is yesNo for a field that has the opposite meaning.
func negated(field *bool) Value { return trueIf("no", field) }

func trueIf(answer string, field *bool) Value {
	return Value{Kind: Switch, set: func(text string) (string, error) {
		word, ok := switchWords[strings.ToLower(text)]
		if !ok {
			return "", errors.New("expected yes or no")
		}
		*field = word == answer
		return word, nil
	}}
}

func oneOf[T ~string](field *T, choices ...string) Value {
	return Value{Choices: choices, set: func(text string) (string, error) {
		word := switchWords[strings.ToLower(text)]
		for _, choice := range choices {
			if strings.EqualFold(choice, text) {
				word = choice
			}
		}
		if !slices.Contains(choices, word) {
			return "", errors.New("expected one of " + strings.Join(choices, ", "))
		}
		*field = T(word)
		return word, nil
	}}
}

// lenient also accepts the empty text, which leaves the field alone. An invalid text counts as out of range, so it
// stops a node but not the tools in its environment.
func (v Value) lenient() Value {
	set := v.set
	v.set = func(text string) (string, error) {
		if text == "" {
			return "", nil
		}
		spelled, err := set(text)
		if err != nil {
			return "", rangeError{err}
		}
		return spelled, nil
	}
	return v
}

// port leaves the field nil unless a value is given, because 0 has a meaning of its own.
func port(field **uint16) Value {
	return Value{set: func(text string) (string, error) {
		*field = new(uint16)
		return number(*field).set(text)
	}}
}

type integer interface {
	~int | ~int64 | ~uint16 | ~uint32 | ~uint64
}

func number[T integer](field *T, rules ...rule) Value {
	return numeric(field, rules, "a whole number", func(text string) (T, bool) {
		if n, err := strconv.ParseUint(text, 10, 64); err == nil { // an id may need all 64 bits
			return T(n), uint64(T(n)) == n && T(n) >= 0
		}
		n, err := strconv.ParseInt(text, 10, 64)
		fits := int64(T(n)) == n && (T(n) < 0) == (n < 0)
		return T(n), err == nil && fits
	})
}

func duration(field *time.Duration, rules ...rule) Value {
	return numeric(field, rules, "a time such as 500ms, 10s or 2m", func(text string) (time.Duration, bool) {
		d, err := time.ParseDuration(text)
		return d, err == nil
	})
}

// retention is a duration that may also be given in days or weeks.
func retention(field *time.Duration, rules ...rule) Value {
	return numeric(field, rules, "a duration such as 90m, 36h, 7d or 2w", func(text string) (time.Duration, bool) {
		var r moment.Retention
		err := r.UnmarshalText([]byte(text))
		return time.Duration(r), err == nil
	})
}

// sizeUnits extend those of Redis.
var sizeUnits = map[string]int64{
	"": 1, "k": 1e3, "m": 1e6, "g": 1e9, "t": 1e12,
	"b": 1, "kb": 1 << 10, "mb": 1 << 20, "gb": 1 << 30, "tb": 1 << 40,
	"ki": 1 << 10, "mi": 1 << 20, "gi": 1 << 30, "ti": 1 << 40,
	"kib": 1 << 10, "mib": 1 << 20, "gib": 1 << 30, "tib": 1 << 40,
}

var sizeSyntax = regexp.MustCompile(`^([-+]?\d+(\.\d+)?)([a-z]*)$`)

func size(field *int64, rules ...rule) Value {
	return numeric(field, rules, "a size such as 67108864, 64mb or 1.5gb", parseSize)
}

// parseSize rounds down to whole bytes. It refuses a fraction without a unit, which was probably forgotten.
func parseSize(text string) (int64, bool) {
	match := sizeSyntax.FindStringSubmatch(strings.ToLower(text))
	if match == nil {
		return 0, false
	}
	n, ok := new(big.Rat).SetString(match[1])
	unit := sizeUnits[match[3]]
	if !ok || n.Sign() < 0 || unit == 0 || unit == 1 && match[2] != "" {
		return 0, false
	}
	n.Mul(n, big.NewRat(unit, 1))
	bytes := new(big.Int).Quo(n.Num(), n.Denom())
	return bytes.Int64(), bytes.IsInt64()
}

func numeric[T integer](field *T, rules []rule, expected string, parse func(string) (T, bool)) Value {
	return Value{set: func(text string) (string, error) {
		given, ok := parse(text)
		if !ok {
			return "", errors.New("expected " + expected)
		}
		n := int64(given)
		for _, apply := range rules {
			if err := apply(&n); err != nil {
				return "", rangeError{err}
			}
		}
		*field = T(n)
		return fmt.Sprint(given), nil
	}}
}

// rule validates or translates a number before it is stored. The library treats 0 as "use the default", so a setting
// with a non-zero default needs a rule that rejects or translates 0.
type rule func(n *int64) error

// rangeError reports a well-formed value that is out of range. See Node.outOfRange.
type rangeError struct{ error }

func within(t dynamic.Type) rule {
	return func(n *int64) error {
		if *n < t.Min || *n > t.Max {
			return fmt.Errorf("argument must be between %d and %d inclusive", t.Min, t.Max)
		}
		return nil
	}
}

func positive(n *int64) error {
	if *n <= 0 {
		return errors.New("it must be more than 0")
	}
	return nil
}

func notNegative(n *int64) error {
	if *n < 0 {
		return errors.New("it must not be negative")
	}
	return nil
}

// zeroIsNone stores 0 as -1, which means "none" in redoubt.Config.
func zeroIsNone(n *int64) error {
	if *n == 0 {
		*n = -1
	}
	return nil
}
