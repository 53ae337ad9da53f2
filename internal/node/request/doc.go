// Package request executes requests from clients and from the embedding application. Writes go through the Raft log,
// and reads are served from the local state.
//
// A request may need several attempts. Its log entry may fill up, it may be blocked by a locked key or a migrating
// slot, or it may contain an expensive call that has to run separately, outside the log. Each attempt starts at the
// first unanswered call and produces an outcome, from which Writer.drive decides what to do next.
//
//	executor.go   the entry points
//	attempt.go    the steps of each attempt, which include the turn of a costly request in package lane
//	outcome.go    the retry loop
//	admission.go  admission control for disk space, maxmemory and custom commands
//	writer.go     proposing writes
//	reader.go     linearizable and bounded-staleness reads
//	tentative.go  running likely no-op writes as reads
//	costly.go     splitting expensive reads out of a write pipeline
//	draft.go      computing large values outside the log
//	slots.go      checking slot ownership before logging
//	tenure.go     holding requests while the shard may have been replaced
//	waits.go      all blocking operations, so that simulations can replace them
package request
