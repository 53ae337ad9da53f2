package server

import (
	"bytes"

	"github.com/tidwall/redcon"

	"redoubt/server/internal/socket/connection"
)

// commandMemory has the bytes and the argument lists of a pipeline's commands, except for those that redcon has copied.
//
// By default, any code may keep the arguments of a call, and the memory is left to the garbage collector. It is reused
// only if each command of the pipeline was counted as returned, which means that nothing refers to it any more.
type commandMemory struct {
	input    []byte   // from an event loop
	long     [][]byte // from connection.Input.TakeLong
	words    [][]byte
	returned int
}

// beforeReuse lets tests overwrite the bytes of commands.
var beforeReuse = func([]byte) {}

func (m *commandMemory) inUse() bool { return len(m.input)+len(m.long) > 0 }

// keep returns arguments that outlive the pipeline without pinning its other commands.
func (m *commandMemory) keep(c redcon.Command) [][]byte {
	if !m.inUse() || len(c.Raw) > connection.RunMax {
		return c.Args
	}
	m.returned++
	return parseLong(bytes.Clone(c.Raw)).Args
}

// release ends a pipeline with this many commands.
func (m *commandMemory) release(commands int) {
	if m.inUse() && (commands == 0 || m.returned != commands) {
		*m = commandMemory{}
		return
	}
	beforeReuse(m.input)
	for _, b := range m.long {
		beforeReuse(b)
		connection.Recycle(b)
	}
	clear(m.long)
	clear(m.words)
	m.input = m.input[:0]
	m.long = m.long[:0]
	m.words = m.words[:0]
	m.returned = 0
	if cap(m.words) > keptWords {
		m.words = nil
	}
}
