package raftnode

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
	"go.uber.org/zap"

	"redoubt/internal/storage/damage"
	"redoubt/internal/storage/engine"
	"redoubt/internal/system/await"
	"redoubt/raftnode/raftlog"
	"redoubt/raftnode/transport"
)

// Group is one node's replica of a Raft group. It starts and stops its components, and forwards calls and frames to
// them.
type Group struct {
	cfg      Config
	time     timing
	stats    Stats
	handlers []frameHandler       // by kind of frame
	onHint   func(message []byte) // may be nil
	disk     struct{ diskBudget } // the components point here, because SetDisk comes after their assembly

	// What all goroutines share.
	life        lifecycle
	mail        mailbox
	peers       peerSet
	addresses   addressBook
	index       logIndexes
	view        roleView
	lease       lease
	clock       logClock
	pending     pendingSet
	requests    requests
	deliveries  deliveries
	incomingDir incomingDir

	// Components with goroutines of their own.
	loop        loop
	appender    appender
	syncer      syncer
	applier     applier
	snapshots   snapshotter
	outgoing    snapshotSender
	broadcaster broadcaster

	// Components that the loop drives, and that have some methods for other goroutines.
	priorities    priorities
	durability    durability
	space         spaceMonitor
	check         stateCheck
	endpoints     endpointSearch
	shutdownGuard shutdownGuard
	roll          rollCall
	promises      peerPromises
	health        healthMonitor
	timeline      ownTimeline
	forks         forkMonitor
	trust         leaderTrust
	awaitedVotes  atomic.Value // written by lostTail

	// Components that the transport's goroutines call.
	admission         admission
	incarnations      incarnations
	runs              runs
	bootstrapGuard    bootstrapGuard
	foreignCaller     atomic.Pointer[string]
	links             links
	incoming          snapshotReceiver
	broadcastReceiver broadcastReceiver
}

// inflightMax limits the bytes of entries in flight to a follower. When a follower returns, the leader's loop reads
// that much from the disk at once. On an overloaded machine 8 MB take longer than an election timeout, so that each
// return would cost an election.
const inflightMax = 2 << 20

// Open starts the group. Log and state machine must hold the data of the same node.
func Open(cfg Config) (*Group, error) {
	g, err := open(cfg, false)
	if err != nil {
		return nil, err
	}
	for _, run := range []func(){g.broadcaster.run, g.appender.run, g.applier.run, g.syncer.run, g.snapshots.run} {
		g.life.running.Go(run)
	}
	g.life.running.Go(g.expireWaits)
	loopEnded := make(chan struct{})
	g.life.running.Go(func() {
		defer close(loopEnded)
		g.loop.run()
	})
	go g.end(loopEnded)
	return g, nil
}

// open returns a group whose goroutines are not started yet.
func open(cfg Config, stepped bool) (*Group, error) {
	cfg.setDefaults()
	g := assemble(cfg, stepped)
	if err := g.recover(); err != nil {
		return nil, err
	}
	if why := cfg.Log.Corrupt(); why != "" {
		g.check.setCorrupt(why)
	}
	if why := cfg.Log.Conflict(); why != "" {
		g.trust.setConflict(why)
	}
	if err := g.startRaft(); err != nil {
		return nil, err
	}
	if cfg.Begin != nil {
		cfg.Begin(g)
	}
	if err := cfg.Transport.Start(g); err != nil {
		return nil, fmt.Errorf("listen for peers: %w", err)
	}
	g.addresses.membersChanged(nil)
	return g, nil
}

// recover makes the log, the state and the received snapshots consistent after startup.
func (g *Group) recover() error {
	if g.cfg.Log.Empty() {
		return damage.Errorf("the log is empty or missing")
	}
	pos, meta := g.cfg.Machine.State()
	ms, err := decodeMembership(meta)
	if err != nil {
		return err
	}
	if ms.ClusterID != g.cfg.ClusterID {
		return damage.Errorf("the data directory is damaged: its state is of cluster %016x, "+
			"and its node of cluster %016x", ms.ClusterID, g.cfg.ClusterID)
	}
	if g.cfg.Log.Removed() || ms.removed(g.cfg.NodeID) {
		return &RemovedError{NodeID: g.cfg.NodeID, Detail: "as recorded in its data directory"}
	}
	if why := g.cfg.Log.Copied(); why != "" {
		return &CopyError{NodeID: g.cfg.NodeID, Detail: why}
	}
	if err := g.cfg.Log.Recover(pos, g.cfg.StateDir); err != nil {
		return err
	}
	if g.peers.process.starts, err = g.cfg.Log.CountStart(); err != nil {
		return err
	}
	g.peers.setMembers(ms)
	applyVersion(g.cfg.Log, ms)
	g.index.setApplied(pos.Index)
	g.clock.noteApplied(g.cfg.Machine.Time())
	g.timeline.start()
	g.cfg.Log.Attach(ms.confState(), func() (*pb.Snapshot, error) { return g.snapshots.latest(g.peers.members()) })
	return g.incomingDir.clear()
}

func (g *Group) startRaft() (err error) {
	defer func() { // as in loop.runOnce
		if p := recover(); p != nil {
			err = fmt.Errorf("start raft: %w", engine.Recovered(p))
		}
	}()
	last := lastIndex(g.cfg.Log)
	g.appender.lastControlEntry = last
	if g.cfg.Founder && last == raftlog.InitialPosition.Index {
		g.bootstrapGuard.begin(g.cfg.RaftAddr)
	}
	return g.loop.start(&raft.Config{
		ID:                        g.cfg.NodeID,
		ElectionTick:              g.cfg.ElectionTicks,
		HeartbeatTick:             g.cfg.HeartbeatTicks,
		Applied:                   g.index.applied(),
		AsyncStorageWrites:        true,
		MaxSizePerMsg:             1 << 20,
		MaxCommittedSizePerReady:  8 << 20,
		MaxInflightMsgs:           256,
		MaxInflightBytes:          inflightMax,
		CheckQuorum:               true,
		PreVote:                   true,
		ReadOnlyOption:            raft.ReadOnlySafe,
		DisableProposalForwarding: true,
		StepDownOnRemoval:         true,
		Logger:                    raftLogger{g.cfg.Logger.Sugar()},
	})
}

// Close stops the group. Once it returns, nothing more is proposed, sent or applied.
//
// The order matters. The farewell frame states the final broadcast count, so it is sent after every goroutine that
// could broadcast has exited, but before the transport closes. Snapshot senders may be blocked on a connection, so
// Close only waits for them after closing the transport.
func (g *Group) Close() error {
	g.life.beginStop()
	if g.life.stepped {
		g.end(g.life.ctx.Done()) // there is no loop to wait for
	}
	<-g.life.ended
	g.life.running.Wait()
	g.broadcaster.sendFarewell()
	err := g.peers.close()
	g.life.sending.Wait()
	g.snapshots.wait() // for callers of MakeSnapshot
	return err
}

// end waits until the group is closed or fails, and then fails all waiting requests. It waits for the appender and the
// applier only for a limited time, because they may hang on a broken disk.
func (g *Group) end(loopEnded <-chan struct{}) {
	<-g.life.ctx.Done()
	g.appender.queue.close()
	g.applier.queue.close()
	<-loopEnded
	g.loop.failQueued()
	g.index.close()
	g.life.awaitStop(g.cfg.RequestTimeout)
	if g.pending.abort() {
		g.broadcaster.withholdFarewell()
	}
	close(g.life.ended)
}

// Failed is closed when the group cannot continue; Err returns the reason. The process should exit then: a replica that
// failed to write or to apply cannot know what it holds.
func (g *Group) Failed() <-chan struct{} { return g.life.failed }

// Err returns why the group failed, or nil.
func (g *Group) Err() error { return g.life.err() }

// Fail stops the group because of an error outside of it, for example in the storage of the state.
func (g *Group) Fail(err error) { g.life.fail(err) }

// MarkCorrupt declares this node's state corrupt. That is permanent: the data directory has to be replaced.
func (g *Group) MarkCorrupt(why string) { g.life.onLoop(func() { g.check.markCorrupt(why) }) }

// MakeSnapshot makes a snapshot of the applied state, and truncates the log as far as the snapshot and the
// followers allow. Entries are applied meanwhile.
func (g *Group) MakeSnapshot() (Position, error) { return g.snapshots.create() }

// Broadcast sends a message to all other members. It does not block and does not retain message. It returns the run and
// the number that their BroadcastHandlers will see.
func (g *Group) Broadcast(message []byte) (run, number uint64) {
	return g.peers.process.run, g.broadcaster.add(message)
}

// Notify is Broadcast for a message that may be lost without a report, and may be reordered with other messages.
func (g *Group) Notify(message []byte) { g.broadcaster.notify(message) }

// Gossip sends a short message to Config.Gossip of all other members. It may be lost, and builds that do not know such
// messages ignore it. Gossip does not block and does not retain message.
func (g *Group) Gossip(message []byte) {
	g.peers.sendAll(transport.Control, append([]byte{frameGossip}, message...))
}

// hintBacklogMax is the number of bytes that may wait for the leader before hints are dropped.
const hintBacklogMax = 64 << 10

// HintLeader sends a dispensable message to the leader, without waiting. It shares no stream with heartbeats or
// broadcasts, and gives way to forwarded writes on a congested link.
func (g *Group) HintLeader(message []byte) {
	leader := g.View().Leader
	if leader != 0 && leader != g.cfg.NodeID && g.peers.stats()[leader].QueuedBytes < hintBacklogMax {
		g.peers.sendOn(leader, transport.Bulk, []byte{frameHint}, message)
	}
}

// OnHint sets the receiver of HintLeader, which must not block. Only Config.Begin may call it.
func (g *Group) OnHint(receive func(message []byte)) { g.onHint = receive }

// raftLogger passes raft's messages to zap. Raft reports every vote, while Group logs what matters to
// operators, so raft's info messages are logged at debug level.
type raftLogger struct{ *zap.SugaredLogger }

func (l raftLogger) Info(v ...any)                 { l.Debug(v...) }
func (l raftLogger) Infof(format string, v ...any) { l.Debugf(format, v...) }
func (l raftLogger) Warning(v ...any)              { l.Warn(v...) }

// Panic and Panicf report broken invariants. The loop recovers from the panic and stops the node.
func (l raftLogger) Panic(v ...any)                 { panic(fmt.Sprint(v...)) }
func (l raftLogger) Panicf(format string, v ...any) { panic(fmt.Sprintf(format, v...)) }

func (l raftLogger) Warningf(format string, v ...any) { l.Warnf(format, v...) }

// lifecycle runs the goroutines of a group and stops them, after Close or after a failure. It is safe for
// concurrent use.
type lifecycle struct {
	logger *zap.Logger
	mail   *mailbox
	// stepped means that a Stepper drives the group, which then has no goroutines.
	stepped bool

	tasks     []func()        // queued by spawn for the Stepper to run
	running   sync.WaitGroup  // the long-running goroutines
	sending   sync.WaitGroup  // goroutines started by spawn; they exit when the transport closes
	ctx       context.Context // ends when the group has to stop
	beginStop context.CancelFunc
	ended     chan struct{} // closed when every waiting request has been answered
	failed    chan struct{} // closed when failure is set
	failure   atomic.Pointer[error]
}

func (l *lifecycle) wire(g *Group) {
	l.logger = g.cfg.Logger
	l.mail = &g.mail
	l.ended = make(chan struct{})
	l.failed = make(chan struct{})
	l.ctx, l.beginStop = context.WithCancel(context.Background())
}

// errStopping is the result of work that the end of the group has interrupted. Nothing may depend on that work.
var errStopping = errors.New("the group is stopping")

// fail stops the group because of an error. Only the first error is kept.
func (l *lifecycle) fail(err error) {
	if l.failure.CompareAndSwap(nil, &err) {
		l.logger.Error("the node is stopping", zap.Error(err))
		close(l.failed)
		l.beginStop()
	}
}

// err returns why the group failed, or nil.
func (l *lifecycle) err() error {
	if e := l.failure.Load(); e != nil {
		return *e
	}
	return nil
}

// awaitStop waits until the long-running goroutines have ended, but no longer than limit.
func (l *lifecycle) awaitStop(limit time.Duration) {
	stopped := make(chan struct{})
	go func() {
		l.running.Wait()
		close(stopped)
	}()
	select {
	case <-stopped:
	case <-time.After(limit):
	}
}

// onLoop runs f on the loop and waits for it. It returns false if the group stops first.
func (l *lifecycle) onLoop(f func()) bool {
	if l.stepped {
		f() // no goroutine competes
		return true
	}
	done := make(chan struct{})
	l.mail.call(func() {
		f()
		close(done)
	})
	return await.Receive(l.ctx, done)
}

// spawn runs f, which may wait for a peer or the disk, on its own goroutine.
func (l *lifecycle) spawn(f func()) {
	if l.stepped {
		l.tasks = append(l.tasks, f)
		return
	}
	l.sending.Go(f)
}

// sleep waits for d. It returns false if the group stops first.
func (l *lifecycle) sleep(d time.Duration) bool {
	if l.stepped {
		return true // simulated time passes only between steps
	}
	return await.Sleep(l.ctx, d)
}

// signal is a wakeup for one goroutine. Wakeups that arrive while the goroutine is busy are coalesced.
type signal chan struct{}

func newSignal() signal { return make(signal, 1) }

func (s signal) notify() { await.Notify(s) }

// serve calls work after every wakeup, until ctx ends.
func (s signal) serve(ctx context.Context, work func()) {
	for await.Receive(ctx, s) {
		work()
	}
}
