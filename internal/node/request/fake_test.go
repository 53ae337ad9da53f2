package request

import (
	"context"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"go.uber.org/zap"

	"redoubt/fsm"
	"redoubt/internal/cluster/history"
	"redoubt/internal/command"
	"redoubt/internal/node/lane"
	"redoubt/internal/node/maintenance"
	"redoubt/internal/system/await"
	"redoubt/raftnode"
)

// fakeNode is an Executor on a real state machine in memory. It stands in for the Raft group, and applies each proposal
// at once.
type fakeNode struct {
	disk fakeDisk
	*Executor
	t       *testing.T
	machine *fsm.Machine
	sweeper *maintenance.Sweeper
	close   context.CancelFunc

	// A test sets these fields while no request runs.
	corrupt       string
	space         raftnode.Space
	view          raftnode.View
	elapsed       int64 // milliseconds since fakeTime
	stale         bool
	readOnly      bool
	barrier       func() error // if set, the node has no lease
	beforePropose func(req *fsm.Request)
	beforeReceive func(c <-chan struct{})

	mu     sync.Mutex
	logged map[string]int // calls by command name
}

// testDraftBytes is small, so that tests need little data.
const testDraftBytes = 32 << 10

func newFakeNode(t *testing.T, halvings uint8) *fakeNode {
	t.Helper()
	return newFakeNodeAt(t, raftnode.VersionMax, halvings)
}

// newFakeNodeAt is newFakeNode with a cluster version.
func newFakeNodeAt(t *testing.T, version uint32, halvings uint8) *fakeNode {
	t.Helper()
	table, err := command.NewTable()
	if err != nil {
		t.Fatal(err)
	}
	m, err := fsm.Open(fsm.Options{FS: vfs.NewMem(), Exec: owning(table.Exec), Version: version, Halvings: halvings,
		CacheBytes: 8 << 20, Logger: zap.NewNop().Sugar()})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = m.Close() })
	ctx, cancel := context.WithCancel(t.Context())
	n := &fakeNode{t: t, machine: m, close: cancel, space: raftnode.SpaceOK, logged: map[string]int{}}
	t.Cleanup(func() {
		if left := n.disk.claimed.Load(); left != 0 {
			t.Errorf("%d bytes of disk space are still claimed", left)
		}
	})
	w := &Writer{
		Group:   n,
		State:   m,
		Waits:   hookedWaits{Blocking{n, ctx.Done()}, n},
		Closing: ctx,
		Timeout: time.Minute,
	}
	n.sweeper = &maintenance.Sweeper{
		Proposer:  maintenance.NewProposer(w.WriteChore, func() time.Duration { return 0 }, zap.NewNop()),
		Memory:    m.Memory,
		Allowance: func() (int64, bool) { return 0, true },
		MayBuild:  func() bool { return true },
		Load:      func(limit int, _ time.Duration) (int, time.Duration) { return limit, 0 },
		Due:       func() bool { return m.ExpireDue(fakeTime + n.elapsed) },
	}
	n.Executor = NewExecutor(Config{
		Table:         table,
		Group:         n,
		State:         m,
		Loader:        loader{m},
		Writer:        w,
		Lane:          lane.New(table, func() time.Duration { return 0 }, w.Timeout),
		Disk:          &n.disk,
		Versions:      n,
		Freshness:     n,
		Reclaim:       n.sweeper.Reclaim,
		RefusesWrites: func() bool { return n.readOnly },
		AdvanceTime:   func() error { return nil },
		Publish:       func(fsm.Message) {},
		DraftBytes:    testDraftBytes,
		Logger:        zap.NewNop(),
	})
	return n
}

// loader implements Loader.
type loader struct{ m *fsm.Machine }

func (l loader) IsCold(calls []fsm.Call) bool { return l.m.IsCold(calls) }

func (l loader) LoadRows(req *fsm.Request, calls []fsm.Call) int {
	return l.m.Load(req, calls)
}

// fakeDisk counts what is claimed. With a size, it limits the claims, and allows no slack.
type fakeDisk struct {
	size    int64
	claimed atomic.Int64
}

func (d *fakeDisk) Claim(bytes int64) bool {
	if d.size > 0 && bytes > d.size {
		return false
	}
	d.claimed.Add(bytes)
	return true
}

func (d *fakeDisk) AwaitClaim(_ context.Context, bytes int64) bool           { return d.Claim(bytes) }
func (d *fakeDisk) ClaimReserve(_ context.Context, bytes int64, _ bool) bool { return d.Claim(bytes) }
func (d *fakeDisk) ClaimRest(bytes int64) bool                               { return d.Claim(bytes) }
func (d *fakeDisk) Allowance(claim int64) int64                              { return min(claim, d.size) }
func (*fakeDisk) Portion() int                                               { return 1 << 30 }
func (*fakeDisk) Estimate(calls int, bytes int64) int64                      { return bytes + int64(calls)<<10 }
func (d *fakeDisk) Release(bytes int64)                                      { d.claimed.Add(-bytes) }

const fakeTime = 1_700_000_000_000

func (n *fakeNode) Propose(p *raftnode.Proposal) error {
	req := p.Context.(*fsm.Request)
	if n.beforePropose != nil {
		n.beforePropose(req)
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, c := range req.Calls {
		n.logged[string(c.Args[0])]++
	}
	payload := slices.Concat(append([][]byte{p.Payload}, p.Rest...)...)
	return n.machine.Apply([]fsm.Entry{
		{Position: fsm.Position{Index: n.machine.Applied().Index + 1, Term: 1}, Time: fakeTime + n.elapsed,
			Batches: []fsm.Batch{{Payload: payload, Local: req}}},
	})
}

func (n *fakeNode) ProposeAsync(p *raftnode.Proposal, done func(error)) { done(n.Propose(p)) }
func (n *fakeNode) TryReadBarrier(func(error)) (now, soon bool)         { return n.barrier == nil, false }
func (*fakeNode) Halt() *history.Halt                                   { return nil }
func (n *fakeNode) Corrupt() string                                     { return n.corrupt }
func (n *fakeNode) Space() raftnode.Space                               { return n.space }
func (n *fakeNode) View() raftnode.View                                 { return n.view }
func (n *fakeNode) Leaderless() time.Duration                           { return 0 }
func (n *fakeNode) LogTime() (int64, bool)                              { return fakeTime + n.elapsed, true }
func (n *fakeNode) Fail(err error)                                      { n.t.Error(err) }
func (n *fakeNode) MustAwait(*fsm.Request) bool                         { return false }
func (n *fakeNode) Await(context.Context) error                         { return nil }
func (n *fakeNode) FreshAt() time.Duration                              { return 1 }
func (n *fakeNode) TooStale(time.Duration) bool                         { return n.stale }

func (n *fakeNode) ReadBarrier() error {
	if n.barrier == nil {
		return nil
	}
	return n.barrier()
}

type hookedWaits struct {
	Blocking
	node *fakeNode
}

func (w hookedWaits) Receive(c <-chan struct{}, timeout time.Duration) bool {
	if w.node.beforeReceive != nil {
		w.node.beforeReceive(c)
	}
	return w.Blocking.Receive(c, timeout)
}

// clientCall is a call as clients make it.
func clientCall(n *fakeNode, line string) fsm.Call {
	args := call(strings.Fields(line)...).Args
	return n.table.Find(args).CallOf(0, args)
}

func clientRequest(n *fakeNode, lines ...string) *fsm.Request {
	req := &fsm.Request{Users: fsm.Unchecked}
	for _, line := range lines {
		req.Calls = append(req.Calls, clientCall(n, line))
	}
	return req
}

func call(words ...string) fsm.Call {
	var c fsm.Call
	for _, w := range words {
		c.Args = append(c.Args, []byte(w))
	}
	return c
}

// anyLocked reports whether any keys are locked.
func (w *Writer) anyLocked() bool { return !await.IsClosed(w.State.Released()) }
