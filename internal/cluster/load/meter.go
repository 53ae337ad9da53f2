package load

import (
	"context"
	"time"

	"redoubt/internal/cluster/phase"
)

// Origin is the client that has sent a request. Any goroutine may call its methods.
type Origin interface {
	// Identify returns the client's address, name and user.
	Identify() (addr, name, user string)
	Attention() Attention
	Backlog() Backlog
	// NoteWait tells the client what its request is waiting for. phase.Queue marks the request as costly.
	NoteWait(p phase.Phase)
}

// NoteWait is Origin.NoteWait for an origin that may be nil.
func NoteWait(o Origin, p phase.Phase) {
	if o != nil {
		o.NoteWait(p)
	}
}

// Attention is a client's interest in the reply to its request.
type Attention uint8

// The values of Attention.
const (
	Waiting     Attention = iota
	GaveUp                // it has waited for the reply and then left, so it may send the request again
	Killed                // the server has ended its connection
	Indifferent           // it reads no reply, and relies on the request being executed
)

// AttentionOf returns the attention of a client that waits until a context ends.
func AttentionOf(ctx context.Context) Attention {
	if ctx.Err() != nil {
		return GaveUp
	}
	return Waiting
}

// Backlog describes a client whose writes queue.
type Backlog struct {
	// Held is what the client holds although it has left, and 0 before.
	Held Portion
	// Admitted is set if earlier calls of the same input have queued, so that its next write is not a new one.
	Admitted bool
}

// A Portion is a part of a node's client slots or client memory, whichever is larger, in millionths.
type Portion int64

const (
	// DepartedMax is the portion that clients that have left may hold before new writes have to be refused.
	DepartedMax Portion = whole / 10
	// RequestSlot is the slot of a client without a session. The HTTP listener serves up to 1,000 of them.
	RequestSlot Portion = whole / 1000

	whole = 1_000_000
)

// PortionOf returns used as a part of limit, rounded up. A limit of 0 means none.
func PortionOf(used, limit int64) Portion {
	if limit <= 0 {
		return 0
	}
	return Portion((used*whole-1)/limit + 1)
}

// AwaitedAfter is the time after which a client that is still connected is assumed to wait for its reply.
const AwaitedAfter = 50 * time.Millisecond

// A Meter times the calls of the state machine that outlast their first slice of work. It cannot affect their results.
type Meter interface {
	// Begin returns nil to ignore the call.
	Begin(c Metered) Run
}

// Metered is a call that a Meter times. Args is only valid during Meter.Begin.
type Metered struct {
	DB     int
	Args   [][]byte
	Origin Origin // nil for the requests of other nodes, and for the node's own
	Client uint64 // see fsm.Request.Client
	Logged bool   // the call runs on the applier
	// Foreign is the number of other nodes' requests that the applier has begun so far.
	Foreign uint64
}

// A Run is the execution of a Metered call.
type Run interface {
	// Lap is called after each slice. If it returns false for a read outside the log, that read ends without replies.
	Lap(l Lap) (proceed bool)
	// End is called after the last slice, and returns the call's execution time.
	End(l Lap) (nanos int64)
	// Charge adds the time that a part of the call's streamed reply took. It may be called after End.
	Charge(nanos int64)
}

// Lap describes one slice of a call. The first is not timed.
type Lap struct {
	Units         int64 // of cost
	Ran, DiskWait int64 // in nanoseconds
}
