package raftnode_test

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	pb "go.etcd.io/raft/v3/raftpb"
	"go.uber.org/zap"

	"redoubt/raftnode"
	"redoubt/raftnode/raftlog"
)

// outcomes records the outcomes of proposals, by payload.
type outcomes struct {
	mu  sync.Mutex
	err map[string]error
}

// check compares the outcomes with what was applied.
func (o *outcomes) check(t *testing.T, applied []string) {
	t.Helper()
	times := make(map[string]int)
	for _, item := range applied {
		times[item]++
	}
	for payload, err := range o.err {
		n := times[payload]
		switch {
		case err == nil && n != 1:
			t.Errorf("%s was acknowledged and applied %d times", payload, n)
		case errors.Is(err, raftnode.ErrUncertain) && n > 1:
			t.Errorf("%s had an unknown outcome and was applied %d times", payload, n)
		case err != nil && !errors.Is(err, raftnode.ErrUncertain) && n != 0:
			t.Errorf("%s was said not to be executed (%v) and was applied %d times", payload, err, n)
		}
	}
}

// load runs clients on every node that propose until stop is closed or each has done n proposals.
func load(nodes map[uint64]*node, clients, n int, stop <-chan struct{}) *outcomes {
	o := &outcomes{err: make(map[string]error)}
	var wg sync.WaitGroup
	for id, node := range nodes {
		for client := range clients {
			wg.Go(func() {
				p := raftnode.NewProposal()
				for i := range n {
					select {
					case <-stop:
						return
					case <-time.After(latency): // the clock advances only while clients pause
					}
					payload := fmt.Sprintf("node %d client %d item %d", id, client, i)
					p.Payload = []byte(payload)
					err := node.Propose(p)
					o.mu.Lock()
					o.err[payload] = err
					o.mu.Unlock()
					if err != nil {
						p = raftnode.NewProposal()
					}
				}
			})
		}
	}
	wg.Wait()
	return o
}

func TestProposeOnEveryNode(t *testing.T) {
	onFakeClock(t, func(t *testing.T) {
		c := newCluster(t, 3, 1, nil)
		o := load(c.nodes, 8, 50, nil)
		for payload, err := range o.err {
			if err != nil {
				t.Errorf("%s: %v", payload, err)
			}
		}
		o.check(t, c.agree())
	})
}

func TestLossyNetwork(t *testing.T) {
	onFakeClock(t, func(t *testing.T) {
		c := newCluster(t, 3, 2, nil)
		c.leader()
		c.net.lossy(0.05, 0.1)
		o := load(c.nodes, 4, 60, nil)
		c.net.lossy(0, 0)
		if err := c.propose(1, "last"); err != nil {
			t.Fatal(err)
		}
		o.check(t, c.agree())
	})
}

// TestLeaderCutOff isolates leaders under load. Every proposal must get its true outcome. The new leader must
// commit those that the old one could not.
func TestLeaderCutOff(t *testing.T) {
	onFakeClock(t, func(t *testing.T) {
		c := newCluster(t, 3, 3, nil)
		stop := make(chan struct{})
		done := make(chan *outcomes)
		go func() { done <- load(c.nodes, 4, 1<<20, stop) }()
		for range 4 {
			old := c.leader()
			c.net.isolate(old, true)
			c.eventually("another leader", func() bool {
				for id, n := range c.nodes {
					if v := n.Status().View; id != old && v.Leader == id {
						return true
					}
				}
				return false
			})
			c.net.isolate(old, false)
			c.eventually("the old leader follows", func() bool {
				v := c.nodes[old].Status().View
				return v.Leader != 0 && v.Leader != old
			})
		}
		close(stop)
		o := <-done
		unknown := 0
		for _, err := range o.err {
			if err != nil {
				unknown++
			}
		}
		if unknown > 0 {
			t.Errorf("%d of %d proposals failed although there was a leader in time", unknown, len(o.err))
		}
		o.check(t, c.agree())
	})
}

// TestCutOffForLong isolates a leader for longer than requests wait.
func TestCutOffForLong(t *testing.T) {
	onFakeClock(t, func(t *testing.T) {
		c := newCluster(t, 3, 4, nil)
		old := c.leader()
		if err := c.propose(old, "before"); err != nil {
			t.Fatal(err)
		}
		c.net.isolate(old, true)
		// The leader logs it but can't commit it.
		if err := c.propose(old, "in flight"); !errors.Is(err, raftnode.ErrUncertain) {
			t.Errorf("a proposal in flight got %v, want ErrUncertain", err)
		}
		// By now the node has stepped down, so this proposal is never logged.
		if err := c.propose(old, "too late"); !errors.Is(err, raftnode.ErrNoLeader) {
			t.Errorf("a proposal without a leader got %v, want ErrNoLeader", err)
		}
		if err := c.nodes[old].ReadBarrier(); !errors.Is(err, raftnode.ErrNoLeader) {
			t.Errorf("a read without a leader got %v, want ErrNoLeader", err)
		}
		c.net.isolate(old, false)
		if err := c.propose(old, "after"); err != nil {
			t.Fatal(err)
		}
		for _, item := range c.agree() {
			if item == "too late" {
				t.Error("a proposal that was said not to be executed was applied")
			}
		}
	})
}

// TestReadBarrier reads on every node while leaders are isolated. A read must see every write that was
// acknowledged before the read began.
func TestReadBarrier(t *testing.T) {
	for _, lease := range []bool{true, false} {
		onFakeClock(t, func(t *testing.T) { testReadBarrier(t, lease) })
	}
}

func testReadBarrier(t *testing.T, lease bool) {
	c := newCluster(t, 3, 5, func(c *cluster) { c.lease = lease })
	c.leader()
	var mu sync.Mutex
	acked := 0 // number of acknowledged items
	stop := make(chan struct{})
	var wg sync.WaitGroup
	wg.Go(func() {
		for i := 0; ; i++ {
			select {
			case <-stop:
				return
			case <-time.After(latency): // the clock advances only while clients pause
			}
			p := raftnode.NewProposal()
			p.Payload = []byte(fmt.Sprint(i))
			if c.nodes[uint64(i%3)+1].Propose(p) == nil {
				mu.Lock()
				acked = max(acked, p.Context.(int)) // its position in the list
				mu.Unlock()
			}
		}
	})
	var reads [4]int
	for id, n := range c.nodes {
		wg.Go(func() {
			for {
				select {
				case <-stop:
					return
				case <-time.After(latency):
				}
				mu.Lock()
				want := acked
				mu.Unlock()
				if n.ReadBarrier() != nil {
					continue
				}
				if got := len(n.machine.items()); got < want {
					t.Errorf("node %d read %d items, %d were acknowledged before", id, got, want)
					return
				}
				reads[id]++
			}
		})
	}
	for range 3 {
		old := c.leader()
		c.net.isolate(old, true)
		c.eventually("another leader", func() bool { return c.leader() != old })
		c.net.isolate(old, false)
	}
	close(stop)
	wg.Wait()
	for id := 1; id <= 3; id++ {
		if reads[id] == 0 {
			t.Errorf("node %d never read", id)
		}
	}
}

// TestLeaseEnds: an isolated leader stops serving reads before another one can commit.
func TestLeaseEnds(t *testing.T) {
	onFakeClock(t, func(t *testing.T) {
		c := newCluster(t, 3, 6, nil)
		old := c.leader()
		c.eventually("a lease", func() bool {
			before := c.nodes[old].Status().Stats.LeaseReads.Load()
			return c.nodes[old].ReadBarrier() == nil && c.nodes[old].Status().Stats.LeaseReads.Load() > before
		})
		c.net.isolate(old, true)
		other := old%3 + 1
		if err := c.propose(other, "news"); err != nil { // waits for the new leader
			t.Fatal(err)
		}
		if err := c.nodes[old].ReadBarrier(); err == nil {
			t.Error("a deposed leader without followers confirmed a read")
		}
		c.net.isolate(old, false)
		if err := c.nodes[old].ReadBarrier(); err != nil {
			t.Fatal(err)
		}
		if len(c.nodes[old].machine.items()) != 1 {
			t.Error("the barrier returned before the node had caught up")
		}
	})
}

// TestCrashOfAll crashes all nodes at once, repeatedly. Acknowledged writes must survive.
func TestCrashOfAll(t *testing.T) {
	onFakeClock(t, func(t *testing.T) {
		c := newCluster(t, 3, 7, func(c *cluster) { c.snap = 4 << 10 })
		all := &outcomes{err: make(map[string]error)}
		for round := range 4 {
			stop := make(chan struct{})
			done := make(chan *outcomes)
			go func() { done <- load(c.nodes, 3, 1<<20, stop) }()
			target := c.nodes[1]
			start := target.Status().Applied
			c.eventually("progress", func() bool { return target.Status().Applied > start+100 })
			// Stop the load first: a proposal that is acknowledged after a majority of the file systems was
			// cloned may be missing in the clones.
			close(stop)
			o := <-done
			for payload, err := range o.err {
				all.err[fmt.Sprint("round ", round, " ", payload)] = err
			}
			for _, id := range c.ids {
				c.crash(id)
			}
			for _, id := range c.ids {
				c.start(id)
			}
			for err := errors.New("not tried"); err != nil; {
				// If a snapshot skips the entry its outcome is unknown.
				if err = c.propose(2, "restarted"); err != nil && !errors.Is(err, raftnode.ErrUncertain) {
					t.Fatal(err)
				}
			}
		}
		items := c.agree()
		counts := make(map[string]int)
		for _, item := range items {
			counts[item]++
		}
		acked := make(map[string]int)
		for payload, err := range all.err {
			if err == nil {
				var round int
				var a, b, d int
				if _, e := fmt.Sscanf(payload, "round %d node %d client %d item %d", &round, &a, &b, &d); e != nil {
					t.Fatal(e)
				}
				acked[fmt.Sprintf("node %d client %d item %d", a, b, d)]++
			}
		}
		for payload, n := range acked {
			if counts[payload] < n {
				t.Errorf("%q was acknowledged %d times and is there %d times", payload, n, counts[payload])
			}
		}
	})
}

// TestSnapshotCatchUp stops a node until the log entries that it needs are truncated.
func TestSnapshotCatchUp(t *testing.T) {
	onFakeClock(t, func(t *testing.T) {
		c := newCluster(t, 3, 8, func(c *cluster) { c.snap = 2 << 10 })
		away := c.leader()%3 + 1
		if err := c.propose(away, "first"); err != nil {
			t.Fatal(err)
		}
		c.stop(away)
		load(c.nodes, 4, 100, nil)
		c.eventually("a truncated log", func() bool {
			for id, n := range c.nodes { // a node truncates its log when it makes a snapshot, which needs new entries
				_ = c.propose(id, "more")
				if n.Status().FirstIndex < 50 {
					return false
				}
			}
			return true
		})
		n := c.start(away)
		c.eventually("a snapshot", func() bool { return n.Status().Stats.SnapshotsReceived.Load() > 0 })
		c.agree()
		// The outcome of a proposal during the installation of a snapshot may be unknown.
		c.eventually("a proposal of the node", func() bool { return c.propose(away, "back") == nil })
		items := c.agree()
		if items[0] != "first" || items[len(items)-1] != "back" {
			t.Errorf("first and last items are %q and %q", items[0], items[len(items)-1])
		}
		c.crash(away) // the installed snapshot is durable
		c.start(away)
		c.agree() // the others may have truncated their logs again, and send another one
		c.eventually("another one", func() bool { return c.propose(away, "again") == nil })
		c.agree()
	})
}

// TestLogCatchUp: a follower that missed little compared with the size of the state gets log entries, not a
// snapshot.
func TestLogCatchUp(t *testing.T) {
	onFakeClock(t, func(t *testing.T) {
		c := newCluster(t, 3, 9, func(c *cluster) { c.snap = 2 << 10 })
		leader := c.leader()
		away := leader%3 + 1
		if err := c.propose(leader, strings.Repeat("x", 200<<10)); err != nil {
			t.Fatal(err)
		}
		c.agree()
		for _, n := range c.nodes {
			c.eventually("a log without the large entry", func() bool {
				if _, err := n.MakeSnapshot(); err != nil {
					t.Fatal(err)
				}
				return n.log.Bytes() < 2<<10
			})
		}
		c.stop(away)
		missed := strings.Repeat("y", 1<<10)
		for range 20 {
			if err := c.propose(leader, missed); err != nil {
				t.Fatal(err)
			}
		}
		for _, n := range c.nodes {
			if _, err := n.MakeSnapshot(); err != nil {
				t.Fatal(err)
			}
		}
		n := c.start(away)
		c.agree()
		if got := n.Status().Stats.SnapshotsReceived.Load(); got != 0 {
			t.Errorf("the node got %d snapshots", got)
		}
	})
}

// TestLogIsTruncatedOnFullDisk checks that a failed snapshot frees the log up to the durable state, and no further.
func TestLogIsTruncatedOnFullDisk(t *testing.T) {
	onFakeClock(t, func(t *testing.T) {
		c := newCluster(t, 1, 9, nil)
		n := c.nodes[c.leader()]
		flushed := c.propose(1, "flushed")
		durable, _ := n.machine.State()
		if err := errors.Join(flushed, c.propose(1, "unflushed")); err != nil {
			t.Fatal(err)
		}
		n.machine.mu.Lock()
		n.machine.stuckAt = durable
		n.machine.mu.Unlock()
		c.eventually("the log begins after the durable state", func() bool {
			_, err := n.MakeSnapshot()
			return errors.Is(err, syscall.ENOSPC) && n.Status().FirstIndex == durable.Index+1
		})
	})
}

// TestWipedNode restarts a node under its id without its data.
func TestWipedNode(t *testing.T) {
	onFakeClock(t, func(t *testing.T) {
		c := newCluster(t, 3, 9, nil)
		c.leader()
		load(c.nodes, 1, 5, nil)
		c.agree()
		leader := c.leader()
		if leader == 3 { // the leader has to stay the same, with its record of node 3's progress
			if err := c.nodes[3].Transfer(1, timeout); err != nil {
				t.Fatal(err)
			}
		}
		c.stop(3)
		c.fs[3] = newFS()
		c.inc[3] = 9999
		n := c.start(3)
		select {
		case <-n.Failed():
		case <-time.After(timeout):
			t.Fatal("the wiped node was admitted")
		}
		if _, ok := errors.AsType[*raftnode.WipedError](n.Err()); !ok {
			t.Fatalf("it failed with %v", n.Err())
		}
		if err := c.propose(1, "the others go on"); err != nil {
			t.Fatal(err)
		}
		c.stop(3)
		if err := c.change(1, raftnode.OpReplace, raftnode.Member{ID: 3, Incarnation: 9999}); err != nil {
			t.Fatal(err)
		}
		c.start(3)
		c.eventually("the replaced node is heard", func() bool { return c.propose(3, "replaced") == nil })
		c.awaitMembers("1v 2v 3v")
		c.agree()
		c.stop(3)
		c.inc[3] = 1003 // the replaced incarnation must not return either
		n = c.start(3)
		select {
		case <-n.Failed():
		case <-time.After(timeout):
			t.Fatal("the old incarnation was admitted")
		}
	})
}

func TestTransfer(t *testing.T) {
	onFakeClock(t, func(t *testing.T) {
		c := newCluster(t, 3, 10, nil)
		old := c.leader()
		stop := make(chan struct{})
		done := make(chan *outcomes)
		go func() { done <- load(c.nodes, 2, 1<<20, stop) }()
		for _, asked := range []uint64{old, old%3 + 1} { // on the leader, and through a follower
			to := c.leader()%3 + 1
			if err := c.nodes[asked].Transfer(to, timeout); err != nil {
				t.Fatal(err)
			}
			if now := c.leader(); now != to {
				t.Errorf("node %d leads, not %d", now, to)
			}
		}
		if err := c.nodes[old].Transfer(42, timeout); err == nil {
			t.Error("leadership was transferred to a node that does not exist")
		}
		close(stop)
		o := <-done
		for payload, err := range o.err {
			if err != nil {
				t.Errorf("%s: %v", payload, err)
			}
		}
		o.check(t, c.agree())
	})
}

func TestSingleNode(t *testing.T) {
	onFakeClock(t, func(t *testing.T) {
		c := newCluster(t, 1, 11, nil)
		load(c.nodes, 4, 50, nil)
		if err := c.nodes[1].ReadBarrier(); err != nil {
			t.Fatal(err)
		}
		c.crash(1)
		c.start(1)
		if err := c.nodes[1].ReadBarrier(); err != nil {
			t.Fatal(err)
		}
		if got := len(c.nodes[1].machine.items()); got != 200 {
			t.Errorf("%d items after the crash, want 200", got)
		}
	})
}

// TestMembersAnnounced: the log receives the addresses and incarnations of all nodes.
func TestMembersAnnounced(t *testing.T) {
	onFakeClock(t, func(t *testing.T) {
		c := newCluster(t, 3, 12, nil)
		c.eventually("announcements on all nodes", func() bool {
			for _, n := range c.nodes {
				for _, m := range n.Status().Members {
					if m.ClientAddr != fmt.Sprint("client-", m.ID) || m.Incarnation != 1000+m.ID {
						return false
					}
				}
			}
			return true
		})
		commit, progress, err := c.nodes[2].Progress(timeout)
		if err != nil || len(progress) != 3 || commit == 0 {
			t.Fatalf("Progress = %d, %v, %v", commit, progress, err)
		}
	})
}

// When a group fails, all waiting proposals get an answer: an unknown outcome if they were being applied,
// otherwise a definite failure.
func TestFailedGroupAnswers(t *testing.T) {
	onFakeClock(t, func(t *testing.T) {
		c := newCluster(t, 1, 1, nil)
		c.eventually("a write succeeds", func() bool { return c.propose(1, "first") == nil })
		n := c.nodes[1]
		n.machine.mu.Lock()
		n.machine.broken = errors.New("broken")
		n.machine.mu.Unlock()
		verdicts := make(chan error)
		for i := range 10 {
			go func() { verdicts <- c.propose(1, fmt.Sprint("lost ", i)) }()
		}
		uncertain := 0
		for range 10 {
			switch err := <-verdicts; {
			case errors.Is(err, raftnode.ErrUncertain):
				uncertain++
			case !errors.Is(err, raftnode.ErrClosed):
				t.Errorf("a proposal to a group that fails: %v", err)
			}
		}
		if uncertain == 0 {
			t.Error("no proposal was being applied")
		}
		c.eventually("proposals are refused", func() bool { // until the loop has ended, one may still get into the log
			err := c.propose(1, "late")
			if !errors.Is(err, raftnode.ErrClosed) && !errors.Is(err, raftnode.ErrUncertain) {
				t.Fatalf("a proposal to a group that has failed: %v", err)
			}
			return errors.Is(err, raftnode.ErrClosed)
		})
		if n.Err() == nil {
			t.Error("the group did not fail")
		}
	})
}

// TestOlderCopy restarts a node with an older, consistent copy of its files. The node can't notice that by
// itself, but a leader that has stayed the same does.
func TestOlderCopy(t *testing.T) {
	onFakeClock(t, func(t *testing.T) {
		c := newCluster(t, 3, 12, nil)
		load(c.nodes, 1, 5, nil)
		c.agree()
		if c.leader() == 3 {
			if err := c.nodes[3].Transfer(1, timeout); err != nil {
				t.Fatal(err)
			}
		}
		older := c.fs[3].CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: 100, RNG: rand.New(rand.NewPCG(1, 1))})
		load(c.nodes, 2, 10, nil)
		c.agree()
		leader := c.leader()
		c.stop(3)
		c.fs[3] = older
		n := c.start(3)
		c.eventually("the node stops", func() bool { return n.Err() != nil })
		if err := c.propose(leader, "the others go on"); err != nil {
			t.Fatal(err)
		}
	})
}

// TestImpossibleHardState: a commit index beyond the end of the log is reported as an error, not as a panic.
func TestImpossibleHardState(t *testing.T) {
	fs := vfs.NewMem()
	log, err := raftlog.Open(raftlog.Options{FS: fs, Dir: "/log", TailBytes: 1 << 20, MemTableBytes: 1 << 20,
		Logger: quiet{}})
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	hard := &pb.HardState{Term: new(uint64(2)), Vote: new(uint64(1)), Commit: new(uint64(100))}
	if err := errors.Join(log.Bootstrap(), log.Append(hard, nil, true)); err != nil {
		t.Fatal(err)
	}
	meta, err := raftnode.InitialMembership(77, []raftnode.Member{{ID: 1, RaftAddr: "raft-1:1"}})
	if err != nil {
		t.Fatal(err)
	}
	_, err = raftnode.Open(raftnode.Config{
		NodeID:         1,
		ClusterID:      77,
		Log:            log,
		Machine:        openMachine(t, fs, raftlog.InitialPosition, meta),
		IncomingDir:    "/incoming",
		FS:             fs,
		Logger:         zap.NewNop(),
		HeartbeatTicks: 2,
		ElectionTicks:  12,
	})
	if err == nil || !strings.Contains(err.Error(), "commit 100 is out of range") {
		t.Errorf("Open: %v", err)
	}
}
