package server

import (
	"bytes"
	"slices"
	"strconv"
	"sync"

	"github.com/tidwall/redcon"

	"redoubt/fsm"
	"redoubt/server/internal/execute"
	"redoubt/server/internal/socket/connection"
)

// These constants bound the memory that a pipeline keeps for its next use.
const (
	keptBufferBytes = 64 << 10
	keptCalls       = 1024
	keptWords       = 4 * keptCalls
)

// pipeline holds the commands that a session is executing, and the buffers for their request and replies. Pipelines are
// pooled, so idle sessions hold none.
type pipeline struct {
	commands []redcon.Command
	buffer   []byte // lent to the session's output.Writer
	memory   commandMemory
	alone    bool // the open transaction was not executed with its neighbours, and gets a request of its own

	// The remaining fields describe the current segment: the calls that are executed together.
	execute.Segment
	handling [][]byte // the call that a handler is executing
	plan     plan
	// All calls of a segment arrived before it began, so one round trip to the leader covers them all. These flags
	// record that it has been made for the users and for the whole state, respectively.
	usersCurrent, stateCurrent bool
	stillReceiving             func() bool // see nodeinfo.Deliveries; nil before its first subscription
	delivery                   delivery
}

func newPipeline() *pipeline { return &pipeline{Segment: execute.Segment{Request: &fsm.Request{}}} }

var pipelinePool = sync.Pool{New: func() any { return newPipeline() }}

// recycle returns the pipeline to the pool, with the reply buffer that it has lent.
func (p *pipeline) recycle(buffer []byte) {
	p.memory.release(len(p.commands))
	clear(p.commands)
	p.commands = p.commands[:0]
	if cap(p.commands) > keptCalls {
		p.commands = nil
	}
	p.buffer = buffer
	p.handling = nil
	p.LeftMessage = false
	p.alone = false
	if cap(buffer) > keptBufferBytes {
		p.buffer = nil
	}
	p.stateCurrent = false // a refused call sets it without a segment that would end
	pipelinePool.Put(p)
}

// collect appends commands from redcon. For long input redcon has seen only a placeholder, which is replaced.
func (p *pipeline) collect(in *connection.Input, commands ...redcon.Command) {
	for _, c := range commands {
		switch raw := in.TakeLong(c.Raw); {
		case raw == nil:
			p.commands = append(p.commands, c)
		case raw[0] != '*': // a refusal: see gateway.admit
			p.commands = append(p.commands, redcon.Command{Raw: raw, Args: [][]byte{nil, raw}})
		default:
			p.memory.long = append(p.memory.long, raw)
			if len(raw) > connection.RunMax || !p.parse(raw) { // it is a single request then
				p.commands = append(p.commands, parseLong(raw))
			}
		}
	}
}

// parseLong parses an array that the connection has validated. It allocates the list of arguments once: redcon.Parse
// allocates several times as much.
func parseLong(raw []byte) redcon.Command {
	count, _ := strconv.Atoi(string(raw[1:bytes.IndexByte(raw, '\r')]))
	_, args, _, _, _ := redcon.ReadNextCommand(raw, make([][]byte, 0, count))
	return redcon.Command{Raw: raw, Args: args}
}

// parse splits input into commands. It returns false, and leaves the input unchanged, unless the input consists of
// complete requests in the array form.
func (p *pipeline) parse(input []byte) bool {
	m := &p.memory
	if m.words == nil {
		m.words = make([][]byte, 0, min(bytes.Count(input, []byte("$")), len(input)/8+1)) // enough for most inputs
	}
	for len(input) > 0 {
		first := len(m.words)
		size := connection.ScanSimple(input, &m.words)
		if input[0] != '*' || size == 0 {
			return false
		}
		p.commands = append(p.commands, redcon.Command{Raw: input[:size], Args: slices.Clip(m.words[first:])})
		input = input[size:]
	}
	return true
}

// forgetChecks invalidates the segment's freshness checks, since later calls may have arrived after them.
func (p *pipeline) forgetChecks() {
	p.usersCurrent = false
	p.stateCurrent = false
	p.stillReceiving = nil
}

// commandMemory backs the bytes and argument slices of a pipeline's commands, except those that redcon copied.
//
// Any code may retain a call's arguments, so by default the memory is left to the garbage collector. It is reused only
// if every command was counted in returned, which asserts that nothing refers to it any more.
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
	args := parseLong(bytes.Clone(c.Raw)).Args
	return args[len(args)-len(c.Args):] // see proxied.Control.UnwrapPops
}

// release recycles the memory if all of the pipeline's commands were returned, and abandons it otherwise.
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
