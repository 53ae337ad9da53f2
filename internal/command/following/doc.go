// Package following implements the state machine side of following a Redis server (the source): the replicated progress
// record and the logged calls that update it. Every node applies these calls, so they may depend only on their
// transaction and arguments. Package command declares them, and package follow manages the connection and proposes
// them.
//
// One node at a time owns the connection to the source and logs what it receives. Each period of ownership is a
// numbered turn, which works like a Raft term: claiming the connection starts a new turn, and the state machine ignores
// calls from earlier ones. A deposed owner therefore cannot interleave its writes with its successor's. See
// docs/internals/design/following.md.
//
//	record.go  the progress record
//	calls.go   calls that start and stop following, claim a turn and begin a full sync
//	step.go    replication stream items (steps) and their log encoding
//	replay.go  the call that applies steps
//	loss.go    accounting for skipped keys and commands
//	search.go  translation of Redis's replicated search commands
//	args.go    argument parsing and formatting
package following
