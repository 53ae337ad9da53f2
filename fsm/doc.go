// Package fsm implements the replicated state machine. It applies committed log entries to a keyspace stored in Pebble,
// and serves reads from it.
//
// # Determinism
//
// The state after entry i must depend only on entries 1 to i, regardless of how they were batched, what was cached,
// when the node restarted or what its clock says. Within Apply:
//
//   - time comes from the entry, and never runs backwards;
//   - random numbers are derived from the entry's seed, its index and the call's position in it;
//   - nothing depends on map iteration order, and keys are visited in storage order;
//   - reads that a local client pipelines between writes leave no trace in the state;
//   - space numbers are allocated from a counter in the state;
//   - Txn.Node, which gives access to node-local information such as a key's last access time, returns nil in writes.
//
// Neither this package nor the commands that it runs may use the system clock, math/rand, the network, or any file
// system but Pebble's. Options.Clock only measures disk latency, to decide whether to prefetch rows.
//
// # Durability
//
// Pebble's write-ahead log is disabled, because the Raft log serves that purpose. Changes are written atomically with
// the position of the entry that made them. After a crash, Pebble therefore holds the exact state at some earlier
// position, which Applied returns, and the caller replays the log from there. Flush makes the current state durable,
// and Durable returns the last position that is certain to survive a crash.
//
// # Concurrency
//
// A single goroutine calls Apply, while any number of others read. Each read request sees one consistent state, and
// never a partially applied entry. Apply only excludes readers while it publishes finished changes.
//
// # Errors
//
// If Apply fails, the state is unreliable and the replica must stop. Commands cannot accidentally turn an I/O error
// into a reply: the Txn records the first error, and the machine then discards the replies. Pebble's background errors
// are returned by the next Apply, Flush or Checkpoint.
//
// # Terminology
//
//   - A call is one command with its arguments. A request is a batch of calls from one client, such as a pipeline or a
//     transaction. A log entry carries the writes of several requests.
//   - A unit is the scope of atomicity: a single call, or all the calls of a transaction.
//   - A row is the stored value of a key. Large collections keep their elements in pages, which are also rows.
//   - A space is the physical keyspace behind a logical database. FLUSHDB and SWAPDB only remap databases to spaces.
//   - The writer is the Txn used by Apply. It publishes its changes to make them visible to readers.
//   - A read detaches when it releases the read lock and continues on a Pebble snapshot.
//   - A draft is a large value that one node computes outside the log and then logs in pieces. Its source keys may be
//     locked against writes in the meantime; exported names call such keys "held".
//   - A system row is stored among the clients' keys but belongs to the state machine.
//   - A migration copies slots to another shard. Rows in slots that a shard does not serve are hidden.
//
// # Modes
//
// A Txn's mode (mode.go) determines what the code running on it may do:
//
//	mode      runs on    sees       a change      locked key  fenced slot  awaited slot  at the cost limit
//	inspect   one node   published  is a bug      -           not checked  not checked   no limit
//	resume    one node   published  is a bug      -           not checked  not checked   no limit
//	compare   one node   published  is a bug      -           reads        has changed   no limit
//	read      one node   published  is a bug      -           reads        waits         detaches
//	try       one node   published  aborts it     -           reads        waits         detaches
//	between   one node   changes    is a bug      -           reads        MOVED         is rejected
//	draft     one node   snapshot   is collected  passes      passes       MOVED         is undone
//	apply     all nodes  changes    is made       waits       waits        waits         is undone
//	override  all nodes  changes    is made       passes      waits        waits         is undone
//	replay    all nodes  changes    is made       passes      waits        waits         is undone
//
// "Waits" means that the call is undone and its node retries the request later. Expiry sweeps, evictions and the commit
// of the draft that owns the lock run in override mode. While the cluster follows a Redis server, only replay mode may
// write. Whether a read may block on the disk is a store.Reader option rather than a mode, since it never affects the
// reply: a non-blocking read that needs the disk is rerun as a blocking one.
//
// # Files
//
// Start with machine.go, request.go and txn.go.
//
//	apply.go         applying log entries
//	read.go          serving reads
//	executor.go      running one call: limits, panics and rollback
//	unit.go          unit and entry limits, based on the cost model in cost.go
//	lookup.go        point lookups; scan.go iterates, and visible.go decides which rows clients see
//	absence.go       noticing watched keys that come and go
//	write.go         changing rows; savepoint.go undoes changes
//	type_store.go    the interface to internal/datatype; workspace.go reuses memory across calls
//	clock.go         log time and script timestamps
//	expire.go        expiry sweeps and incremental background tasks
//	maxmemory.go     memory limits and eviction
//	effects.go       pub/sub messages and keyspace notifications
//	reply_memory.go  memory limits for replies; large_read.go bounds their sum
//	reply_stream.go  streaming large replies from a snapshot
//	tentative.go     keeping no-op writes and expensive reads out of the log
//	draft.go         computing large values outside the log
//	prefetch.go      loading rows from disk in parallel, for prefetch_reads.go and prefetch_writes.go
//	preload.go       fetching rows into the CPU cache
//	ownership.go     the slots that a shard serves; migration.go copies them
//	follow.go        replicating from a Redis server; replicate.go feeds Redis replicas
//	search.go        search indexes
//	catalog.go       scripts, functions, ACL users and sessions
//	version.go       cluster and key versions; version1.go holds the special cases for version 1
//
// # Internal packages
//
// The packages in fsm/internal do not depend on Machine or Txn. Each may only import those listed above it:
//
//	layout     key and row encodings, and row hashes
//	keyspace   state other than rows: database counters, settings, applied position
//	cache      the row cache, the key index and access statistics
//	changeset  changed rows, with savepoints
//	store      the published state: Pebble, write buffers and caches
//	expiry     finds the keys that expire next
//	eviction   chooses keys to evict
//	randomkey  picks a random key
//	catalog    stores scripts, libraries, users and sessions
//	payload    encodes calls for the log
//	indexing   maintains search indexes
//	slotcopy   copies slots to another shard
package fsm
