package lane

import (
	"sync/atomic"

	"github.com/cespare/xxhash/v2"

	"redoubt/fsm"
	"redoubt/internal/command"
)

// scriptTail is how many bytes at the end of a script identify it, together with its length.
const scriptTail = 512

// A shape is a hash that identifies similar calls. It has no random seed, so that simulations can be replayed.
type shape uint64

// kindOf returns the shape of all calls to a command or script.
func kindOf(c *fsm.Call) (kind shape) {
	if c.Script {
		text := c.Args[1]
		return kind.with(xxhash.Sum64(text[max(0, len(text)-scriptTail):]) + uint64(len(text)))
	}
	const lowerCase, prime = 0x20, 131
	var name uint64
	for _, b := range c.Args[0] {
		name = name*prime + uint64(b|lowerCase)
	}
	return kind.with(name)
}

// with returns a shape that is narrowed by a property.
func (s shape) with(property uint64) shape {
	const golden = 0x9e3779b97f4a7c15
	hash := (uint64(s) + property + 1) * golden
	return shape(hash ^ hash>>32)
}

func (s shape) withKey(spec *command.Spec, c *fsm.Call) shape {
	return s.with(xxhash.Sum64(spec.FirstKey(c.Args)) + uint64(c.DB))
}

const (
	tableSlots = 1 << 12
	valueMax   = 1<<24 - 1
)

// A table maps shapes to small numbers without locking. An entry replaces any other in its slot.
type table [tableSlots]atomic.Uint64

// get returns 0 for a shape without an entry.
func (t *table) get(s shape) uint64 {
	if value := t[s%tableSlots].Load() ^ uint64(s)&^valueMax; value <= valueMax {
		return value
	}
	return 0
}

// set avoids redundant stores, because all CPUs share the table.
func (t *table) set(s shape, value uint64) {
	value = min(value, valueMax)
	if t.get(s) != value {
		t[s%tableSlots].Store(uint64(s)&^valueMax | value)
	}
}
