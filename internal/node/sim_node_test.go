package node

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"redoubt/fsm"
	"redoubt/internal/command"
	"redoubt/internal/node/archiver"
	"redoubt/internal/node/datadir"
	"redoubt/internal/node/maintenance"
	"redoubt/internal/redis/resp"
	"redoubt/internal/storage/atomicfile"
	"redoubt/internal/system/sizes"
	"redoubt/raftnode"
	"redoubt/test/memfs"
)

// simNode is one node of a simulation: a real Node on simulated clocks, files and network.
type simNode struct {
	w     *world
	id    uint64
	disk  *vfs.MemFS
	node  *Node
	step  *raftnode.Stepper
	boots int

	stepped  bool // it has started or worked since it was last observed
	joined   bool // it was not a founder
	gone     bool // it was removed, and has stopped for good
	replaced bool // it runs on the disk of a former incarnation, so it has to give up
	paused   bool // suspended: nothing runs, and messages wait
	erred    bool // its disk had an error, so it may give up
	doomed   bool // it has crashed inside a step: nothing that it does from then on may have an effect
	outages  int  // of its power
	lacks    bool // its log may lack entries that it has acknowledged
	fuse     int  // file operations until the crash; 0: none is planned
	after    *vfs.MemFS

	rate  float64       // of its steady clock
	stood time.Duration // how long that has stood still
	wall  simWall
	ticks float64 // ticks that it has yet to get

	slowUntil    time.Duration // until then its disk is slow
	diskFree     time.Duration // when that takes the next piece of work
	stalledUntil time.Duration // until then its log confirms no write

	settings simSettings // of its present start
	checked  simChecked

	archiveAt time.Duration // when its archiver takes the next step
	recorded  uint64        // see simArchive.record

	pending []*simOp
	tasks   []*simTask // see spawn
	chores  []*raftnode.Proposal
	expiry  *simTask // nil unless the sweeper runs
}

func (n *simNode) up() bool { return n.node != nil && !n.doomed }

// clock is the node's steady clock.
func (n *simNode) clock() time.Duration { return time.Duration(float64(n.w.now-n.stood) * n.rate) }

func simDiskUsage(string) (uint64, error) { return 1 << 40, nil }

// simTimeout is how long requests wait for a leader.
const simTimeout = 700 * time.Millisecond

// A slow disk takes simSlowWrite for each piece of work, in the first simSlowStart of its node.
const simSlowStart, simSlowWrite = 1500 * time.Millisecond, 100 * time.Millisecond

// onDisk makes a step wait for the node's disk.
func (n *simNode) onDisk(step func() bool) func() bool {
	if n.w.now >= n.slowUntil {
		return step
	}
	return func() bool {
		if n.w.now < n.diskFree || !step() {
			return false
		}
		n.diskFree = n.w.now + simSlowWrite
		return true
	}
}

func (n *simNode) appendLog() bool {
	if n.w.now < n.stalledUntil || !n.step.Append() {
		return false
	}
	n.checked.hasWritten = true
	return true
}

// start opens the node on the files of its disk.
func (n *simNode) start() {
	n.boots++
	n.stepped = true
	n.fuse = 0
	n.erred = false
	n.doomed = false
	n.after = nil
	n.paused = false
	n.stalledUntil = 0
	n.checked = simChecked{hasWritten: true}
	if n.w.uneven {
		n.changeSettings()
	}
	cfg := n.config()
	p := platform{
		fs:            errorfs.Wrap(memfs.AtomicRenames(n.disk), n),
		rand:          n.w.rnd.Uint64,
		wall:          n.timeOfDay,
		clock:         n.clock,
		listen:        func(Config) (raftnode.Transport, error) { return &simTransport{n, n.boots}, nil },
		boot:          func() string { return strconv.Itoa(n.outages) },
		deterministic: true,
		sizes:         sizes.Overrides{Halvings: n.w.halvings},
		waits:         simWaits{n.w},
		group: func(cfg raftnode.Config) (g *raftnode.Group, err error) {
			g, n.step, err = raftnode.OpenStepped(cfg)
			return g, err
		},
	}
	n.recorded = 0
	if n.w.archive != nil {
		p.archive = func(cfg *archiver.Config) { n.w.archive.configure(n, cfg) }
	}
	if n.w.strained {
		p.sizes = sizes.Overrides{Halvings: simHalvings, Draft: 1}
	}
	if n.w.faults > 0 && n.w.rnd.IntN(3) == 0 {
		n.armCrash() // perhaps while it starts
	}
	var err error
	n.node, err = openOn(p, cfg)
	removed := (*raftnode.RemovedError)(nil)
	switch {
	case err == nil:
		n.node.table.Scripts().Census.SetSource(simSubscribers(n.id))
	case errors.As(err, &removed):
		n.leave()
		return
	case n.erred || n.doomed:
		n.node = nil
		n.disk = cmp.Or(n.after, n.disk)
		n.doomed = false
		return
	default:
		n.w.fail("node %d does not start: %v", n.id, err)
	}
	if n.doomed {
		n.crash()
		return
	}
	n.fuse = 0
	n.slowUntil = 0
	if n.boots > 1 && !n.w.healed && n.w.rnd.IntN(2) == 0 {
		n.slowUntil = n.w.now + simSlowStart
		n.w.seen.slowStarts++
	}
	n.lacks = n.node.log.Incomplete() != 0
	if n.lacks {
		n.w.seen.forgetful++
	}
	n.w.note("start %d at %v", n.id, n.node.state.Machine().Applied())
	n.checkRaft()
}

func (n *simNode) config() Config {
	cfg := Config{
		ID:                n.id,
		DataDir:           "data",
		Cluster:           n.w.cluster,
		CacheBytes:        1 << 20,
		Reads:             n.w.reads,
		DiskUsage:         simDiskUsage,
		HeartbeatInterval: n.settings.heartbeat,
		ElectionTimeout:   n.settings.election,
	}
	if n.settings.linearizable {
		cfg.Reads = ReadsLinearizable
	}
	if n.joined {
		cfg.Cluster, cfg.RaftListen = nil, simAddr(n.id)
	}
	if n.w.placed() {
		cfg.LeaderPriority, cfg.ReplicaReadOnly = uint32((n.id+n.w.seed)%4), n.id%2 == 0
	}
	cfg, err := cfg.withDefaults()
	if err != nil {
		n.w.fail("%v", err)
	}
	cfg.SnapshotLogBytes, cfg.RequestTimeout = n.w.snapshotBytes, simTimeout
	return cfg
}

// crash ends the node. Its disk keeps nothing that was not synced, all of it, or a part.
func (n *simNode) crash() {
	if n.after == nil {
		n.after = n.crashDisk()
	}
	n.doomed = true
	n.w.note("crash %d", n.id)
	for _, op := range n.pending {
		op.unknown()
	}
	n.close() // has no effect on the disk that is kept
	n.node = nil
	n.disk = n.after
	n.after = nil
	n.w.net.lose(n.id)
	for _, other := range n.w.nodes {
		if other.up() {
			other.node.group.PeerDown(n.id, io.EOF)
		}
	}
	n.w.seen.crashes++
}

// close ends the requests of the node, and then closes it. In the other order, the interruption of a draft would let
// its task run at the same time as the world.
func (n *simNode) close() {
	n.node.life.cancel()
	for _, op := range n.pending {
		op.abort()
	}
	for _, t := range n.tasks {
		t.abort()
	}
	if n.expiry != nil {
		n.expiry.abort()
	}
	_ = n.node.Close()
	n.pending = nil
	n.tasks = nil
	n.chores = nil
	n.expiry = nil
}

// crashDisk returns the disk after a power cut or a kill -9. The number of draws depends on what Pebble does
// in the background, so they come from a generator of their own.
func (n *simNode) crashDisk() *vfs.MemFS {
	how, own := n.w.rnd.IntN(3), n.w.rnd.Uint64()
	if n.w.blackout {
		how = 2 * int(own%2)
	} else if how != 1 && n.w.late && !n.mayLosePower() {
		how = 1
	}
	if how != 1 {
		n.outages++
		n.lacks = true
	}
	lost := n.disk.CrashClone(vfs.CrashCloneCfg{})
	if how == 0 {
		return lost
	}
	kept := n.disk.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: 100, RNG: rand.New(rand.NewPCG(own, 0))})
	if how == 1 {
		return kept // the process died, the machine did not
	}
	n.tear(lost, kept, own)
	return lost
}

// mayLosePower reports whether there are other voters, and all nodes have what they have acknowledged. If logs are
// synced late, only power failures of a majority may lose writes.
func (n *simNode) mayLosePower() bool {
	if n.node != nil && n.node.group != nil {
		voters := 0
		for _, m := range n.node.group.Members() {
			if !m.Learner {
				voters++
			}
		}
		if voters < 2 {
			return false
		}
	}
	return !slices.ContainsFunc(n.w.nodes, func(o *simNode) bool { return o != n && !o.gone && o.lacks })
}

// tear writes some of the blocks that were not synced into the raft log of a disk that lost them.
func (n *simNode) tear(lost, kept *vfs.MemFS, own uint64) {
	const block = 4096
	dir := "data/" + datadir.LogDir
	names, _ := lost.List(dir)
	slices.Sort(names)
	for _, name := range names {
		if !strings.HasSuffix(name, ".log") {
			continue
		}
		old, _ := atomicfile.ReadIn(lost, dir+"/"+name)
		all, _ := atomicfile.ReadIn(kept, dir+"/"+name)
		f, err := lost.OpenReadWrite(dir+"/"+name, vfs.WriteCategoryUnspecified)
		if err != nil {
			n.w.fail("%v", err)
		}
		for at := 0; at < len(all); at += block {
			piece := all[at:min(at+block, len(all))]
			rnd := rand.New(rand.NewPCG(own, uint64(at)))
			if at+len(piece) <= len(old) && string(old[at:at+len(piece)]) == string(piece) || rnd.IntN(2) == 0 {
				continue
			}
			if _, err := f.WriteAt(piece, int64(at)); err != nil {
				n.w.fail("%v", err)
			}
		}
		_ = f.Sync()
		_ = f.Close()
	}
}

// armCrash makes the node crash during one of its next file operations.
func (n *simNode) armCrash() { n.fuse = 1 + n.w.rnd.IntN(25) }

// MaybeError is part of errorfs.Injector: it sees the operations on files before they happen.
func (n *simNode) MaybeError(op errorfs.Op) error {
	if op.Kind.ReadOrWrite() != errorfs.OpIsWrite || !inStep(op) || n.fuse == 0 || n.doomed {
		return nil
	}
	n.fuse--
	if n.fuse > 0 {
		return nil
	}
	// A log that can't be synced ends the process; elsewhere an error is an error.
	if n.w.rnd.IntN(3) == 0 && !strings.HasSuffix(op.Path, ".log") {
		n.erred = true
		n.w.seen.errors++
		n.w.note("error of %d: %v %s", n.id, op.Kind, op.Path)
		return errSimulated
	}
	n.after = n.crashDisk()
	n.doomed = true
	n.w.seen.crashesInside++
	return nil
}

// inStep reports whether a file operation is part of a step. The others are Pebble's background work, whose order
// varies.
func inStep(op errorfs.Op) bool {
	switch path := strings.TrimPrefix(op.Path, "data"); {
	case strings.HasPrefix(path, "/"+datadir.LogDir):
		// How many writes come before varies.
		return strings.HasSuffix(path, ".log") && op.Kind == errorfs.OpFileSyncData
	case strings.HasPrefix(path, "/state-"):
		return op.Kind == errorfs.OpRename // a new state takes the place of the old one
	}
	return true
}

// String is part of errorfs.Injector.
func (n *simNode) String() string { return fmt.Sprintf("node %d", n.id) }

// reap ends a node that has crashed inside a step. The run fails if a node has given up for no reason.
func (n *simNode) reap() {
	if n.node == nil {
		return
	}
	if n.doomed {
		n.crash()
		return
	}
	removed := (*raftnode.RemovedError)(nil)
	if err := n.node.Err(); errors.As(err, &removed) {
		n.crash()
		n.leave()
		return
	} else if err != nil && n.erred || n.replaced && errors.As(err, new(*raftnode.ReplacedError)) {
		n.crash()
		return
	} else if err != nil {
		n.w.fail("node %d failed: %v", n.id, err)
	}
	select {
	case err := <-n.node.life.failure:
		if n.erred {
			n.crash()
			return
		}
		n.w.fail("node %d: its storage failed: %v", n.id, err)
	default:
	}
}

// work does one piece of the node's work. It returns false if there was none.
func (n *simNode) work() bool {
	if !n.up() || n.paused {
		return false
	}
	steps := []func() bool{n.step.Loop, n.onDisk(n.appendLog), n.onDisk(n.step.Apply), n.step.Snapshot, n.step.Send}
	names := []string{"loop", "append", "apply", "snapshot", "send"}
	if n.w.late {
		steps = append(steps, n.step.Sync)
		names = append(names, "sync")
	}
	first := n.w.rnd.IntN(len(steps))
	for i := range steps {
		if k := (first + i) % len(steps); steps[k]() {
			n.stepped = true
			n.w.note("%s %d", names[k], n.id)
			n.reap()
			if n.w.archive != nil && n.up() {
				n.w.archive.record(n) // a snapshot may truncate these entries before the next observe
			}
			n.checkRaft()
			n.poll()
			return true
		}
	}
	return false
}

// tick passes the elapsed time on to the node.
func (n *simNode) tick(passed time.Duration) {
	interval := float64(n.node.cfg.HeartbeatInterval / ticksPerHeartbeat)
	n.ticks += float64(passed) * n.rate / interval
	if n.ticks >= 1 {
		n.ticks -= float64(int(n.ticks)) // a node that was paused gets one tick
		n.step.Tick()
		n.reap()
		n.checkRaft()
	}
}

// sweep does what Node.expire and versions.raise do.
func (n *simNode) sweep() {
	n.expire()
	keep := n.chores[:0]
	for _, p := range n.chores {
		if done, _ := n.step.Finished(p); !done {
			keep = append(keep, p)
		}
	}
	n.chores = keep
	if !n.node.Leading() || len(n.chores) > 0 {
		return
	}
	if s := n.node.state.Settings(); n.w.late && s.Version >= 2 && s.Fsync == fsm.FsyncDefault {
		n.chores = append(n.chores,
			n.propose(&fsm.Request{Calls: []fsm.Call{command.SetConfigCall(true, "appendfsync", "everysec")},
				Users: fsm.Unchecked, Replies: make([]resp.Reply, 1)}))
	}
	version := min(n.node.group.Version(), cmp.Or(n.w.heldVersion, raftnode.VersionMax))
	if version > n.node.state.Version() {
		calls := n.w.raiseCalls(n.node.state.Version(), version)
		n.chores = append(n.chores,
			n.propose(&fsm.Request{Calls: calls, Users: fsm.Unchecked, Replies: make([]resp.Reply, len(calls))}))
	}
}

// expire runs the real sweeper as far as it gets. It never sees the data set shrink, as under writers that keep pace
// with it, so a backlog makes it log several sweeps at once.
func (n *simNode) expire() {
	node := n.node
	if n.expiry == nil && node.Leading() && node.expireDue() {
		sweeper := &maintenance.Sweeper{Proposer: node.versions.proposer, Due: node.expireDue,
			Allowance: node.space.DeletionAllowance, MayBuild: node.mayBuildIndexes, Load: node.loadExpired,
			Memory: func() fsm.Memory { return fsm.Memory{Swept: node.state.Memory().Swept} }}
		n.expiry = new(simTask)
		n.expiry.launch(n, func() { sweeper.CatchUp(node.Leading) })
	}
	if n.expiry != nil && n.expiry.advance() {
		n.expiry = nil
	}
}

// propose makes one attempt at a request.
func (n *simNode) propose(req *fsm.Request) *raftnode.Proposal {
	p := raftnode.NewProposal()
	p.Payload, p.Context = fsm.AppendRequest(nil, req), req
	p.Calls = simProposalCalls(p)
	n.step.Propose(p)
	return p
}

// poll finishes the operations that have ended.
func (n *simNode) poll() {
	keep := n.pending[:0]
	for _, op := range n.pending {
		if n.doomed || !op.advance() {
			keep = append(keep, op)
		} else {
			op.finish()
		}
	}
	n.pending = keep
}
