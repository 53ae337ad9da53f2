package workload

import "slices"

// This file has the known bugs that the checkers tolerate. Delete each function with the fix of its bug.

// leavingShardLosesMessage: a shard acknowledges PUBLISH until it learns of its removal, although the subscribers of
// the other shards no longer listen there.
func leavingShardLosesMessage(publish *call, members []Node) bool {
	return !slices.ContainsFunc(members, func(n Node) bool { return n.Shard == publish.node.Shard })
}

// publisherIsReordered: outside the home, a connection's PUBLISH and the messages of its transactions take different
// routes, and overtake each other.
func publisherIsReordered(publish *call) bool { return publish.node.Shard != homeShard }
