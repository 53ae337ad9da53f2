package execute

import (
	"redoubt/fsm"
	"redoubt/internal/command"
	"redoubt/internal/redis/resp"
)

// PopIDs holds the IDs that a router has sent with its current calls. The key is the address of a call's first
// argument, which stays the same however often the call is planned.
type PopIDs map[*[]byte]*fsm.PopID

// Attach gives a call its ID, if it has one. A read is then logged, since every node has to record its reply.
func (ids PopIDs) Attach(c *fsm.Call) {
	if id := ids[&c.Args[0]]; id != nil {
		c.Pop = id
		c.Takes = c.Takes || c.Read // so that it can still be tried as a read
		c.Read = false
	}
}

// Copy gives the ID of a call to a copy of its arguments.
func (ids PopIDs) Copy(from, to [][]byte) {
	if ids != nil {
		ids[&to[0]] = ids[&from[0]]
	}
}

// RecoverPop executes command.RecoverPopCall. No ACL rules apply, since the pop has passed them.
func (c *Client) RecoverPop(id fsm.PopID) resp.Reply {
	req := &fsm.Request{Calls: []fsm.Call{command.RecoverPopCall(id)}, Users: fsm.Unchecked}
	if err := c.Config.Engine.ForNode(req); err != nil {
		return c.Config.Failures.Reply(err)
	}
	return req.Replies[0]
}
