package workload

import "slices"

// This file has the known bugs that the checkers tolerate. Delete each function with the fix of its bug.

// orphanedPopTakesJob: a shard keeps the blocked calls of a router that has gone silent, and pops jobs for them.
func (c *conditions) orphanedPopTakesJob(pop *call, key string) bool {
	return mayBeRouted(pop, key) && c.anySilent(pop.begin.at, pop.end.at.Add(closeNotice))
}

// idlePopIsUncertain: a routed call that only waits gets UNCERTAIN when its node at the other shard fails.
func idlePopIsUncertain(pop *call, key string) bool { return mayBeRouted(pop, key) }

// ownInvalidationIsLate: a routed client gets the invalidation for its own write some time after the reply.
func ownInvalidationIsLate(write *call, key string) bool { return mayBeRouted(write, key) }

// leavingShardLosesMessage: a shard acknowledges PUBLISH until it learns of its removal, although the subscribers of
// the other shards no longer listen there.
func leavingShardLosesMessage(publish *call, members []Node) bool {
	return !slices.ContainsFunc(members, func(n Node) bool { return n.Shard == publish.node.Shard })
}

// publisherIsReordered: outside the home, a connection's PUBLISH and the messages of its transactions take different
// routes, and overtake each other.
func publisherIsReordered(publish *call) bool { return publish.node.Shard != homeShard }
