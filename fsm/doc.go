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
//   - node-local information, such as the last access to a key, is behind Txn.Node, which is nil.
//
// This package and the commands that it runs use no clock, no math/rand, no network, and only Pebble's file
// system. Options.Clock only measures the speed of the disk, which decides whether rows are read ahead.
//
// # Durability
//
// The engine has no write-ahead log, because the Raft log serves as one. Changes and the position of the
// entry that made them go into the engine in one batch. After a crash the engine therefore holds the exact
// state of an earlier position, which Applied returns, and the later entries are applied again. Flush makes
// the current state durable, and Durable returns the position that a crash cannot undo.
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
// # Terms
//
//   - A call is one command with its arguments. A request is a batch of calls from one client, such as a pipeline or a
//     transaction. A log entry carries the writes of several requests.
//   - A unit is what is executed as a whole or not at all: one call, or all calls of a transaction.
//   - A row is the stored value of a key. The elements of a large collection are in pages, which are rows too.
//   - A space is the physical keyspace of a logical database. FLUSHDB and SWAPDB only change which space a database
//     has.
//   - The writer is the transaction of Apply. It publishes its changes when it makes them visible to reads.
//   - A draft is a large value that one node builds outside the log, and then logs in pieces. The keys that it
//     is built from may be locked against writes meanwhile. The exported names say "held" for that.
//   - A system row belongs to the state machine itself, although it lies among the keys of clients.
//   - A migration copies slots to another shard. The rows of a slot that a shard does not serve are hidden.
//
// # Modes
//
// What the code on a Txn may do follows from its mode (mode.go):
//
//	mode      runs on    sees       a change      locked key  fenced slot  awaited slot  at its cost limit
//	inspect   one node   published  is a bug      -           not checked  not checked   has none
//	resume    one node   published  is a bug      -           not checked  not checked   has none
//	compare   one node   published  is a bug      -           reads        has changed   has none
//	read      one node   published  is a bug      -           reads        waits         detaches
//	try       one node   published  aborts it     -           reads        waits         detaches
//	between   one node   changes    is a bug      -           reads        MOVED         is refused
//	draft     one node   snapshot   is collected  passes      passes       MOVED         is undone
//	apply     all nodes  changes    is made       waits       waits        waits         is undone
//	override  all nodes  changes    is made       passes      waits        waits         is undone
//	replay    all nodes  changes    is made       passes      waits        waits         is undone
//
// Sweeps, evictions and the commit of the draft that owns the lock run in override. Only replay may write while the
// cluster follows a server. To wait means that the call is undone, and that its node repeats the request later. Whether
// a read may wait for the disk is no mode but an option of its store.Reader, since it never changes a reply: a read
// that may not wait runs again where it may.
//
// # Packages
//
// The packages in fsm/internal know nothing of Machine and Txn. Each uses only packages that are listed before it:
//
//	layout      the bytes of keys and rows in the engine, and the hashes of rows
//	keyspace    the state besides the rows: databases with their counters, settings, position; checks of the rows
//	cache       rows in memory, the sizes and hashes of evicted rows, and how recently keys were used
//	changeset   changed rows, with savepoints; writes them as a batch or as tables
//	store       the published state: engine, write buffers and caches, and the Reader of each transaction
//	expiry      finds the keys that expire first
//	eviction    chooses keys to evict
//	randomkey   picks a random key
//	catalog     the rows of scripts, libraries, users and sessions
//	payload     the bytes of calls in the log
//	indexing    keeps search indexes; sees a Txn through search.go
//	slotcopy    copies slots to another shard; sees a Txn through migration.go
//
// The data types are in internal/datatype. They see a Txn through type_store.go.
//
// # Files
//
// A Machine (machine.go) connects a store with an applier (apply.go), which executes entries, and with a pool of
// transactions for reads (read.go). A Txn (txn.go) is made of these parts:
//
//	mode.go               what a call may do
//	visible.go            which rows are keys for a client
//	lookup.go, write.go   find and change rows; savepoint.go undoes changes
//	workspace.go          what the calls of an entry share when they use collections
//	unit.go, cost.go      the limits of units and entries, and the cost of calls
//	reply_memory.go         the memory of replies; reply_memory.go enforces the server's budget for them
//	effects.go          messages and notifications for the Observer; effects.go bounds them
//	replicate.go          the effects that Redis replicas execute
//	clock.go              the time of a call; clock.go has the times that scripts see
//	tentative.go          writes that run as a read until they change something
//	tentative.go              finds the reads of a pipeline that are too costly for the log
//	reply_memory.go           the memory that commands need, and the turn of large reads
//	search.go     ends long searches, and lets cursors and long results continue on a view
//
// Replies that are too large for memory are streamed from a view (reply_stream.go) by reply_stream.go,
// reply_stream.go, reply_stream.go and reply_stream.go. expire.go and expire.go find and delete expired keys, and sweeps
// also run the queue of expire.go. draft.go, draft.go and draft.go implement drafts, follow.go supports replication
// from a Redis server, and prefetch.go reads ahead from a slow disk. version1.go has the behaviour of the first cluster
// version, and released.go the names that stay only for programs.
package fsm
