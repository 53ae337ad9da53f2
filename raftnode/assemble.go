package raftnode

import (
	"go.uber.org/zap"

	"redoubt/raftnode/raftlog"
)

// components lists the parts of a group, each with the file that explains it. The loop notifies them in this order, so
// a component sees on each tick what those above it have just decided.
func (g *Group) components() []component {
	l := &g.loop
	return []component{
		// Foundations.
		&g.life,      // group.go: starts and stops the goroutines
		&g.mail,      // mailbox.go: carries work to the loop
		&g.peers,     // peers.go: knows the members, and sends frames
		&g.view,      // status.go: publishes the role and the leader
		&g.requests,  // request.go: carries administrative requests to the leader
		&l.validator, // validate.go: checks incoming raft messages
		&l.outbox,    // outbox.go: suppresses redundant outgoing ones

		// Elections and leases.
		&l.elections,      // elections.go: ticks raft, and restricts voting and campaigning
		&g.bootstrapGuard, // bootstrap.go: delays a new cluster's first election
		&g.lease,          // lease.go: knows how long no other node can be elected
		&l.promise,        // lease.go: withholds this node's vote during a lease
		&g.promises,       // lease.go: knows how long the peers withhold theirs

		// Writes and reads.
		&l.proposer,  // propose.go: batches proposals into commit rounds
		&l.forwarder, // forward.go: sends a follower's proposals to the leader
		&g.appender,  // appender.go: writes the log
		&g.applier,   // applier.go: applies committed entries
		&l.reads,     // read.go: obtains indexes for linearizable reads

		// Membership.
		&l.announcer, // announce.go: logs addresses, and raises the cluster version
		&l.changes,   // change.go, healing.go: adds, removes, promotes and replaces members
		&l.proof,     // health.go: checks that the remaining voters can sync

		// Snapshots.
		&l.retention,   // retention.go: decides how much log to keep
		&g.snapshots,   // snapshot.go: makes snapshots, and truncates the log
		&g.outgoing,    // snapshot.go: sends them
		&g.incoming,    // snapshot.go: receives them
		&g.incomingDir, // snapshot.go: holds one until it is installed

		// Health and leadership.
		&l.localHealth, // health.go: measures the disk, the applier and the CPU
		&g.health,      // health.go: exchanges the measurements, and assesses the members
		&l.stepDown,    // stepdown.go: replaces a leader that is stalled or slow
		&l.transfer,    // transfer.go: hands leadership over
		&g.priorities,  // transfer.go: moves leadership to the preferred voter
		&g.check,       // corruption.go: compares state hashes
		&g.space,       // space.go: limits writes when disks fill up

		// Messages that bypass the log.
		&g.broadcaster,       // broadcast.go: sends them
		&g.broadcastReceiver, // broadcast.go: receives them, and detects losses
		&g.deliveries,        // delivery.go: waits for receipts

		// Time and durability.
		&g.clock,      // logtime.go: keeps log time, which drives key expiry
		&g.syncer,     // appender.go: performs deferred syncs
		&g.durability, // appender.go: tracks what a majority has synced

		// Lost writes.
		&g.timeline, // timeline.go: describes this node's history
		&g.forks,    // halt.go: halts the node if histories have forked
		&g.trust,    // halt.go: rejects a leader that lacks durable entries
		&l.tail,     // losttail.go: restricts elections after a power failure

		// Connections.
		&g.admission,    // admission.go: checks handshakes
		&g.incarnations, // admission.go: knows which data directory is the member
		&g.runs,         // admission.go: knows which process is the member
		&g.links,        // links.go: tracks connections, and acts on refusals
		&g.addresses,    // address.go: tells the transport whom to dial
		&g.endpoints,    // address.go: finds members whose names are stale

		// Shutdown.
		&g.roll,          // shutdown.go: finds out who runs, and who wants to stop
		&g.shutdownGuard, // shutdown.go: decides when this node is safe to stop
	}
}

// component is a part of a Group. The first block of its fields lists its dependencies, and its comment says which
// goroutine owns it. To add one, give it a field in Group, or in loop if no other goroutine uses it, and list it in
// components. The loop then calls those methods of the observer interfaces below that the component implements.
type component interface {
	// wire initializes the component, and is the only place where it may take dependencies from the Group. Of those
	// that are wired later it may take only pointers and method values, which stay valid because they are fields.
	wire(g *Group)
}

type (
	// tickObserver handles its timeouts, renewals and retries every Config.TickInterval.
	tickObserver interface{ tick() }
	// termObserver drops what was valid only in the previous term.
	termObserver interface{ newTerm() }
	// memberObserver drops what it knows about a member that has been removed or replaced.
	memberObserver interface{ forget(id uint64) }
)

// notify calls f with each component that is an Observer.
func notify[Observer any](components []component, f func(Observer)) {
	for _, c := range components {
		if o, ok := c.(Observer); ok {
			f(o)
		}
	}
}

// shared holds the dependencies that most components have. All of them are safe for concurrent use.
type shared struct {
	peers  *peerSet
	time   *timing
	logger *zap.Logger
	log    *raftlog.Log
	life   *lifecycle
	mail   *mailbox
	index  *logIndexes
	stats  *Stats
}

func (g *Group) shared() shared {
	return shared{
		peers:  &g.peers,
		time:   &g.time,
		logger: g.cfg.Logger,
		log:    g.cfg.Log,
		life:   &g.life,
		mail:   &g.mail,
		index:  &g.index,
		stats:  &g.stats,
	}
}

// assemble returns a group whose components are wired together, but not started.
func assemble(cfg Config, stepped bool) *Group {
	g := &Group{cfg: cfg, time: newTiming(cfg)}
	g.life.stepped = stepped
	g.disk.diskBudget = unlimitedDisk{}
	g.loop.wire(g)
	for _, c := range g.components() {
		c.wire(g)
	}
	g.handlers = g.frameHandlers()
	return g
}
