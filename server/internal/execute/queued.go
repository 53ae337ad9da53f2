package execute

import (
	"redoubt/fsm"
	"redoubt/internal/command"
	"redoubt/internal/redis/resp"
	"redoubt/server/internal/commands"
)

// Queued is a call queued by MULTI.
type Queued struct {
	Entry *commands.Entry
	Args  [][]byte
	DB    int // the database that is selected when the call is executed

	// The rest is set by EXEC.
	Denied resp.Reply // the reply, if the call is not allowed any more
	Login  *fsm.Call  // the call with which the log checks the password of this AUTH or HELLO, or nil
	Logged bool       // it publishes a message through the log
	Timed  bool       // it is a TIME that the engine answers
	ActAs  string     // the user from this call on; empty if the user stays the same
}

// IsForEngine reports whether the call is part of the request that EXEC makes.
func (q *Queued) IsForEngine() bool { return !q.Entry.Handled || q.Logged || q.Timed }

// EngineCall returns the call to put in EXEC's request.
func (q *Queued) EngineCall(amongWrites bool) fsm.Call {
	if q.Timed {
		return command.TimeCall(!amongWrites)
	}
	if q.Logged {
		return command.PublishCall(q.Message())
	}
	return q.Entry.Spec.CallOf(q.DB, q.Args)
}

// Message returns what a call of PUBLISH or SPUBLISH publishes.
func (q *Queued) Message() fsm.Message {
	return fsm.Message{
		Channel: q.Args[1],
		Text:    q.Args[2],
		Shard:   q.Entry.Spec.Name == "SPUBLISH",
	}
}
