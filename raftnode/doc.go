// Package raftnode runs one Raft group on one node: bytes are proposed on any node, and the same bytes are
// applied in the same order on all of them. The package does not know what the bytes mean.
//
// A Group drives a RawNode of etcd-io/raft with three main goroutines. The loop is the only one that touches the
// RawNode. The appender makes log entries and votes durable. The applier hands committed entries to the
// StateMachine. The appender and the applier are the two storage threads of raft's AsyncStorageWrites:
// messages to each are handled in order, and none is lost.
//
// # Durable before sent
//
// Raft is safe only if a node never claims more than its disk holds. Every message that vouches for durable
// state (an acknowledgement of entries, a vote, a request for votes) is attached to the write that it depends on. The
// appender sends it after the sync of that write: see loop.dispatch and appender.appendAll. Messages that promise
// nothing, such as new entries on their way from the leader to its followers, leave at once, so that the leader
// and its followers write at the same time. After a failed write or sync nothing is sent, and the node stops.
//
// A log may be "synced late" (appendfsync everysec), which means that its syncs are deferred. Entries are then
// acknowledged as soon as the operating system has them: see losttail.go.
//
// # The outcome of a proposal
//
// The leader of a term T writes a proposal into the log together with the identity (origin, sequence) that the
// proposing node gave it. The proposing node applies the log like every node, so it finds its own proposal
// there and answers the client from its own apply. Terms never decrease along the log. So once the proposing
// node has applied an entry of a term later than T without having found the proposal, the proposal is not in the
// log, never will be, and can be proposed again. Until then its outcome is unknown. A new leader begins with an
// entry of its own term, which resolves all proposals of earlier terms.
//
// # Linearizable reads
//
// See Group.ReadBarrier.
//
// # Parts
//
// A Group consists of parts that own their state. The first block of fields in each part lists what the part may use,
// and assemble.go connects the parts. Begin with config.go (what a Group needs), group.go (start and stop), and
// loop.go and loop.go (the order in which the loop calls its parts).
//
// The loop drives these parts. Their comments name the few methods that other goroutines may call:
//
//	raftState      state.go       the RawNode, the role, and when each peer was last heard
//	outbox         outbox.go      raft's messages to peers
//	validator      validate.go    what is checked before raft sees a message
//	elections      elections.go   when this node votes and campaigns
//	ownPromise     lease.go     for how long this node withholds its vote
//	peerPromises   lease.go     for how long the other voters do, which bounds the lease
//	lostTail       losttail.go    elections after a power failure, by the rules of losttail.go
//	leaderTransfer transfer.go    transfers of leadership
//	priorities     transfer.go    which voter should lead
//	proposer       propose.go     the queue of proposals, and the entries that are made of them
//	forwarder      forward.go     a follower's proposals on their way to the leader
//	               forward.go: their arrival there
//	reads          read.go        read indexes, and the renewal of the lease
//	memberChanges  change.go      changes of members, with change.go and healing.go
//	announcer      announce.go    the addresses and versions in the log
//	logRetention   retention.go   how much of the log is kept for followers
//	durability     appender.go     which entries a majority has synced
//	healthMonitor  health.go      which members work, by their reports and this node's health.go
//	stepDown       stepdown.go    the end of a leader that holds the group back
//	spaceMonitor   space.go       free disk space
//	stateCheck     corruption.go  the comparison of state hashes
//	forkMonitor    halt.go        the halt after a loss of acknowledged writes, with timeline.go
//	leaderTrust    halt.go       the refusal of a leader that lacks durable entries
//	endpointSearch address.go   where the other members reach a member whose name is stale
//	departure      shutdown.go   when the group can spare this node, with shutdown.go and shutdown.go
//
// These parts have goroutines of their own:
//
//	appender        appender.go       writes the log, and installs snapshots
//	syncer          appender.go       performs the deferred syncs of the log
//	applier         applier.go        applies committed entries
//	snapshotter     snapshot.go       makes snapshots, and truncates the log
//	snapshotSender  snapshot.go  sends snapshots, with one goroutine for each
//	broadcaster     broadcast.go      sends messages that are not in the log
//
// The goroutines of the transport call these, through receive.go:
//
//	admission          admission.go          the handshake, with admission.go and admission.go
//	links              links.go              peers that are connected, unreachable or refused
//	founding           bootstrap.go           the wait before a new cluster is founded
//	snapshotReceiver   snapshot.go   receives and verifies snapshots
//	broadcastReceiver  broadcast.go  delivers broadcasts, and detects losses
//
// All goroutines share these:
//
//	lifecycle    group.go  stopping and failing
//	mailbox      mailbox.go    the input of the loop
//	peerSet      peers.go      the members, and sending frames to them
//	addressBook  address.go    where the members are
//	logIndexes   index.go      the commit index and the applied index
//	deliveries   delivery.go   the broadcasts that wait for receipts, with delivery.go
//	roleView     status.go       the published role and leader
//	lease        lease.go      the leader's lease
//	logClock     logtime.go    the time of the log
//	pendingSet   propose.go   this node's proposals that may be in the log
//	requests     request.go    requests that only the leader can serve
//
// The formats are in entry.go, membership.go, membership.go and version.go (log entries), and in frame.go and frame.go
// (frames between nodes). A Stepper runs a Group without goroutines, for simulations and for the data-driven tests in
// testdata. version1.go has what only cluster version 1 needs, and released.go the names that only other programs use.
//
// Package raftlog is raft's log on Pebble, package transport carries frames between nodes over TCP, and package
// internal/batching decides how long a round of entries waits for more proposals.
package raftnode
