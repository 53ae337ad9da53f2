package node

import (
	"cmp"
	"errors"
	"fmt"
	"time"

	"go.uber.org/zap"

	"redoubt/fsm"
	"redoubt/internal/cluster/history"
	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/command"
	"redoubt/internal/node/backup"
	"redoubt/internal/node/catchup"
	"redoubt/internal/node/datadir"
	"redoubt/internal/node/disk"
	"redoubt/internal/node/join"
	"redoubt/internal/node/lane"
	"redoubt/internal/node/maintenance"
	"redoubt/internal/node/oneline"
	"redoubt/internal/node/replica"
	"redoubt/internal/node/request"
	"redoubt/internal/node/settings"
	"redoubt/internal/storage/bulk"
	"redoubt/internal/storage/damage"
	"redoubt/internal/system/await"
	"redoubt/internal/system/clock"
	"redoubt/internal/system/failpoint"
	"redoubt/internal/system/gctune"
	"redoubt/internal/system/memory"
	"redoubt/raftnode"
	"redoubt/raftnode/raftlog"
	"redoubt/snapshot"
)

// prepareOn opens the data directory and creates the components that exist before Load.
func prepareOn(p platform, cfg Config) (*Node, error) {
	table, err := command.NewTable(cfg.Commands...)
	if err != nil {
		return nil, errors.Join(err, cfg.closeListener())
	}
	space := disk.NewMonitor(cfg.DataDir, cfg.MinFreeDisk, cfg.DiskUsage, cfg.Logger)
	cfg.shortOfSpace = space.Tight()
	watchdog := &disk.Watchdog{FS: space.Guard(p.fs)}
	dir, auditor, err := openAudited(watchdog, p.rand, cfg)
	if err != nil {
		return nil, oneline.Error(errors.Join(space.Explain(err), cfg.closeListener()))
	}
	if cfg.shortOfSpace {
		space.NoteRows(dir.LogBytes()) // all of it may have to be replayed
	}
	peers, err := listen(p, &cfg, dir.HasPeers())
	if err != nil {
		return nil,
			oneline.Error(errors.Join(fmt.Errorf("listen for peers: %w", err), dir.Close(), cfg.closeListener()))
	}
	if p.clock == nil {
		p.clock = clock.Steady()
	}
	n := &Node{
		cfg:      cfg,
		platform: p,
		id:       dir.Identity(),
		table:    table,
		dir:      dir,
		space:    space,
		peers:    peers,
		watchdog: watchdog,
		timings:  newTimings(cfg.Logger),
		catchUp:  catchup.NewTracker(p.clock, cfg.RequestTimeout),
	}
	n.marker = &damageMarker{
		dir:      dir,
		selfHeal: cfg.SelfHeal,
	}
	n.auditor = auditor
	n.life = newLifecycle(n.close)
	n.offer = settings.NewOffer(cfg.clusterSettings())
	n.joinGate = join.NewGate(cfg.Secrets, p.clock)
	n.hub = &hub{
		self:     n.id.NodeID,
		settings: n.offer,
	}
	n.relays = newRelays(peers, n.id, &cfg, p.clock, n.life)
	n.lane = lane.New(table, p.clock, cfg.RequestTimeout)
	n.state = replica.New(dir, n.stateOptions(), table.Newest(), func(took time.Duration) {
		n.timings.record(nodeinfo.EventApply, took)
		n.lane.NoteApply(took)
	})
	n.state.Meter = n.lane
	n.state.CheckFlush = space.CheckFlush
	n.state.NoteRows = space.NoteRows
	n.state.NoteDiskWait = n.timings.recorder(nodeinfo.EventDiskRead)
	if !p.deterministic { // a simulation cannot sleep
		n.bulk = bulk.NewBudget(n.life.ctx)
	}
	n.state.Bulk = n.bulk
	n.shard = &shardNode{
		self:    n.id.NodeID,
		state:   n.state,
		changed: &n.changed,
		closing: n.life.ctx,
		clock:   p.clock,
		rand:    p.rand,
		timeout: cfg.RequestTimeout,
	}
	n.link = n.newLink()
	n.shard.view = n.Shards().View
	n.keeper = n.newShardKeeper()
	table.OnPanic(n.timings.recordPanic)
	n.catchUp.SetMaxStaleness(cfg.MaxStaleness)
	n.readOnly.Store(cfg.ReplicaReadOnly)
	n.takeEndpoints()
	n.answerInquiries()
	return n, nil
}

// load opens the log and the state, and starts the Raft group. It returns the background tasks of the node, which have
// yet to be started.
func (n *Node) load() ([]task, error) {
	defer n.watchdog.Stop()
	if err := failpoint.OpenBefore.Err(); err != nil {
		return nil, err
	}
	founders := n.cfg.Cluster
	if len(founders) == 0 {
		founders = map[uint64]string{n.id.NodeID: n.cfg.RaftAdvertise}
	}
	meta, err := raftnode.InitialMembershipUpTo(n.cfg.MaxClusterVersion, n.id.ClusterID, datadir.Founders(founders))
	if err != nil {
		return nil, err
	}
	// The log and the state are opened concurrently, since each may take seconds. They are independent until the group
	// compares their positions. On a full disk the state comes first, because opening it removes unfinished tables.
	logOpened := make(chan error, 1)
	openLog := func() { logOpened <- n.openLog() }
	inTurn := n.platform.deterministic || n.cfg.shortOfSpace
	if !inTurn {
		go openLog()
	}
	err = n.state.Load(meta)
	if inTurn {
		openLog()
	}
	if err := errors.Join(<-logOpened, err); err != nil {
		return nil, err
	}
	if n.IsClosing() {
		return nil, nodeinfo.ErrClosed
	}
	if err := n.initializeLog(); err != nil {
		return nil, err
	}
	if err := n.state.SetLog(n.log); err != nil {
		return nil, err
	}
	if err := n.cfg.adjustQuarantine(n.dir); err != nil {
		return nil, err
	}
	return n.openGroup()
}

// stateOptions returns the options of every fsm.Machine of this node, except for its directory.
func (n *Node) stateOptions() fsm.Options {
	clock, timings := n.platform.clock, n.timings
	return fsm.Options{
		CacheBytes:      n.cfg.CacheBytes,
		BlockCacheBytes: n.cfg.blockCacheBytes(),
		RowInfoBytes:    n.cfg.headerBytes(),
		BufferBytes:     stagger(n.id.NodeID, n.cfg.bufferBytes()),
		MemTableBytes:   n.cfg.stateMemTable(),
		UnitMB:          n.cfg.unitMB(),
		OpenTables:      openTables(openFilesMax()),
		Sizes:           n.platform.sizes,
		NoCompactions:   n.platform.deterministic,
		CheckMeta: func(meta []byte) error {
			_, err := raftnode.StateVersion(meta)
			return err
		},
		Exec:            n.table.Exec,
		Observer:        n.hub,
		ReadTimestamp:   n.timestamps.next,
		Failed:          func(err error) { n.life.fail(fmt.Errorf("state: %w", err)) },
		Panicked:        func(cause any, stack []byte) { timings.recordPanic("a command", cause, stack) },
		Prefetcher:      n.table.Prefetches,
		LongRow:         memory.MakeRoom,
		MemoryShort:     memory.Short,
		MemoryExhausted: gctune.Exhausted,
		Clock:           func() int64 { return int64(clock()) },
		Logger:          pebbleLogger{n.cfg.Logger.Sugar(), n.marker, n.space},
		Events:          timings.engine(),
	}
}

// openLog opens the Raft log, or creates it on the first start.
func (n *Node) openLog() (err error) {
	expect := raftlog.ExpectNothing
	switch {
	case n.id.UpToDate():
		expect = raftlog.ExpectNote
	case n.id.Initialized:
		expect = raftlog.ExpectLog
	}
	accept := n.cfg.AcceptLoss
	hasPeers := n.dir.HasPeers()
	dir := n.dir.Path(datadir.LogDir)
	if accept {
		n.cfg.Logger.Warn("accepting the loss of acknowledged writes that may be missing from the log")
	}
	if err := datadir.CheckManifest(n.dir.FS(), dir); expect != raftlog.ExpectNothing && err != nil {
		return err
	}
	n.log, err = raftlog.Open(raftlog.Options{
		FS:            n.dir.FS(),
		Dir:           dir,
		Boot:          n.platform.boot(),
		TailBytes:     cmp.Or(n.platform.sizes.LogTail, n.cfg.logTailBytes()),
		MemTableBytes: cmp.Or(n.platform.sizes.LogMemTable, n.cfg.logMemTable()),
		Logger:        pebbleLogger{n.cfg.Logger.Sugar(), n.marker, n.space},
		BeforePieces:  n.dir.RecordPieces,
		Expect:        expect,
		AcceptLoss:    accept && !hasPeers,
		Stall:         n.timings.recordLogStall,
		Failed:        n.life.fail,
	})
	if err != nil || !accept || !hasPeers {
		return err
	}
	if n.log.Incomplete() == 0 {
		return errors.New("a node with other members must not accept a loss: replace it instead (RAFT REPLACE)")
	}
	return n.log.AcceptEnd()
}

// initializeLog bootstraps the log on first startup. From then on a missing log or state counts as damage, and the log
// is only recreated if the operator has accepted the loss.
func (n *Node) initializeLog() error {
	id := n.dir.Identity()
	dir := n.dir.Path(datadir.LogDir)
	switch pos, _ := n.state.State(); {
	case !n.log.Empty() && id.UpToDate():
		return nil
	case !n.log.Empty():
		return n.dir.MarkInitialized()
	case !id.Initialized:
	case !n.cfg.AcceptLoss:
		return damage.Errorf("%s is empty or missing: the data directory is damaged", dir)
	case pos.Index <= raftlog.InitialPosition.Index:
		return fmt.Errorf("all data would be lost: the state is empty without the log, since there was no snapshot "+
			"yet. Put the files that were in %s back", dir)
	default:
		n.cfg.Logger.Warn("the log is gone: this node has what its state holds, and everything later is lost",
			zap.Uint64("index", pos.Index))
	}
	bootstrap := n.log.Bootstrap
	if len(id.Members) > 0 {
		bootstrap = n.log.BootstrapEmpty
	}
	if err := bootstrap(); err != nil {
		return err
	}
	return n.dir.MarkInitialized()
}

// openGroup starts this node's member of the Raft group, and returns the background tasks.
func (n *Node) openGroup() (tasks []task, err error) {
	cfg := &n.cfg
	id := n.id.NodeID
	table := n.table
	snapshots, err := snapshot.OpenStore(n.dir.FS(), n.dir.Path(datadir.SnapshotDir))
	if err != nil {
		return nil, err
	}
	program, err := describeCommands(table, cfg.CommandSet, id, n.state.Settings)
	if err != nil {
		return nil, err
	}
	tick := cfg.HeartbeatInterval / ticksPerHeartbeat
	group := raftnode.Config{
		NodeID:             id,
		ClusterID:          n.id.ClusterID,
		Incarnation:        n.id.Incarnation,
		Joined:             len(n.id.Members) > 0,
		RaftAddr:           cfg.RaftAdvertise,
		ClientAddr:         cfg.ClientAdvertise,
		ClientTLSAddr:      cfg.ClientTLSAdvertise,
		SentinelAddr:       cfg.SentinelAdvertise,
		SentinelTLSAddr:    cfg.SentinelTLSAdvertise,
		Hints:              cfg.Cluster,
		Founder:            hasFixedAddress(n.peers, cfg),
		Log:                n.log,
		Machine:            n.state,
		StateDir:           n.dir.Path(n.state.Name()),
		Snapshots:          snapshots,
		IncomingDir:        n.dir.Path(datadir.IncomingDir),
		FS:                 n.dir.FS(),
		TransferFS:         n.state.TransferFS(),
		Transport:          n.peers,
		Logger:             cfg.Logger.Named("raft"),
		Wall:               n.platform.wall,
		Clock:              n.platform.clock,
		Rand:               n.platform.rand,
		TickInterval:       tick,
		HeartbeatTicks:     ticksPerHeartbeat,
		ElectionTicks:      int(cfg.ElectionTimeout / tick),
		RequestTimeout:     cfg.RequestTimeout,
		SnapshotLogBytes:   stagger(id, cfg.SnapshotLogBytes),
		SnapshotBurstBytes: stagger(id, cfg.snapshotBurstBytes),
		Space:              n.space.Level,
		Room:               n.space.Available,
		Lease:              cfg.Reads != ReadsLinearizable,
		Priority:           cfg.LeaderPriority,
		Broadcasts:         n.hub,
		Missed:             n.hub.missed,
		Listens:            n.hub.listens,
		Program:            program,
		VersionLimit:       cfg.MaxClusterVersion,
		Changed:            n.changed.fire,
		Timings:            n.timings.group(n.bulk),
		// Validate forwarded writes before logging them, because an invalid entry would stop every node.
		Check: func(payload []byte) error { return fsm.EachCall(payload, table.CheckLogged) },
		// The node must be fully assembled before the group runs, because the group calls into the server, which may
		// use the node.
		Begin: func(g *raftnode.Group) { tasks = n.assemble(g, snapshots) },
	}
	if err := n.connectArchiver(&group); err != nil {
		return nil, err
	}
	n.connectQuarantine(&group)
	if _, err = n.platform.group(group); err != nil {
		n.group = nil // Begin may have set it, but the group is not running
	}
	return tasks, err
}

// assemble creates the components that depend on the Raft group, and returns the background tasks.
func (n *Node) assemble(g *raftnode.Group, snapshots *snapshot.Store) []task {
	cfg := &n.cfg
	p := n.platform
	state := n.state
	closing := n.life.ctx
	if p.waits == nil {
		p.waits = request.Blocking{
			Group:   g,
			Closing: closing.Done(),
		}
	}
	g.SetDisk(n.space)
	g.OnHint(func(samples []byte) { state.Machine().CountReads(samples) })
	writer := &request.Writer{
		Group:   g,
		State:   state,
		Waits:   p.waits,
		Closing: closing,
		Timeout: cfg.RequestTimeout,
	}
	proposer := maintenance.NewProposer(writer.WriteChore, p.clock, cfg.Logger)
	sweeper := &maintenance.Sweeper{
		Proposer:  proposer,
		Memory:    state.Memory,
		Due:       n.expireDue,
		Allowance: n.space.DeletionAllowance,
		AwaitDisk: func() bool { return n.space.AwaitAllowance(closing) },
		MayBuild:  n.mayBuildIndexes,
		Load:      n.loadExpired,
		Sleep:     func(d time.Duration) { await.Sleep(closing, d) },
	}
	scrub := &scrubber{
		check:    state.Check,
		restored: state.Restored,
		bulk:     n.bulk,
		isShort:  func() bool { return n.space.Level() != raftnode.SpaceOK },
		group:    g,
		closing:  closing,
		logger:   cfg.Logger,
	}
	n.marker.attach(g.OwnReport)
	n.hub.group = g
	n.deliveries.group = g
	n.relays.members = g.Peers
	n.relays.health = g.Health
	n.timestamps.self = n.id.NodeID
	n.timestamps.group = g
	n.versions = &versions{
		id:        n.id,
		limit:     cfg.MaxClusterVersion,
		table:     n.table,
		group:     g,
		state:     state,
		proposer:  proposer,
		leading:   n.Leading,
		waits:     p.waits,
		clock:     p.clock,
		closing:   closing,
		heartbeat: cfg.HeartbeatInterval,
		timeout:   cfg.RequestTimeout,
		logger:    cfg.Logger,
	}
	n.requests = request.NewExecutor(request.Config{
		Table:         n.table,
		Group:         g,
		State:         state,
		Loader:        state,
		Writer:        writer,
		Lane:          n.lane,
		Disk:          n.space,
		Versions:      n.versions,
		Keeper:        n.keeper,
		Freshness:     n.catchUp,
		AdvanceTime:   sweeper.AdvanceTime,
		Reclaim:       sweeper.Reclaim,
		Publish:       func(m fsm.Message) { n.hub.publish(m) },
		LocalReads:    cfg.Reads == ReadsLocal,
		RefusesWrites: n.refusesWrites,
		Quarantine:    n.quarantine,
		Repairer:      n.connectRepairer(g),
		DraftBytes:    p.sizes.Draft,
		AllowanceMax:  p.sizes.Allowance,
		Logger:        cfg.Logger,
	})
	n.backups = backup.NewManager(backup.Env{
		FS:         n.bulk.FS(n.dir.FS()),
		Dir:        n.dir.Path(datadir.BackupDir),
		Checkpoint: state.Checkpoint,
		Shards:     n.shardCount,
		Logger:     cfg.Logger,
		Origin: func() backup.Origin {
			id, _ := n.shardNumber()
			own := history.Copy{Timeline: g.Timeline(), Descent: n.id.Descent}
			return backup.Origin{Epochs: own.AllEpochs(), Shard: id}
		},
		NewHeader: func() backup.Header {
			return backup.Header{
				ID:        p.rand() | 1,
				ClusterID: n.id.ClusterID,
				NodeID:    n.id.NodeID,
				Time:      g.TimeOfDay().UTC(),
			}
		},
	})
	watchdog := &replica.Watchdog{
		Replica: state,
		Logger:  cfg.Logger,
	}
	n.recent = newRecentFaults(n.dir.Elections())
	n.reporter = &reporter{
		lane:          n.lane,
		stuckEntry:    watchdog.StuckEntry,
		archive:       n.archiver.Status,
		id:            n.id,
		group:         g,
		state:         state,
		space:         n.space,
		catchUp:       n.catchUp,
		versions:      n.versions,
		leading:       n.Leading,
		heartbeat:     cfg.HeartbeatInterval,
		refusesWrites: n.refusesWrites,
		awaited:       n.restoreAwaits,
		machine:       cfg.Machine,
		recent:        n.recent,
	}
	late, _ := cfg.RaftListener.(*lateListener)
	n.raft = &raftCommand{
		group:    g,
		reporter: n.reporter,
		backups:  n.backups,
		scrubber: scrub,
		reads:    cfg.Reads,
		timeout:  cfg.RequestTimeout,
		shards:   n.Shards(),
		archiver: n.archiver,
		members: &memberCommands{
			group:   g,
			gate:    n.joinGate,
			late:    late,
			link:    n.link,
			timeout: cfg.RequestTimeout,
		},
	}
	endRollovers, rolloverAwaits := n.newRollover()
	n.raft.rolloverAwaits = rolloverAwaits
	n.shard.group = g
	n.shard.log = n.log
	n.shard.waits = p.waits
	n.shard.requests = n.requests
	n.shard.versions = n.versions
	n.shard.reporter = n.reporter
	n.shard.syncAll = func(timeout time.Duration) error {
		_, err := g.SyncAll(timeout)
		return err
	}
	n.group = g
	return append(n.backgroundTasks(sweeper, scrub, snapshots, watchdog), endRollovers)
}
