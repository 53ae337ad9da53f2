package replication

import (
	"slices"

	"redoubt/internal/redis/resp"
)

// Style selects how a command's effects are sent to replicas.
type Style uint8

const (
	// ByRows has the state machine send each value that is stored. It is correct for any command.
	ByRows Style = iota
	// ByCall has the caller send commands that make the same changes.
	ByCall
	// ByElements has the data type or the command send the elements that change. The state machine sends the whole
	// value of any other key that is stored.
	ByElements
)

// Segment is the part of the replication stream produced by a run of log entries.
type Segment struct {
	End   Position
	Bytes []byte // may be empty
	Index uint64 // the last entry's index
}

// Encoder produces the stream, one call or transaction after the other.
type Encoder struct {
	id       ID
	out      []byte // since the last Take
	start    int    // the current transaction's offset in out
	commands int    // commands in the current transaction, excluding SELECT
	selected uint8  // the database at the end of out
	db       uint8  // the next command's database
	// A rollback does not refund spent, so limit bounds time as well as memory.
	spent, limit int64
	// In the style ByElements, these are the keys whose elements a command has reported, and those that it has stored.
	reported, stored []Key
}

// Begin starts a transaction whose effects may take up to limit bytes.
func (e *Encoder) Begin(s *State, limit int64) {
	e.follow(s)
	e.start = len(e.out)
	e.commands = 0
	e.selected = min(s.DB, selectOnce)
	e.spent = 0
	e.limit = limit
}

// follow drops the bytes of a stream that has ended.
func (e *Encoder) follow(s *State) {
	if e.id != s.ID {
		*e = Encoder{id: s.ID, selected: s.DB}
	}
}

// In sets the database of the following commands, and returns e.
func (e *Encoder) In(db int) *Encoder {
	e.db = uint8(db)
	return e
}

// Add appends a command. It does nothing if e is nil.
func (e *Encoder) Add(name string, args ...[]byte) {
	if e != nil {
		e.AddMeasured(0, name, args...)
	}
}

// AddMeasured is like Add, but for a command of which counted bytes have already been passed to Spend.
func (e *Encoder) AddMeasured(counted int64, name string, args ...[]byte) {
	const framing = 8 // approximate RESP overhead per argument
	size := len(name) + framing
	for _, arg := range args {
		size += len(arg) + framing
	}
	if !e.Spend(max(0, int64(size)-counted)) {
		return
	}
	if e.selected != e.db {
		e.selected = e.db
		e.out = resp.AppendCommand(e.out, "SELECT", resp.Decimal(int64(e.db)))
	}
	e.commands++
	e.out = resp.AppendCommand(slices.Grow(e.out, size), name, args...)
}

// Spend counts bytes towards the limit, and reports whether the transaction is still within it.
func (e *Encoder) Spend(bytes int64) bool {
	e.spent += bytes
	return e.spent <= e.limit
}

// Spent returns how much of its limit the transaction has used.
func (e *Encoder) Spent() int64 { return min(e.spent, e.limit) }

// Mark is a savepoint within a transaction.
type Mark struct {
	bytes, commands int
	selected        uint8
}

// Mark returns the current savepoint.
func (e *Encoder) Mark() Mark { return Mark{len(e.out), e.commands, e.selected} }

// Rollback drops the commands after a savepoint.
func (e *Encoder) Rollback(to Mark) {
	e.out = e.out[:to.bytes]
	e.commands = to.commands
	e.selected = to.selected
}

var multi = resp.AppendCommand(nil, "MULTI")

// Commit ends the transaction and advances the position. If the transaction exceeded its limit, Commit uses random to
// start a new generation.
func (e *Encoder) Commit(s *State, random uint64) {
	if e.spent > e.limit {
		s.Break(random)
	}
	e.follow(s)
	if e.commands > 1 {
		e.out = resp.AppendCommand(slices.Insert(e.out, e.start, multi...), "EXEC")
	}
	s.Offset += int64(len(e.out) - e.start)
	if s.DB != selectAlways {
		s.DB = e.selected
	}
}

// Len returns the number of bytes that Take would return.
func (e *Encoder) Len() int64 { return int64(len(e.out)) }

// Take returns the committed bytes, which are valid until the next Begin.
func (e *Encoder) Take(s *State, index uint64) Segment {
	const reusedMax = 4 << 20
	e.follow(s)
	taken := Segment{End: s.Position, Bytes: e.out, Index: index}
	e.out = e.out[:0]
	if cap(e.out) > reusedMax {
		e.out = nil
	}
	return taken
}
