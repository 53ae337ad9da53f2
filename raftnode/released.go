package raftnode

// Awaited returns 0.
//
// Deprecated: Nothing uses the result.
func (*Group) Awaited() int { return 0 }

// Broadcast sends a message to all other members. It does not block and does not retain message.
//
// Deprecated: Redoubt no longer uses it.
func (g *Group) Broadcast(message []byte) { g.broadcaster.add(message) }
