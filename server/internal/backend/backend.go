package backend

import (
	"time"

	"redoubt/fsm"
	"redoubt/internal/redis/resp"
	"redoubt/internal/shard/router"
	"redoubt/server/internal/commands"
	"redoubt/server/internal/execute"
)

// Backend executes the calls of one client wherever they belong.
type Backend interface {
	execute.Backend // Run, Transact and Answer
	Admission
	// Block executes a blocking call. If the wait was interrupted, next holds the arguments with which to resume it.
	Block(call Blocking) (reply resp.Reply, next [][]byte)
	// ChangeUsers applies a change to the users or shared settings. call is the client's original command.
	ChangeUsers(call [][]byte, change fsm.Call) resp.Reply
	// Handle executes a call that has a handler, and the property commands.Routed. here calls the handler.
	Handle(e *commands.Entry, db int, args [][]byte, here func() resp.Reply) resp.Reply
}

// Admission holds the checks and planning that precede execution. Only Reconsider and AdmitTransaction may block.
type Admission interface {
	// Admit returns the error with which a call is rejected, or a reply of kind None.
	Admit(e *commands.Entry, db int, args [][]byte) resp.Reply
	// Reconsider catches up with the leader if a rejection may stem from stale state. again reports that the call
	// should be admitted again. current reports that the node is now fresh enough for all calls received so far.
	Reconsider(refusal resp.Reply) (again, current bool)
	// AdmitTransaction is like Admit for a whole transaction. It may replace calls with equivalent ones.
	AdmitTransaction(queue []execute.Queued) resp.Reply
	// Forwards reports whether Run executes a command in place of its handler. Consecutive calls of that command form a
	// segment, for which Begin is called but Joins is not.
	Forwards(e *commands.Entry) bool
	// ForwardsTransaction reports whether Transact does so for all queued calls.
	ForwardsTransaction(queue []execute.Queued) bool
	// Begin begins a segment with a keyspace call.
	Begin(e *commands.Entry, db int, args [][]byte)
	// Joins reports whether a call may be appended to that segment.
	Joins(e *commands.Entry, db int, args [][]byte) bool
	// SharesRequest reports whether a transaction may be one unit of a segment. Its lead call, as chosen by Lead, then
	// stands for it in Begin and Joins.
	SharesRequest(queue []execute.Queued) bool
	// IsOneRequest reports whether a transaction will be executed as a single request.
	IsOneRequest(queue []execute.Queued) bool
	// CanResume reports whether Block will know how to continue a wait of this command.
	CanResume(e *commands.Entry) bool
}

// Blocking is a call that may wait for keys.
type Blocking struct {
	Entry    *commands.Entry
	DB       int
	Args     [][]byte
	Deadline time.Time // zero means no deadline
	Cached   bool      // the client caches what the call reads
	Busy     bool      // its last calls have found a job at once
	// Here executes the call on this node. Before blocking, it calls waiting with the arguments that would resume the
	// call, in which XREAD's $ is resolved to an ID.
	Here func(args [][]byte, waiting func(next [][]byte)) resp.Reply
}

// IsFinal reports whether Backend.Answer will only emit these replies, and so will not block.
func IsFinal(replies []resp.Reply) bool {
	return fsm.FirstMoved(replies) < 0 && (len(replies) == 0 || !isCrossSlot(&replies[len(replies)-1]))
}

func isCrossSlot(reply *resp.Reply) bool {
	return reply.Cause == resp.CauseCrossSlot
}

func callOf(e *commands.Entry, db int, args [][]byte) router.Call {
	return router.Call{
		Spec: e.Spec,
		Args: args,
		DB:   db,
	}
}

func queuedCall(q *execute.Queued) router.Call { return callOf(q.Entry, q.DB, q.Args) }
