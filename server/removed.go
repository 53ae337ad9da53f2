package server

import (
	"context"
	"slices"
	"time"

	"redoubt/internal/redis/resp"
	"redoubt/internal/shard/admin"
	"redoubt/internal/system/await"
	"redoubt/server/internal/clientstate"
	"redoubt/server/internal/commands"
	"redoubt/server/internal/keywatch/blocking"
)

// A pool keeps a connection for as long as it is open and answers PING, whatever else it answers. So the node of a
// removed shard ends both. It still takes new connections, for the commands of operators.

// dismissInterval is how often dismissAll looks for connections that have become idle.
const dismissInterval = 50 * time.Millisecond

// dismissAll closes the connections of the present clients, each when it is idle.
func dismissAll(ctx context.Context, clients *registry) {
	left := slices.DeleteFunc(clients.all(), func(s *session) bool { return s.Class == clientstate.Proxied })
	for len(left) > 0 && await.Sleep(ctx, dismissInterval) {
		for _, s := range left {
			s.Conn.Drain(false)
			s.Wait.Interrupt(blocking.Stopped) // a worker could not report its next job here
		}
		left = slices.DeleteFunc(left, func(s *session) bool { return s.Conn.Ended() || s.Life.Ctx.Err() != nil })
	}
}

// admitRemoved completes the verdict of the backend at a removed node. A client that is refused gets the replies to
// the calls that have been read, and is then disconnected.
func (s *session) admitRemoved(e *commands.Entry, refusal resp.Reply) resp.Reply {
	if e.Spec.Name == "PING" && s.Class != clientstate.Proxied {
		refusal = admin.Reply(admin.ErrRemoved).WithCause(resp.CauseRemoved)
	}
	if refusal.Cause == resp.CauseRemoved {
		s.Conn.Drain(true)
	}
	return refusal
}
