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

// Connection pools keep any connection that stays open and answers PING, even if every other command fails. A node of a
// removed shard therefore closes its connections and fails PING. It still accepts new connections, for operators.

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

// admitRemoved adjusts the backend's verdict on a removed node. A rejected client receives the replies to the calls
// already read, and is then disconnected.
func (s *session) admitRemoved(e *commands.Entry, refusal resp.Reply) resp.Reply {
	if e.Spec.Name == "PING" && s.Class != clientstate.Proxied {
		refusal = admin.Reply(admin.ErrRemoved).WithCause(resp.CauseRemoved)
	}
	if refusal.Cause == resp.CauseRemoved {
		s.Conn.Drain(true)
	}
	return refusal
}
