package resp

import "strings"

// Cause classifies a failure for code that must react to it. Error text is unsuitable for this, because a script can
// return any text.
//
// A Cause exists only in memory. It is never encoded, stored or converted to Lua, so errors replayed by ONCE or passed
// through a script have none. This is deliberate: most causes imply that the call had no effect, which need not be true
// of the enclosing script.
type Cause uint8

// The causes. An error on which no code acts has NoCause.
const (
	NoCause Cause = iota

	// The call was rejected before it began.

	CauseUnknownCommand // there is no such command or subcommand
	CauseNotEnabled     // some node of the cluster does not know the command yet
	CauseNoLogin        // the client has not logged in, or with a wrong password
	CauseOneDatabase    // a cluster has only database 0
	CauseHomeKeys       // a client of Redis Cluster cannot use the keys that are not spread
	CauseCrossSlot      // its keys are in several slots
	CauseMaxMemory      // the data set has reached maxmemory
	CauseDiskFull       // too many nodes lack disk space
	CauseReadOnly       // the node or its cluster refuses all writes

	// The node cannot serve the call.

	CauseLoading     // it has not caught up with its cluster
	CauseClusterDown // it finds no leader, or no shard that the call needs
	CauseTryAgain    // any other condition that passes by itself
	CauseClosing     // it stops
	CauseAbandoned   // it has dropped the call, and must not execute the later calls of its client
	CauseRemoved     // its shard has left the cluster
	CauseUncertain   // it does not know whether the write takes effect
	CauseInternal    // it has met an error that no engine documents

	// The state machine has ended the call.

	CauseMoved         // another shard serves the slot, which is in Reply.Int
	CauseSlotMigrating // the slot is fenced or awaited
	CauseKeyLocked     // a draft has locked the key
	CauseUncounted     // the census lacks a count of subscribers
	CauseAwaited       // a script would take elements from blocked clients
	CauseAllowance     // the unit changes Reply.Int bytes, which exceeds its request's allowance
	CauseCost          // the call would keep the log busy for too long
	CauseReplyQuota    // the replies lack memory, of which they need Reply.Int bytes
	CauseScriptWork    // a script has reached its limit of instructions, or of the length of a string
	CauseScriptMemory  // a script has reached its limit of memory

	// The command has failed.

	CauseExists    // the search index, field or alias exists already
	CauseNoAlias   // the alias of a search index does not exist
	CauseTurnOver  // this node no longer follows Redis for its cluster
	CauseUnblocked // the wait of a blocking call was interrupted

	// An attempt of the router has failed, and the router may make another.

	CauseUnreachable // no connection to the shard could be opened
	CauseReplyLost   // the connection has ended before the reply
	CauseUnserved    // no shard has executed the call
)

// IsTransient reports whether the same call will succeed later, without a change by the client.
func (c Cause) IsTransient() bool {
	return c == CauseLoading || c == CauseClusterDown || c == CauseTryAgain || c == CauseSlotMigrating
}

// NewFailure is NewError for an error with a cause.
func NewFailure(cause Cause, msg string) Reply { return NewError(msg).WithCause(cause) }

// WithCause returns an error reply with another cause.
func (r Reply) WithCause(cause Cause) Reply {
	r.Cause = cause
	return r
}

// Closing is the error for a call that was not executed because the node stops.
var Closing = NewFailure(CauseClosing, "ERR Server is shutting down")

// Busy is the reply to a costly call that has waited too long for its turn, or finds its queue full.
var Busy = NewFailure(CauseTryAgain, "BUSY Too many slow commands are waiting; nothing was executed")

// Skipped is the reply to a read or a pop whose client left while it was waiting.
var Skipped = NewError("BUSY The client closed its connection while the command was waiting; nothing was executed")

// Abandoned is the reply to a call that is dropped with the rest of its pipeline. Other shards recognize the text.
var Abandoned = NewFailure(CauseAbandoned,
	"BUSY The client closed its connection while slow commands were waiting; nothing was executed")

const abortedBecause = "EXECABORT Transaction discarded because of: "

// ExecAborted returns the reply to EXEC for a transaction that was rejected. It inherits only a transient cause, since
// the others concern a single call.
func ExecAborted(why Reply) Reply {
	reply := NewError(abortedBecause + strings.TrimPrefix(why.Text, "ERR "))
	if why.Cause.IsTransient() {
		reply.Cause = why.Cause
	}
	return reply
}

// causeOfCode maps the error codes that describe another server's state to their causes.
var causeOfCode = map[string]Cause{
	"NOAUTH":      CauseNoLogin,
	"WRONGPASS":   CauseNoLogin,
	"OOM":         CauseMaxMemory,
	"MISCONF":     CauseDiskFull,
	"NOSPACE":     CauseDiskFull,
	"READONLY":    CauseReadOnly,
	"NOREPLICAS":  CauseReadOnly,
	"LOADING":     CauseLoading,
	"CLUSTERDOWN": CauseClusterDown,
	"MASTERDOWN":  CauseTryAgain,
	"TRYAGAIN":    CauseTryAgain,
	"UNBLOCKED":   CauseUnblocked,
	"UNCERTAIN":   CauseUncertain,
}

// DecodeError converts another server's error text to a reply and infers its Cause. A script may have chosen the text,
// so no text maps to a cause that would make the router or the state machine re-execute a script.
func DecodeError(text string) Reply {
	switch text {
	case Closing.Text:
		return Closing
	case Busy.Text:
		return Busy
	case Abandoned.Text:
		return Abandoned
	}
	why, aborted := strings.CutPrefix(text, abortedBecause)
	code, _, _ := strings.Cut(why, " ")
	cause := causeOfCode[code]
	if aborted && !cause.IsTransient() {
		cause = NoCause
	}
	return NewFailure(cause, text)
}
