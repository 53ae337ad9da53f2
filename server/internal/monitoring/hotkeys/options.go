package hotkeys

import (
	"errors"
	"fmt"
	"math"
	"strings"

	"redoubt/fsm"
	"redoubt/internal/redis/slots"
	"redoubt/server/internal/syntax"
)

const countDefault, countMax = 10, 64

// Options describe a collection.
type Options struct {
	Began        int64 // in Unix nanoseconds; identifies the collection on all nodes
	ByCPU, ByNet bool
	Count        int64      // of the keys that are shown
	Seconds      int64      // after which it stops, or 0
	Sample       int64      // one of this many calls counts
	Slots        *slots.Set // nil for all
}

var errSyntax = errors.New("syntax error")

// Parse reads the arguments of HOTKEYS START. selectable is nil unless the client speaks Cluster. The errors are
// Redis's.
func (o *Options) Parse(args [][]byte, selectable *slots.Set) error {
	o.Count, o.Sample = countDefault, 1
	args, err := o.parseMetrics(args)
	for err == nil && len(args) > 0 {
		if len(args) == 1 {
			return errSyntax
		}
		rest := args[2:]
		switch strings.ToUpper(string(args[0])) {
		case "COUNT":
			o.Count, err = parseNumber(args[1], 1, countMax, "COUNT must be between 1 and 64")
		case "DURATION":
			o.Seconds, err = parseNumber(args[1], 1, 1e6, "DURATION must be between 1 and 1000000")
		case "SAMPLE":
			o.Sample, err = parseNumber(args[1], 1, math.MaxInt32, "SAMPLE ratio must be positive")
		case "SLOTS":
			rest, err = o.parseSlots(args[1], rest, selectable)
		default:
			err = errSyntax
		}
		args = rest
	}
	return err
}

func (o *Options) parseMetrics(args [][]byte) (rest [][]byte, err error) {
	if len(args) < 2 || !syntax.Is(args[0], "METRICS") {
		return nil, errors.New("METRICS parameter is required")
	}
	n, err := parseNumber(args[1], 1, 2, "METRICS count must be > 0 and <= 2")
	if err != nil {
		return nil, err
	}
	if int64(len(args)) < 2+n {
		return nil, errors.New("METRICS count does not match number of metric types provided")
	}
	first, last := strings.ToUpper(string(args[2])), strings.ToUpper(string(args[1+n]))
	o.ByCPU = first == "CPU" || last == "CPU"
	o.ByNet = first == "NET" || last == "NET"
	switch {
	case !o.ByCPU && !o.ByNet:
		err = errors.New("METRICS no valid metrics passed. Supported: CPU|NET")
	case n == 2 && first == last:
		err = errors.New("METRICS " + first + " defined more than once!")
	}
	return args[2+n:], err
}

func (o *Options) parseSlots(count []byte, args [][]byte, selectable *slots.Set) (rest [][]byte, err error) {
	n, err := parseNumber(count, 1, slots.Count, "SLOTS count must be between 1 and 16384")
	switch {
	case selectable == nil:
		return nil, errors.New("SLOTS parameter cannot be used in non-cluster mode")
	case o.Slots != nil:
		return nil, errors.New("SLOTS parameter already specified")
	case err != nil:
		return nil, err
	case int64(len(args)) < n:
		return nil, errors.New("not enough slot numbers provided")
	}
	o.Slots = &slots.Set{}
	for _, arg := range args[:n] {
		slot, err := parseNumber(arg, 0, slots.Count-1, "Invalid or out of range slot")
		if err != nil {
			return nil, err
		}
		if !selectable.Has(uint16(slot)) {
			return nil, fmt.Errorf("slot %d not handled by this node", slot)
		}
		o.Slots.Add(uint16(slot))
	}
	if int64(o.Slots.Len()) < n {
		return nil, errors.New("duplicate slot number")
	}
	return args[n:], nil
}

func parseNumber(arg []byte, lowest, highest int64, refusal string) (int64, error) {
	n, ok := fsm.ParseInt(arg)
	if !ok || n < lowest || n > highest {
		return 0, errors.New(refusal)
	}
	return n, nil
}
