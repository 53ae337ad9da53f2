package node

import (
	"fmt"
	"slices"
	"time"

	"redoubt/fsm"
	"redoubt/internal/redis/resp"
	"redoubt/internal/shard"
)

// simKeeperStep stands for the step of a call between two keepers.
const simKeeperStep = "KEEPER"

// simKeeperPeers connects the keeper of a node to the other shards.
type simKeeperPeers struct{ *simAgent }

func (p simKeeperPeers) Call(to shard.ID, request []byte, timeout time.Duration) ([]byte, error) {
	return p.call(to, simKeeperStep, request, timeout)
}

// sessionName returns the name of a client's session after so many changes.
func sessionName(client, changes int) string {
	if changes == 0 {
		return simSessionName(client)
	}
	return fmt.Sprint(simSessionName(client), "-", changes)
}

// changeSession sometimes lets an idle client open a new session and close its last, and reports whether the client is
// busy with that. Calls of the last session may still be on their way.
func (s *simShards) changeSession(client int) bool {
	c, home := &s.clients[client], s.shard(shard.Home)
	c.changing = c.changing || s.sending && c.request == nil && c.number > 0 && s.chance(0.05)
	if !c.changing {
		return false
	}
	c.next = s.now + s.between(1, 20)
	n := home.entry()
	if n == nil {
		return true
	}
	c.waiting = true
	node := n.node
	n.spawn(func() {
		req := &fsm.Request{Users: fsm.Unchecked, Calls: []fsm.Call{
			simCall(false, "SESSION", "OPEN", sessionName(client, c.changes+1)),
			simCall(false, "SESSION", "CLOSE", sessionName(client, c.changes)),
		}}
		done := node.requests.Do(req) == nil && n.up() && !slices.ContainsFunc(req.Replies, resp.Reply.IsError)
		if done && node.shard.Sync() == nil && n.up() {
			c.changing = false
			c.changes++
			c.number = 0
			if home.newest != nil && home.newest.Map.Move != nil {
				s.seen["sessions opened in moves"]++
			}
		}
		c.waiting = false
	})
	return true
}

// repeatsAnswered sometimes lets a client miss the reply to a call of ONCE, and repeat the call much later.
func (s *simShards) repeatsAnswered(c *simShardClient) bool {
	if !c.request.once || !s.lossy || !s.chance(0.1) {
		return false
	}
	c.request.repeated = true
	c.next = s.now + s.between(1, 500)
	return true
}
