package clientstate

import (
	"go.uber.org/zap"

	"redoubt/fsm"
	"redoubt/internal/redis/resp"
	"redoubt/internal/shard"
	"redoubt/server/internal/commands"
)

// ShortReplyMax is the approximate size of the longest reply that is written without waiting for the client. An event
// loop leaves longer replies to the connection's goroutine.
const ShortReplyMax = 64 << 10

// Protocol is part of execute.Frontend.
func (s *State) Protocol() int { return s.Out.Protocol() }

// Dismiss is part of execute.Frontend.
func (s *State) Dismiss() { s.Leaving = true }

// AwaitMemory is part of execute.Frontend.
func (s *State) AwaitMemory(bytes int64) bool {
	reserved := s.Out.AwaitMemory(bytes)
	if !reserved {
		s.Life.Kill()
	}
	return reserved
}

// Emit is part of execute.Frontend.
func (s *State) Emit(reply *resp.Reply) int64 {
	if !s.Out.InArray() { // an executed transaction must not be redirected
		s.Backends.Complete(reply)
	}
	return s.Out.Emit(reply)
}

// Flush is part of backend.Conn.
func (s *State) Flush() { s.Out.Flush() }

// Invalidate is part of backend.Conn.
func (s *State) Invalidate(from shard.ID, keys []string) {
	s.Cache.Table.Forward(s.ID, uint32(from), keys)
}

// KeepReplies accounts for a request's replies before they are written. Long replies to writes are spooled, because the
// client could not fetch them again if it were evicted. Draining the spool blocks, so event loops never handle replies
// this long.
func (s *State) KeepReplies(req *fsm.Request) {
	size := 0
	for i := range min(len(req.Calls), len(req.Replies)) {
		if !req.Calls[i].Read {
			size += ReplyBytes(req.Replies[i : i+1])
		}
	}
	if size > ShortReplyMax {
		s.Out.Spool(s.env.Spools, (&resp.Reply{Elems: req.Replies}).Memory())
	} else {
		s.Account.Keep(req.Replies...)
	}
}

// KeepReply is like KeepReplies for a single reply from outside the segment's request. It only spools.
func (s *State) KeepReply(e *commands.Entry, reply *resp.Reply) {
	if (e.Write || e.Script) && ReplyBytes([]resp.Reply{*reply}) > ShortReplyMax {
		s.Out.Spool(s.env.Spools, reply.Memory())
	}
}

// ReplyBytes returns the approximate size of replies. A streamed reply counts as too long for a loop, since the
// client may read it slowly. So does a reply that has to wait for memory.
func ReplyBytes(replies []resp.Reply) (size int) {
	for i := range replies {
		size += len(replies[i].Bytes) + len(replies[i].Text) + ReplyBytes(replies[i].Elems)
		if replies[i].Stream != nil || fsm.LackedRoom(&replies[i]) > 0 {
			size += ShortReplyMax + 1
		}
	}
	return size
}

// abortReply ends a connection whose reply broke off in the middle.
func (s *State) abortReply(err error) {
	s.env.Log.Error("a client is disconnected: its reply could not be completed",
		zap.Stringer("client", s.Conn.RemoteAddr()), zap.Error(err))
	s.Life.Kill()
}

// ReleasePushes ends output.Writer.HoldPushes, unless the last reply has been written, which nothing may follow.
func (s *State) ReleasePushes() {
	if !s.Leaving {
		s.Out.End()
	}
}
