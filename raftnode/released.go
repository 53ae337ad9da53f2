package raftnode

// Redoubt no longer uses the names in this file. They remain for API compatibility.

// Awaited returns 0. It remains for programs that were written against an earlier release.
func (*Group) Awaited() int { return 0 }

// Broadcast sends a message to all other members. It does not block and does not retain message.
func (g *Group) Broadcast(message []byte) { g.broadcaster.add(message) }
