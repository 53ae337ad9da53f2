package raftnode

import (
	"context"
	"time"

	pb "go.etcd.io/raft/v3/raftpb"

	"redoubt/internal/cluster/health"
	"redoubt/internal/cluster/history"
	"redoubt/internal/system/cpu"
	"redoubt/raftnode/transport"
)

// assemble creates a group's components and wires them together. No other file gives one component access to another.
// Order does not matter: nothing is running yet, and components are fields of the Group, so a pointer or method value
// taken early remains valid when its target is initialized later.
func assemble(cfg Config, stepped bool) *Group {
	g := &Group{cfg: cfg}
	g.disk.diskBudget = unlimitedDisk{}
	t := &timing{
		now:            cfg.Clock,
		tick:           cfg.TickInterval,
		requestTimeout: cfg.RequestTimeout,
		heartbeatTicks: cfg.HeartbeatTicks,
		electionTicks:  cfg.ElectionTicks,
	}
	l := &g.loop
	run := cfg.Rand()
	g.loop = loop{
		peers:         &g.peers,
		time:          t,
		life:          &g.life,
		mail:          &g.mail,
		index:         &g.index,
		view:          &g.view,
		clock:         &g.clock,
		incoming:      &g.incoming,
		appender:      &g.appender,
		applier:       &g.applier,
		syncer:        &g.syncer,
		broadcaster:   &g.broadcaster,
		links:         &g.links.states,
		seemsDown:     g.broadcastReceiver.seemsDown,
		priorities:    &g.priorities,
		durability:    &g.durability,
		space:         &g.space,
		check:         &g.check,
		endpoints:     &g.endpoints,
		shutdownGuard: &g.shutdownGuard,
		health:        &g.health,
		forks:         &g.forks,
		trust:         &g.trust,
		state: raftState{
			time:  t,
			self:  cfg.NodeID,
			ledAt: t.now(),
			heard: map[uint64]time.Duration{},
		},
	}
	g.life = lifecycle{
		logger:  cfg.Logger,
		mail:    &g.mail,
		stepped: stepped,
		ended:   make(chan struct{}),
		failed:  make(chan struct{}),
	}
	g.life.ctx, g.life.beginStop = context.WithCancel(context.Background())
	g.mail = mailbox{
		wake:   newSignal(),
		fences: map[uint64]uint64{},
	}
	g.peers = peerSet{
		self:      cfg.NodeID,
		clusterID: cfg.ClusterID,
		transport: cfg.Transport,
		process: processID{
			incarnation: cfg.Incarnation,
			run:         run,
		},
	}
	g.view = roleView{
		time:         t,
		logger:       cfg.Logger,
		stats:        &g.stats,
		changed:      cfg.Changed,
		onLeaderless: cfg.Timings.Leaderless,
	}
	g.lease = lease{
		time:     t,
		index:    &g.index,
		forReads: cfg.Lease,
		changed:  cfg.Changed,
	}
	g.clock = logClock{
		state:   &l.state,
		peers:   &g.peers,
		time:    t,
		logger:  cfg.Logger,
		wall:    cfg.Wall,
		rand:    cfg.Rand,
		reports: map[uint64]clockReport{},
	}
	g.requests = requests{
		state: &l.state,
		peers: &g.peers,
		time:  t,
		life:  &g.life,
		serve: l.serve,
	}
	g.assembleNetwork(t)
	g.assembleStorage(t)
	g.assembleConsensus(t)
	g.assembleMaintenance(t)
	g.assembleHealth(t, stepped)
	g.assembleHistory(t)
	// Responses addressed to this node's previous process may still arrive. Start from a random ID so that they do not
	// match a new request.
	l.reads.nextID = run
	g.requests.lastID.Store(run)
	g.handlers = g.frameHandlers()
	return g
}

// assembleNetwork creates the parts that deal with connections and broadcasts.
func (g *Group) assembleNetwork(t *timing) {
	cfg := &g.cfg
	l := &g.loop
	peers := &g.peers
	g.bootstrapGuard = bootstrapGuard{
		peers: peers,
		time:  t,
		life:  &g.life,
	}
	g.runs = runs{
		peers: map[uint64]*admitted{},
		last:  map[uint64]processID{},
	}
	g.deliveries = newDeliveries(peers, t)
	g.addresses = addressBook{
		peers: peers,
		time:  t,
		hints: cfg.Hints,
		own: clientAddrs{
			tls:         cfg.ClientTLSAddr,
			sentinel:    cfg.SentinelAddr,
			sentinelTLS: cfg.SentinelTLSAddr,
		},
	}
	g.addresses.init()
	var endpoints endpointTransport
	if tcp, ok := cfg.Transport.(*transport.TCP); ok {
		endpoints = tcp.Internal()
	}
	g.endpoints = endpointSearch{
		peers:     peers,
		time:      t,
		transport: endpoints,
	}
	g.admission = admission{
		peers:          peers,
		time:           t,
		life:           &g.life,
		runs:           &g.runs,
		addresses:      &g.addresses,
		bootstrapGuard: &g.bootstrapGuard,
		admitProgram:   cfg.Program.Admit,
		matchOf:        l.matchOf,
		incarnations:   &g.incarnations,
	}
	g.incarnations = incarnations{
		peers:    peers,
		index:    &g.index,
		log:      cfg.Log,
		listings: map[uint64]listing{},
		used:     map[uint64]uint64{},
	}
	g.links = links{
		peers:          peers,
		time:           t,
		logger:         cfg.Logger,
		log:            cfg.Log,
		life:           &g.life,
		addresses:      &g.addresses,
		bootstrapGuard: &g.bootstrapGuard,
		lost:           l.peerLost,
		yieldTo:        func(id uint64) { g.mail.call(func() { l.transfer.yieldTo(id) }) },
		index:          &g.index,
		states:         linkStates{peers: map[uint64]linkState{}},
	}
	g.broadcaster = broadcaster{
		peers:      peers,
		time:       t,
		life:       &g.life,
		wake:       newSignal(),
		deliveries: g.deliveries,
		askLeader:  g.requests.send,
		receiver:   &g.broadcastReceiver,
	}
	g.broadcastReceiver = broadcastReceiver{
		peers:   peers,
		time:    t,
		handler: cfg.Broadcasts,
		process: g.runs.current,
		missed:  cfg.Missed,
		index:   &g.index,
		links:   &g.links.states,
		leader:  func() uint64 { return g.view.get().Leader },
		sources: map[uint64]*broadcastSource{},
		detours: map[detour]time.Duration{},
	}
}

// assembleStorage creates the parts that write to the disk.
func (g *Group) assembleStorage(t *timing) {
	cfg := &g.cfg
	l := &g.loop
	peers := &g.peers
	g.incomingDir = incomingDir{
		fs:    cfg.FS,
		dir:   cfg.IncomingDir,
		clock: cfg.Clock,
	}
	g.incoming = snapshotReceiver{
		peers:    peers,
		logger:   cfg.Logger,
		fs:       cfg.transferFS(),
		machine:  cfg.Machine,
		mail:     &g.mail,
		stats:    &g.stats,
		ownSpace: cfg.Space,
		dir:      &g.incomingDir,
		timeline: &g.timeline,
	}
	g.appender = appender{
		peers:    peers,
		time:     t,
		logger:   cfg.Logger,
		log:      cfg.Log,
		life:     &g.life,
		mail:     &g.mail,
		index:    &g.index,
		view:     &g.view,
		stats:    &g.stats,
		onSync:   cfg.Timings.LogSync,
		writing:  &l.localHealth.appending,
		syncs:    &l.localHealth.syncs,
		incoming: &g.incomingDir,
		restore:  g.applier.restoreInOrder,
		disk:     &g.disk,
		syncer:   &g.syncer,
	}
	g.syncer = syncer{
		peers:   peers,
		time:    t,
		log:     cfg.Log,
		life:    &g.life,
		writing: &l.localHealth.syncing,
		syncs:   &l.localHealth.syncs,
		due:     newSignal(),
	}
	g.appender.queue.init()
	g.applier = applier{
		disk:            &g.disk,
		time:            t,
		peers:           peers,
		log:             cfg.Log,
		machine:         cfg.Machine,
		life:            &g.life,
		mail:            &g.mail,
		index:           &g.index,
		stats:           &g.stats,
		pending:         &g.pending,
		clock:           &g.clock,
		snapshots:       &g.snapshots,
		addresses:       &g.addresses,
		latency:         &l.localHealth.applies,
		hasReader:       cfg.KeepLog != nil,
		changed:         cfg.Changed,
		applyChange:     l.applyChange,
		reevaluateForks: g.forks.reevaluate,
		timeline:        &g.timeline,
		broadcaster:     &g.broadcaster,
		batch: applyBatch{
			origin:  peers.process.run,
			pending: &g.pending,
		},
	}
	g.applier.queue.init()
	g.snapshots = snapshotter{
		logger:          cfg.Logger,
		log:             cfg.Log,
		machine:         cfg.Machine,
		store:           cfg.Snapshots,
		life:            &g.life,
		index:           &g.index,
		stats:           &g.stats,
		logBytes:        cfg.SnapshotLogBytes,
		burstBytes:      cfg.SnapshotBurstBytes,
		ownSpace:        cfg.Space,
		disk:            &g.disk,
		freeBytes:       cfg.Room,
		onSnapshot:      cfg.Timings.Snapshot,
		truncationPoint: l.retention.truncationPoint,
		due:             newSignal(),
	}
}

// assembleConsensus creates the parts of the loop that deal with messages, elections, proposals and reads.
func (g *Group) assembleConsensus(t *timing) {
	cfg := &g.cfg
	l := &g.loop
	state := &l.state
	peers := &g.peers
	timedOut := func(since time.Duration) bool { return state.timedOut(since, g.health.isCutOff()) }
	sender := &snapshotSender{
		peers:     peers,
		logger:    cfg.Logger,
		fs:        cfg.transferFS(),
		machine:   cfg.Machine,
		store:     cfg.Snapshots,
		life:      &g.life,
		stats:     &g.stats,
		retention: &l.retention,
		timeline:  &g.timeline,
		create:    g.snapshots.create,
		running:   &g.snapshots.senders,
		isCorrupt: g.check.isCorrupt,
	}
	l.outbox = outbox{
		peers:          peers,
		time:           t,
		roundTrips:     &g.links.roundTrips,
		mayRequest:     l.elections.mayRequest,
		mayDelayCommit: l.proposer.mayDelayCommit,
		sendSnapshot:   sender.start,
		long: longMessages{
			Log:  cfg.Log,
			last: map[uint64]sentMessage{},
		},
		commitNotices: map[uint64]*pb.Message{},
	}
	l.validator = validator{
		state:       state,
		peers:       peers,
		time:        t,
		logger:      cfg.Logger,
		log:         cfg.Log,
		life:        &g.life,
		index:       &g.index,
		roundsBegun: l.reads.roundsBegun,
	}
	l.promise = ownPromise{
		time:   t,
		logger: cfg.Logger,
		log:    cfg.Log.Internal(),
		life:   &g.life,
	}
	g.promises = peerPromises{
		state:  state,
		time:   t,
		logger: cfg.Logger,
		peers:  map[uint64]peerPromise{},
	}
	l.elections = elections{
		state:          state,
		peers:          peers,
		time:           t,
		log:            cfg.Log,
		index:          &g.index,
		bootstrapGuard: &g.bootstrapGuard,
		isCorrupt:      g.check.isCorrupt,
		joined:         cfg.Joined,
		tail:           &l.tail,
		trust:          &g.trust,
		promise:        &l.promise,
		health:         &g.health,
		stepDown:       &l.stepDown,
	}
	l.tail = lostTail{
		explained: &g.awaitedVotes,
		state:     state,
		peers:     peers,
		time:      t,
		logger:    cfg.Logger,
		log:       cfg.Log,
		index:     &g.index,
	}
	l.transfer = leaderTransfer{
		state:           state,
		peers:           peers,
		time:            t,
		logger:          cfg.Logger,
		lease:           &g.lease,
		links:           &g.links.states,
		isCorruptMember: g.check.isCorruptMember,
		reliability:     g.shutdownGuard.reliability,
		priorities:      &g.priorities,
		health:          &g.health,
	}
	l.proposer = proposer{
		state:       state,
		peers:       peers,
		time:        t,
		index:       &g.index,
		pending:     &g.pending,
		entryHead:   g.clock.entryHead,
		timedOut:    timedOut,
		lacksQuorum: g.health.lacksQuorum,
		nextSeq:     1,
		logger:      cfg.Logger,
		check:       cfg.Check,
		forwarder:   &l.forwarder,
		forwards:    newForwardReceiver(state, peers, t),
	}
	l.forwarder = forwarder{
		state:   state,
		peers:   peers,
		pending: &g.pending,
	}
	l.reads = reads{
		state:             state,
		peers:             peers,
		time:              t,
		lease:             &g.lease,
		promises:          &g.promises,
		timedOut:          timedOut,
		sharesHistory:     l.tail.sharesHistory,
		flushCommitNotice: l.outbox.flushCommitNotice,
		sendTime:          g.clock.sendTime,
		isUnsettled:       g.forks.isUnsettled,
	}
}

// assembleMaintenance creates the parts of the loop that maintain the members, the log and the disk.
func (g *Group) assembleMaintenance(t *timing) {
	cfg := &g.cfg
	l := &g.loop
	state := &l.state
	peers := &g.peers
	transfer := l.transfer.start
	l.changes = memberChanges{
		state:           state,
		peers:           peers,
		time:            t,
		logger:          cfg.Logger,
		index:           &g.index,
		admitProgram:    cfg.Program.Admit,
		transfer:        transfer,
		isCorruptMember: g.check.isCorruptMember,
		logMember:       l.announcer.logMember,
		isCorrupt:       g.check.isCorrupt,
		isDisputed:      g.check.isDisputed,
		isHalted:        g.forks.isHalted,
		timeOfDay:       g.clock.timeOfDay,
		isLeaving:       g.shutdownGuard.isLeaving,
		isDependable:    g.health.isDependable,
		proof:           &l.proof,
		learners: learners{
			state:  state,
			peers:  peers,
			time:   t,
			log:    cfg.Log,
			rounds: map[uint64]*catchUp{},
		},
		replacements: replacements{
			state:      state,
			time:       t,
			hasHistory: g.incarnations.hasHistory,
		},
	}
	l.announcer = announcer{
		state:        state,
		peers:        peers,
		time:         t,
		logger:       cfg.Logger,
		addresses:    &g.addresses,
		links:        &g.links.states,
		raftAddr:     cfg.RaftAddr,
		clientAddr:   cfg.ClientAddr,
		program:      cfg.Program.Version,
		versionLimit: cfg.VersionLimit,
	}
	l.retention = logRetention{
		state:      state,
		peers:      peers,
		time:       t,
		logger:     cfg.Logger,
		log:        cfg.Log,
		logBytes:   cfg.SnapshotLogBytes,
		burstBytes: cfg.SnapshotBurstBytes,
		ownSpace:   cfg.Space,
		disk:       &g.disk,
		freeBytes:  cfg.Room,
		keep:       cfg.KeepLog,
		isHalted:   g.forks.isHalted,
		receivers:  map[uint64]receiver{},
	}
	g.durability = durability{
		state:  state,
		peers:  peers,
		time:   t,
		log:    cfg.Log,
		index:  &g.index,
		synced: map[uint64]Position{},
	}
	if cfg.KeepLog != nil {
		g.durability.requestSync = func() { g.requests.send(request{Sync: true}) }
	}
	g.priorities = priorities{
		state:    state,
		peers:    peers,
		time:     t,
		logger:   cfg.Logger,
		index:    &g.index,
		isFit:    l.isFitToLead,
		mustWait: func() bool { return l.changes.isPending() || l.stepDown.isBackingOff() },
		transfer: l.stepDown.transferByPriority,
		bids:     map[uint64]*bid{},
		offers:   map[uint64]offerHistory{},
	}
	g.SetPriority(cfg.Priority)
	g.shutdownGuard = shutdownGuard{
		peers:    peers,
		time:     t,
		index:    &g.index,
		view:     &g.view,
		requests: &g.requests,
		cleared:  make(chan struct{}),
		roll:     &g.roll,
		health:   &g.health,
	}
	g.roll = rollCall{
		peers:     peers,
		time:      t,
		links:     &g.links.states,
		isFit:     l.elections.mayTakeOver,
		answers:   map[uint64]rollCallReply{},
		isLeaving: func() bool { return g.shutdownGuard.isCleared() || g.priorities.hasWithdrawn() },
	}
	g.space = spaceMonitor{
		state:      state,
		peers:      peers,
		time:       t,
		logger:     cfg.Logger,
		ownSpace:   cfg.Space,
		disk:       &g.disk,
		lastStored: cfg.Log.LastIndex,
		reclaim:    g.snapshots.reclaim,
		reports:    map[uint64]spaceReport{},
	}
	g.check = stateCheck{
		state:         state,
		peers:         peers,
		time:          t,
		logger:        cfg.Logger,
		applied:       g.index.applied,
		hash:          cfg.Machine.Hash,
		transfer:      transfer,
		sharesHistory: l.tail.sharesHistory,
		follows:       g.trust.follows,
		bad:           map[uint64]bool{},
		persist: func(why string) bool {
			err := cfg.Log.MarkCorrupt(why)
			if err != nil {
				g.life.fail(err)
			}
			return err == nil
		},
	}
}

// assembleHistory creates the parts that detect lost writes.
func (g *Group) assembleHistory(t *timing) {
	cfg := &g.cfg
	g.timeline = ownTimeline{
		peers:   &g.peers,
		log:     cfg.Log,
		index:   &g.index,
		machine: cfg.Machine,
		durable: g.durability.last,
	}
	g.forks = forkMonitor{
		state:     &g.loop.state,
		peers:     &g.peers,
		time:      t,
		logger:    cfg.Logger,
		log:       cfg.Log,
		life:      &g.life,
		mail:      &g.mail,
		timeline:  &g.timeline,
		conflict:  g.trust.conflictReason,
		askLeader: g.requests.send,
		forget:    g.incarnations.forgetListing,
		rand:      cfg.Rand,
		addr:      cfg.RaftAddr,
		reports:   map[uint64]history.Report{},
	}
	if cfg.Log.Internal().AcceptedLoss() {
		g.forks.waived = cfg.Wall().UnixMilli()
	}
	g.trust = leaderTrust{
		state:   &g.loop.state,
		time:    t,
		logger:  cfg.Logger,
		log:     cfg.Log,
		forks:   &g.forks,
		life:    &g.life,
		started: t.now(),
	}
}

// assembleHealth creates the components that assess member health and act on the result.
func (g *Group) assembleHealth(t *timing, stepped bool) {
	cfg := &g.cfg
	l := &g.loop
	readCPU := cpu.Read
	if stepped { // a simulation must be repeatable
		readCPU = func() cpu.Stats { return cpu.Stats{} }
	}
	traffic := func(uint64) health.Traffic { return health.Traffic{Unknown: !stepped} }
	if tcp, ok := cfg.Transport.(*transport.TCP); ok {
		traffic = tcp.Internal().Traffic
	}
	l.localHealth = localHealth{
		time:     t,
		log:      cfg.Log,
		index:    &g.index,
		incoming: &g.incomingDir,
		machine:  cfg.Machine,
		readCPU:  readCPU,
	}
	g.health = healthMonitor{
		state:       &l.state,
		peers:       &g.peers,
		time:        t,
		links:       &g.links.states,
		localHealth: &l.localHealth,
		space:       &g.space,
		check:       &g.check,
		stepDown:    &l.stepDown,
		mayTakeOver: l.elections.mayTakeOver,
		syncsLate:   l.syncer.delaysNobody,
		traffic:     traffic,
	}
	l.stepDown = stepDown{
		state:    &l.state,
		time:     t,
		logger:   cfg.Logger,
		lease:    &g.lease,
		health:   &g.health.Assessment,
		report:   g.health.refresh,
		transfer: l.transfer.start,
	}
	l.proof = syncProbe{
		state: &l.state,
		time:  t,
	}
}
