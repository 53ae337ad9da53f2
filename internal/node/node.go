// Package node is the inside of a redoubt.Node: one replica, from its data directory to the raft group. Each
// part has a file, and its own state where it has any:
//
//	node.go, config.go     open, run and close a node
//	do.go, nonblocking.go  execute requests: by the log, or as reads
//	replica.go             the state machine that raft drives, and its replacement by a snapshot
//	datadir.go             files, identity and lock of the data directory; manifest.go checks those of Pebble
//	evict.go, expire.go    delete keys, as the leader
//	space.go, reclaim.go   free disk space, and space that deletes have freed
//	flush.go               write out the state, so that a start has little to repeat
//	staleness.go, scrub.go how old the state may be, and whether it is damaged
//	catchup.go, relay.go   whether the node is behind, and who serves its clients then
//	raftcommand.go         the RAFT command; raftmembers.go has the part that changes the members
//	join.go, joinproof.go  join a cluster, and admit a node that knows the cluster's secret
//	version.go             raise the versions of the cluster and of the program's commands
//	founding.go            let the first writes of a new cluster wait for that
//	commandset.go          compare the program's commands with those of other nodes
//	backup.go, restore.go  back up, and start from a backup
//	recover.go, skip.go    make a new cluster of a stopped node; pass over an entry that no node can execute
//	replacement.go         replace all that a data directory holds, or nothing
//	subscribe.go, broadcast.go, changes.go  what other parts of the program learn from the node
//	openfiles.go           how many tables may be open; memory.go plans how much memory a node takes
//	figures.go, timings.go measurements
//
// sim_test.go runs clusters of these nodes on simulated clocks, disks and networks.
package node

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"go.uber.org/zap"

	"redoubt/fsm"
	"redoubt/internal/clock"
	"redoubt/internal/command"
	"redoubt/internal/failpoint"
	"redoubt/internal/memory"
	"redoubt/internal/scheduling"
	"redoubt/raftnode"
	"redoubt/raftnode/raftlog"
	"redoubt/raftnode/transport"
	"redoubt/snapshot"
)

const (
	// stateMemTable is small, so that the top of the memtable's skip list stays in the processor's caches.
	// With 8 to 16 MiB, pipelined SETs were 5 to 8 % faster than with 64 MiB.
	stateMemTable = 16 << 20
	// logMemTable is for the rows of entries. Their data stay in the write-ahead log.
	logMemTable = 4 << 20
	// handOver bounds the wait for another leader when a node stops.
	handOver = 2 * time.Second
)

// Node is one replica. Its methods may be called by any number of goroutines.
type Node struct {
	cfg              Config
	platform         platform
	table            *command.Table
	dir              *dataDir
	log              *raftlog.Log
	state            *replica
	peers            raftnode.Transport
	group            *raftnode.Group // nil until Load has opened the data
	snapshots        *snapshot.Store
	space            *diskSpace
	backups          backups
	timings          *timings
	room             room
	drafting         chan struct{} // has room for one large call: see runLarge
	logger           *zap.Logger
	challenges       *challenges
	late             *lateListener // nil if the node listens from the start
	broken           chan error    // errors of the log in the background
	broadcastHandler atomic.Pointer[command.BroadcastHandler]

	subscribers subscribers
	changed     signal        // the leader or the members
	panics      atomic.Uint64 // see Figures

	loading      sync.Mutex      // held by Load while it works
	opened       context.Context // ends when Load has opened the data, and not before: what waits for that uses group
	noteOpened   context.CancelFunc
	clock        func() time.Duration // never goes back
	freshAt      atomic.Int64         // by clock, see trackStaleness; 0: never
	maxStaleness atomic.Int64         // ns, see Config
	catchUp      catchUp
	founding     founding
	relays       relays

	proposals sync.Pool // *raftnode.Proposal
	ctx       context.Context
	closing   context.CancelFunc
	closed    func() error // close, once
	stopped   sync.WaitGroup
}

// Open starts a node on its data directory, which it creates on the first start. It returns before there is a
// leader: requests wait for one.
func Open(cfg Config) (*Node, error) {
	n, err := Prepare(cfg)
	if err != nil {
		return nil, err
	}
	if err := n.Load(); err != nil {
		return nil, err
	}
	return n, nil
}

// Prepare locks the data directory, and listens for other nodes. Until Load, the node only relays clients to them. It
// neither hears nor answers the others, so it votes for nobody and acknowledges nothing.
func Prepare(cfg Config) (*Node, error) {
	cfg, err := cfg.remember().withDefaults()
	if err != nil {
		return nil, err
	}
	return prepareOn(system, cfg)
}

// Load opens the data and starts the node. After an error the node is closed. If Close is called meanwhile, it waits for
// Load: the lock of the data directory must last as long as anything uses the directory.
func (n *Node) Load() error {
	if err := n.start(); err != nil {
		return oneLine(errors.Join(err, n.Close()))
	}
	return nil
}

func (n *Node) start() error {
	n.loading.Lock()
	defer n.loading.Unlock()
	if n.ctx.Err() != nil {
		return command.ErrClosed
	}
	if err := n.load(); err != nil {
		return err
	}
	n.watchFounding()
	n.stopped.Add(12)
	go n.awaitStart()
	go n.raiseVersions()
	go n.trackStaleness()
	go n.scrub()
	go n.watchSpace()
	go n.reclaim()
	go n.flush()
	go n.expire()
	go n.evict()
	go n.watch()
	go n.watchStuck()
	go n.warm()
	go n.warmInfos()
	n.noteOpened()
	return nil
}

// Opened returns a channel that is closed when Load has opened the data. If it fails to, the channel stays open.
func (n *Node) Opened() <-chan struct{} { return n.opened.Done() }

// openOn opens a node on a platform, without its background work.
func openOn(p platform, cfg Config) (*Node, error) {
	n, err := prepareOn(p, cfg)
	if err != nil {
		return nil, err
	}
	if err := n.load(); err != nil {
		return nil, oneLine(errors.Join(err, n.Close()))
	}
	return n, nil
}

func prepareOn(p platform, cfg Config) (*Node, error) {
	table, err := command.NewTable(cfg.Commands...)
	if err != nil {
		return nil, errors.Join(err, cfg.closeListener())
	}
	n := &Node{timings: newTimings(), cfg: cfg, table: table, logger: cfg.Logger, platform: p,
		broken: make(chan error, 1), drafting: make(chan struct{}, 1), challenges: newChallenges()}
	if n.clock = p.clock; n.clock == nil {
		n.clock = clock.Steady()
	}
	n.catchUp.started, n.relays.opening = make(chan struct{}), make(chan struct{}, openingMax)
	n.closed = sync.OnceValue(n.close)
	n.table.OnPanic(n.notePanic)
	n.SetMaxStaleness(cfg.MaxStaleness)
	n.ctx, n.closing = context.WithCancel(context.Background())
	n.opened, n.noteOpened = context.WithCancel(context.Background())
	n.proposals.New = func() any { return raftnode.NewProposal() }
	if n.dir, err = openDataDir(p.fs, p.rand, cfg); err != nil {
		return nil, oneLine(errors.Join(err, cfg.closeListener()))
	}
	if err := n.listen(); err != nil {
		return nil, oneLine(errors.Join(fmt.Errorf("listen for peers: %w", err), n.dir.lock.Close(), cfg.closeListener()))
	}
	n.state = newReplica(n.dir, n.stateOptions(), n.timings, table.Newest(), &n.subscribers)
	n.state.broadcast = n.Broadcast
	return n, nil
}

// platform is everything that a node takes from outside: files, clocks, random numbers, the network.
// Simulations have others.
type platform struct {
	fs     vfs.FS
	rand   func() uint64        // for ids and seeds
	wall   func() time.Time     // of day
	clock  func() time.Duration // never goes back; nil: the system's
	listen func(Config) (raftnode.Transport, error)
	group  func(raftnode.Config) (*raftnode.Group, error)
	boot   func() string // identifies the time since the machine has started; nil: nothing does
	still  bool          // Pebble compacts nothing by itself
}

var system = platform{
	fs:     scheduling.CountDiskWaits(linkingFS{vfs.Default}),
	rand:   rand.Uint64,
	wall:   clock.Wall,
	boot:   clock.Boot,
	listen: listenTCP,
	group:  raftnode.Open,
}

// load opens the log and the state, and joins the raft group.
func (n *Node) load() error {
	if err := failpoint.OpenBefore.Err(); err != nil {
		return err
	}
	id, founders := n.dir.id, n.cfg.Cluster
	if len(founders) == 0 {
		founders = map[uint64]string{id.NodeID: n.cfg.RaftAdvertise}
	}
	meta, err := raftnode.InitialMembership(id.ClusterID, membersOf(founders))
	if err != nil {
		return err
	}
	// They are opened at the same time, since each may take seconds. Neither looks at the other one before the group
	// compares them.
	logOpened := make(chan error, 1)
	openLog := func() { logOpened <- n.openLog() }
	if n.platform.still {
		openLog()
	} else {
		go openLog()
	}
	err = n.state.load(meta)
	if err := errors.Join(<-logOpened, err); err != nil {
		return err
	}
	if n.ctx.Err() != nil {
		return command.ErrClosed
	}
	if err := n.initialize(); err != nil {
		return err
	}
	n.state.log = n.log
	if err := n.state.followFsync(); err != nil {
		return err
	}
	return n.join()
}

// stateOptions returns the options of every fsm.Machine of this node, without its directory.
func (n *Node) stateOptions() fsm.Options {
	return fsm.Options{
		CacheBytes:      n.cfg.CacheBytes,
		BlockCacheBytes: n.cfg.blockCacheBytes(),
		RowInfoBytes:    n.cfg.headerBytes(),
		BufferBytes:     stagger(n.dir.id.NodeID, n.cfg.bufferBytes()),
		MemTableBytes:   stateMemTable,
		UnitMB:          n.cfg.unitMB(),
		OpenTables:      openTables(openFilesMax()),
		NoCompactions:   n.platform.still,
		CheckMeta:       checkVersion,
		Exec:            n.table.Exec,
		Panicked:        func(cause any, stack []byte) { n.notePanic("a command", cause, stack) },
		Prefetcher:      n.table.Prefetches,
		LongRow:         memory.MakeRoom,
		Clock:           func() int64 { return int64(n.clock()) },
		Logger:          pebbleLogger{n.logger.Sugar()},
		Events:          n.timings.engine(),
	}
}

// openLog opens the raft log, or creates it on the first start.
func (n *Node) openLog() (err error) {
	expect := raftlog.ExpectNothing
	switch {
	case n.dir.id.Initialized && n.dir.id.Format == 1:
		expect = raftlog.ExpectLog
	case n.dir.id.Initialized:
		expect = raftlog.ExpectNote
	}
	accept, others := n.cfg.AcceptLoss, n.dir.hasOthers()
	if accept {
		n.logger.Warn("acknowledged writes that the log may have lost are given up")
	}
	if err := checkManifest(n.dir.fs, n.dir.path(logDir)); expect != raftlog.ExpectNothing && err != nil {
		return err
	}
	boot := ""
	if n.platform.boot != nil {
		boot = n.platform.boot()
	}
	n.log, err = raftlog.Open(raftlog.Options{FS: n.dir.fs, Dir: n.dir.path(logDir), Boot: boot,
		TailBytes: n.cfg.logTailBytes(), MemTableBytes: logMemTable, Logger: pebbleLogger{n.logger.Sugar()},
		BeforePieces: n.dir.notePieces, Expect: expect, AcceptLoss: accept && !others, Stall: n.timings.noteLogStall, Failed: func(err error) {
			select {
			case n.broken <- err:
			default: // there was another one before
			}
		}})
	if err != nil || !accept || !others {
		return err
	}
	if n.log.Incomplete() == 0 {
		return errors.New("a node with other members must not accept a loss: replace it instead (RAFT REPLACE)")
	}
	return n.log.AcceptEnd()
}

// listen opens the transport. If the system has chosen the port, it is put into RaftAdvertise.
func (n *Node) listen() (err error) {
	cfg := &n.cfg
	if cfg.listenLate && !n.dir.hasOthers() {
		n.late = newLateListener(defaultRaftListen)
		cfg.RaftListener = n.late
	}
	if n.peers, err = n.platform.listen(*cfg); err != nil {
		return err
	}
	if tcp, ok := n.peers.(*transport.TCP); ok {
		if host, port, err := net.SplitHostPort(cfg.RaftAdvertise); err == nil && port == "0" {
			cfg.RaftAdvertise = net.JoinHostPort(host, strconv.Itoa(tcp.Addr().(*net.TCPAddr).Port))
		}
	}
	n.prepareRelays()
	return nil
}

// initialize completes the first start. From then on, log and state must exist.
func (n *Node) initialize() error {
	switch {
	case n.dir.id.Initialized && n.log.Empty() && !n.cfg.AcceptLoss:
		return fmt.Errorf("%s is empty or missing: the data directory is damaged", n.dir.path(logDir))
	case n.dir.id.Initialized && !n.log.Empty() && n.dir.id.Format >= dirFormat:
		return nil
	}
	if n.dir.id.Initialized && n.log.Empty() {
		if err := n.continueWithoutLog(); err != nil {
			return err
		}
	}
	if n.log.Empty() {
		bootstrap := n.log.Bootstrap
		if len(n.dir.id.Members) > 0 {
			bootstrap = n.log.BootstrapEmpty
		}
		if err := bootstrap(); err != nil {
			return err
		}
	}
	n.dir.id.Initialized, n.dir.id.Format = true, max(n.dir.id.Format, dirFormat)
	return n.dir.saveIdentity()
}

// continueWithoutLog accepts the loss of the whole log if the state has anything.
func (n *Node) continueWithoutLog() error {
	pos, _ := n.state.State()
	if pos.Index <= raftlog.InitialPosition.Index {
		return fmt.Errorf("all data would be lost: the state is empty without the log, since there was no snapshot yet. Put the files "+
			"that were in %s back", n.dir.path(logDir))
	}
	n.logger.Warn("the log is gone: this node has what its state holds, and everything later is lost", zap.Uint64("index", pos.Index))
	return nil
}

// join starts the node's part of the raft group.
func (n *Node) join() (err error) {
	cfg := n.cfg
	if n.snapshots, err = snapshot.OpenStore(n.dir.fs, n.dir.path(snapshotDir)); err != nil {
		return err
	}
	program, err := n.describeCommands()
	if err != nil {
		return err
	}
	tick := cfg.HeartbeatInterval / ticksPerHeartbeat
	n.space = newDiskSpace(cfg)
	_, err = n.platform.group(raftnode.Config{
		NodeID: n.dir.id.NodeID, ClusterID: n.dir.id.ClusterID, Incarnation: n.dir.id.Incarnation,
		RaftAddr: cfg.RaftAdvertise, ClientAddr: cfg.ClientAdvertise, ClientTLSAddr: cfg.ClientTLSAdvertise,
		SentinelAddr: cfg.SentinelAdvertise, SentinelTLSAddr: cfg.SentinelTLSAdvertise,
		Hints: n.cfg.Cluster, Founder: n.isKnown(), Log: n.log, Machine: n.state, StateDir: n.dir.path(n.state.name),
		Snapshots: n.snapshots, IncomingDir: n.dir.path(incomingDir), FS: n.dir.fs,
		Transport: n.peers, Logger: n.logger.Named("raft"),
		Wall: n.platform.wall, Clock: n.clock, Rand: n.platform.rand,
		TickInterval: tick, HeartbeatTicks: ticksPerHeartbeat, ElectionTicks: int(cfg.ElectionTimeout / tick),
		RequestTimeout: cfg.RequestTimeout, SnapshotLogBytes: stagger(n.dir.id.NodeID, cfg.SnapshotLogBytes),
		SnapshotBurstBytes: stagger(n.dir.id.NodeID, cfg.snapshotBurstBytes),
		Space:              n.space.Level, Room: n.space.Room, Check: n.checkPayload, Lease: cfg.Reads != ReadsLinearizable, Broadcasts: peerMessages{n},
		Program: program, Changed: n.changed.fire, Timings: n.timings.group(),
		Begin: func(g *raftnode.Group) { n.group = g }})
	if err != nil {
		n.group = nil // it does not run
	}
	return err
}

// Observe sets the observer of what this node applies.
func (n *Node) Observe(o fsm.Observer) { n.state.observer.Store(&o) }

// HasSecret says whether the cluster has a secret that joining nodes prove.
func (n *Node) HasSecret() bool { return n.cfg.Secrets != nil }

// Table returns the commands of the node.
func (n *Node) Table() *command.Table { return n.table }

// checkPayload returns why a write that another node forwards can't be applied.
func (n *Node) checkPayload(payload []byte) error {
	return fsm.EachCall(payload, func(c fsm.Call) error { return n.table.CheckWrite(c.Args) })
}

// watch stops the node after an error in the background.
func (n *Node) watch() {
	defer n.stopped.Done()
	select {
	case err := <-n.state.failed:
		n.group.Fail(fmt.Errorf("state: %w", err))
	case err := <-n.broken:
		n.group.Fail(err)
	case <-n.ctx.Done():
	}
}

// Leading says whether this node leads, as far as it knows. A closed node does not.
func (n *Node) Leading() bool {
	return n.ctx.Err() == nil && n.group.View().Leader == n.dir.id.NodeID
}

// Snapshot makes a snapshot of this node's state and truncates its log.
func (n *Node) Snapshot(context.Context) error {
	if n.ctx.Err() != nil {
		return command.ErrClosed
	}
	_, err := n.group.MakeSnapshot()
	return engineError(err)
}

// WaitReplicas waits until at least count other members have on disk what was committed before the call, or
// until ctx ends. It returns how many have it.
func (n *Node) WaitReplicas(ctx context.Context, count int) (int, error) {
	goal := uint64(0)
	if n.state.Settings().Fsync != fsm.FsyncDefault { // a write may be acknowledged before it is on disk, or was
		var err error
		if goal, err = n.syncAll(ctx); err != nil || goal == 0 {
			return 0, engineError(err)
		}
	}
	for {
		commit, members, err := n.group.Progress(untilEnd(ctx, n.cfg.RequestTimeout))
		if err != nil && !errors.Is(err, raftnode.ErrNoLeader) && !errors.Is(err, raftnode.ErrTimeout) {
			return 0, engineError(err)
		}
		if goal == 0 {
			goal = commit
		}
		// What was acknowledged is on a majority, also if the leader is too new or too busy to say on which nodes.
		have, others := n.onMajority(), 0
		for id, p := range members {
			if id != n.dir.id.NodeID && p.Match >= goal {
				others++
			}
		}
		have = max(have, others)
		if have >= count {
			return have, nil
		}
		select {
		case <-time.After(n.cfg.HeartbeatInterval / 4):
		case <-ctx.Done():
			return have, nil
		}
	}
}

// onMajority returns how many other nodes have what a majority has, at least.
func (n *Node) onMajority() int {
	voters := 0
	for _, m := range n.Members() {
		if m.Voter {
			voters++
		}
	}
	return voters / 2
}

// syncAll returns when a majority has on disk what was acknowledged before, with the index of the log from which on a member
// has that, too; or 0 when ctx has ended first.
func (n *Node) syncAll(ctx context.Context) (index uint64, err error) {
	for ctx.Err() == nil {
		index, err = n.group.SyncAll(untilEnd(ctx, n.cfg.RequestTimeout))
		if !errors.Is(err, raftnode.ErrNoLeader) && !errors.Is(err, raftnode.ErrTimeout) {
			return index, err
		}
	}
	return 0, nil
}

// HandOver makes another node the leader, if this one leads and there is another one.
func (n *Node) HandOver() {
	voters := 0
	for _, m := range n.group.Status().Members {
		if !m.Learner {
			voters++
		}
	}
	if voters > 1 && n.Leading() {
		if err := n.group.Transfer(0, handOver); err != nil {
			n.logger.Warn("leadership not handed over", zap.Error(err))
		}
	}
}

// Failed returns a channel that is closed when the node can't go on. Err says why.
func (n *Node) Failed() <-chan struct{} { return n.group.Failed() }

// Err returns why the node has failed, or nil.
func (n *Node) Err() error { return oneLine(n.group.Err()) }

// Close stops the node and makes its state durable, so that the next start has nothing to replay. Requests in
// flight fail. It may be called again.
func (n *Node) Close() error { return n.closed() }

func (n *Node) close() error {
	n.closing()
	n.subscribers.close()
	n.backups.close()
	n.loading.Lock() // Load notices that the node closes, but can't stop in the middle of a database
	defer n.loading.Unlock()
	end := n.peers.Close
	if n.group != nil {
		end = n.group.Close
	}
	err := end()
	n.stopped.Wait()
	return errors.Join(err, n.closeStorage())
}

func (n *Node) closeStorage() error {
	err := n.state.close()
	if n.log != nil {
		err = errors.Join(err, n.log.Close())
	}
	return errors.Join(err, n.dir.lock.Close())
}
