// Package request executes the requests of clients and of the embedding program: writes through the Raft log, and reads
// from the local state.
//
// A request may take several attempts: its log entry was full, it was blocked by a locked key or a migrating slot, or a
// large call or a costly read runs outside the log, apart from the calls around it. Each attempt begins with the first
// unanswered call, and ends with an outcome. Only Writer.drive acts on outcomes.
//
//	Executor   the entry points; decides how each attempt is made
//	admission  refuses calls for lack of disk space, memory or support by all nodes
//	reader     answers reads, linearizably or with bounded staleness
//	hints      predict which writes will change nothing, so that they can be answered as reads
//	Writer     proposes writes, and drives a request from attempt to attempt
//	drafter    builds large values outside the log, and locks their keys if other clients interfere
//	Waits      all the ways in which a request blocks, so that a simulation can replace them
package request
