// Package fsm is the replicated state machine: it applies committed log entries to a keyspace on Pebble and
// answers reads.
//
// # Determinism
//
// The state after entry i depends on the entries 1 to i and on nothing else. It does not matter how the
// entries were batched, what was cached, when the node restarted, or what its clock says. Therefore, inside
// Apply:
//
//   - time is the time in the entry, and never runs backwards;
//   - random numbers are derived from the entry's seed, its index and the number of the call;
//   - no decision depends on the iteration order of a map, and keys are visited in storage order;
//   - reads of a node's own clients between writes leave no trace in the state;
//   - the numbers of keyspaces come from a counter in the state;
//   - what belongs to the node, such as the use of a key, is behind Txn.Node, which is nil.
//
// This package and the commands that it runs use no clock, no math/rand, no network, and only Pebble's file
// system. Options.Clock measures how slow the disk is. That decides what is read ahead, not what is stored.
//
// # Durability
//
// The engine has no write-ahead log, because the Raft log is one already. Changes and the position of the
// entry that made them go into the engine in one batch. After a crash the engine therefore holds the exact
// state of an earlier position, which Applied returns, and the later entries are applied again. Flush makes
// the present state durable, and Durable returns the position that a crash cannot undo.
//
// # Concurrency
//
// One goroutine calls Apply. Any number of goroutines may read at the same time. A Request is answered from
// one state, never from one in the middle of an entry. The lock is held exclusively only while finished
// changes are published.
//
// # Errors
//
// An error of Apply means that the state of this replica is unreliable: the replica must stop. A command
// cannot turn an I/O error into a reply, because the Txn remembers the first error and the machine discards
// the replies. Errors that Pebble finds in the background are returned by the next Apply, Flush or
// Checkpoint.
//
// # Where to find what
//
// An entry is applied by:
//
//	request.go       Request, Call, Entry: what goes in and comes out
//	payload.go       the bytes of calls in the log
//	machine.go       Machine: open, close, failure
//	apply.go         run the calls of entries, then publish their changes all at once
//	unit.go          what happens as a whole or not at all, and its bounds; cost.go counts what calls cost
//	draft.go         large values that are made beside the log; draft_log.go and hold.go are their part of the log
//	node.go          Node: what reads may know of their node
//	txn.go           Txn: the keyspace as a command sees it
//	lookup.go        find a row: in the changes, the cache, the write buffer, the engine
//	store.go         change a row, FLUSHDB, SWAPDB
//	change_set.go    the changes of a batch; savepoint.go undoes some of them
//	watch.go         the condition of a transaction (WATCH)
//	effects.go       what observers learn: changed keys, messages, waiting clients
//	key_events.go    keyspace notifications
//
// A read is answered by read.go, long_reply.go (replies too large for memory), long_text.go (all data, for an RDB
// file) and scan.go (SCAN, RANDOMKEY).
//
// Rows are stored by:
//
//	keys.go          the layout of engine keys
//	row.go           the bytes of a row; row_info.go is what the bookkeeping needs of one
//	keyspace.go      logical databases, their counters and sums
//	version.go       the cluster version, on which the meaning of entries depends
//	meta.go          position, format version and other single rows
//	engine.go        Pebble's options
//	write_buffer.go  rows that are published but not yet in the engine
//	ingest.go        writes a large buffer as tables
//	backlog.go       writers wait while the engine has too much to do
//	cache.go         rows in memory (SIEVE); entry.go is one of them, id_table.go their hash table
//	row_info_cache.go  sizes and hashes of rows that have left the cache
//	cache_warm.go    fill the cache after a start; row_info_warm.go does that for sizes and hashes
//	prefetch.go      read from a slow disk what the next calls need
//
// The data types are built on collection.go, pages.go and package btree: dict.go is the common part of
// hash.go and set.go, then come list.go, zset.go, stream.go, stream_block.go, stream_group.go, stream_refs.go, stream_idle.go
// and long_string.go.
// listpack.go computes how large a value would be in Redis.
//
// expire.go finds and deletes expired keys. For the log, expiry_walk.go merges the engine's expiry table with
// what the engine does not have yet; expiry_index.go has that in order.
//
// Other parts of the state are maxmemory.go, eviction.go and usage.go (LRU and LFU), settings.go,
// scripts.go, users.go, session.go and follow.go (following a Redis server). clock.go converts between the time of the log and the time of day.
//
// Replicas are compared by state_hash.go and digest.go. check.go compares the rows with their sums, and
// checkpoint.go copies and verifies a whole state.
package fsm
