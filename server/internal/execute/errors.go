package execute

import (
	"context"
	"errors"

	"go.uber.org/zap"

	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/redis/resp"
	"redoubt/internal/redis/unit"
)

// ReplyError fails a whole request with a single reply. Unlike a nodeinfo.Refusal, it is not wrapped in EXECABORT when
// the request is a transaction.
type ReplyError struct{ Reply resp.Reply }

func (e ReplyError) Error() string { return e.Reply.Text }

// Failures turns the errors of requests into replies.
type Failures struct {
	Closing context.Context // done when the server closes, after which errors are expected
	Log     *zap.Logger
}

// Reply returns the reply to each call of a request that has failed. An error that the engine does not document is
// also logged, since it means that something is wrong with this node.
func (f Failures) Reply(err error) resp.Reply {
	if whole, ok := errors.AsType[ReplyError](err); ok {
		return whole.Reply
	}
	reply := nodeinfo.ErrorReply(err)
	if reply.Cause == resp.CauseInternal && f.Closing.Err() == nil {
		f.Log.Error("a request failed", zap.Error(err))
	}
	return reply
}

// ExecReply returns the reply to EXEC for an Atomic request that has failed.
func (f Failures) ExecReply(err error) resp.Reply {
	reply := nodeinfo.UnitReply(unit.Begins, f.Reply(err), err)
	reply.ForExec = false // a router may make it an element of a split transaction's reply
	return reply
}
