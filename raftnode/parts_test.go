package raftnode

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
	"go.uber.org/zap"
)

// The tests in this file run single components, without a Group around them.

// testEnv has what most components use. It stands for node 1 of three voters, which leads in term 3.
type testEnv struct {
	shared
	now       time.Duration
	state     *raftState
	sent      []sentFrame
	transfers []uint64
}

type sentFrame struct {
	to    uint64
	frame string
}

func newTestEnv() *testEnv {
	e := &testEnv{now: time.Hour}
	e.logger = zap.NewNop()
	e.index = &logIndexes{}
	e.stats = &Stats{}
	e.time = testTiming(&e.now)
	e.peers = testPeers(heardBy{
		to: func(to uint64, frame []byte) { e.sent = append(e.sent, sentFrame{to, string(frame)}) },
	})
	e.state = &raftState{
		time:        e.time,
		self:        1,
		term:        3,
		appliedTerm: 3,
		lead:        1,
		role:        raft.StateLeader,
		heard:       map[uint64]time.Duration{},
	}
	return e
}

func (e *testEnv) follow(leader uint64) { e.state.lead, e.state.role = leader, raft.StateFollower }

func (e *testEnv) transfer(to uint64) error {
	e.transfers = append(e.transfers, to)
	return nil
}

// expectSent checks the frames since the last call.
func (e *testEnv) expectSent(t *testing.T, want ...sentFrame) {
	t.Helper()
	if !slices.Equal(e.sent, want) {
		t.Errorf("sent %#v, want %#v", e.sent, want)
	}
	e.sent = nil
}

func numbersTo(to uint64, kind byte, values ...uint64) sentFrame {
	return sentFrame{to, string(encodeNumbers(kind, values...))}
}

func TestRaftStateTimesOut(t *testing.T) {
	e := newTestEnv()
	e.follow(2)
	for _, c := range []struct {
		waited, silent  time.Duration // silent is the time since the leader was heard
		diskHangs, want bool
	}{
		{waited: 5 * time.Second, silent: time.Minute},
		{waited: 6 * time.Second, silent: time.Minute, want: true},
		{waited: 6 * time.Second},
		{waited: 6 * time.Second, diskHangs: true, want: true},
		{waited: 31 * time.Second, want: true},
	} {
		e.state.heard[2] = e.now - c.silent
		if got := e.state.timedOut(e.now-c.waited, c.diskHangs); got != c.want {
			t.Errorf("%+v: got %v", c, got)
		}
	}
}

func TestLifecycleKeepsFirstError(t *testing.T) {
	l := &lifecycle{logger: zap.NewNop(), mail: &mailbox{wake: newSignal()}, failed: make(chan struct{})}
	l.ctx, l.beginStop = context.WithCancel(t.Context())
	first := errors.New("first")
	l.fail(first)
	l.fail(errors.New("second"))
	if l.err() != first {
		t.Errorf("the error is %v", l.err())
	}
	if l.onLoop(func() {}) || l.sleep(time.Hour) {
		t.Error("work goes on after a failure")
	}
}

func TestIndexesWakeWaiters(t *testing.T) {
	var x logIndexes
	var woken []uint64
	wait := func(index uint64) bool {
		return x.whenApplied(&appliedWaiter{index: index, then: func(error) { woken = append(woken, index) }})
	}
	wait(7)
	wait(5)
	x.setApplied(5)
	if !slices.Equal(woken, []uint64{5}) || wait(5) {
		t.Errorf("at index 5 the waiters for %v were woken", woken)
	}
	x.close()
	if !slices.Equal(woken, []uint64{5, 7}) || wait(9) {
		t.Errorf("at the end the waiters for %v were woken", woken)
	}
}

func TestViewMeasuresLeaderless(t *testing.T) {
	e, changes := newTestEnv(), 0
	var gaps []time.Duration
	v := &roleView{shared: e.shared, changed: func() { changes++ },
		onLeaderless: func(d time.Duration) { gaps = append(gaps, d) }}
	v.start(1)
	for _, view := range []View{
		{roleFollower, 1, 2}, {roleCandidate, 1, 0}, {roleCandidate, 1, 0}, {roleLeader, 2, 1},
	} {
		v.update(view)
		e.now += time.Second
		if (v.leaderless() > 0) != (view.Leader == 0) {
			t.Errorf("%+v: leaderless for %v", view, v.leaderless())
		}
	}
	if changes != 3 || !slices.Equal(gaps, []time.Duration{2 * time.Second}) || v.stats.Campaigns.Load() != 1 ||
		v.stats.Elections.Load() != 1 {
		t.Errorf("%d changes, gaps %v, %d campaigns, %d elections",
			changes, gaps, v.stats.Campaigns.Load(), v.stats.Elections.Load())
	}
}

func TestLeaseLifetime(t *testing.T) {
	e := newTestEnv()
	l := &lease{shared: e.shared, forReads: true, changed: func() {}}
	expect := func(when string, want bool) {
		t.Helper()
		if _, ok := l.readIndex(); ok != want || (l.remaining() > 0) != want {
			t.Errorf("%s: reads are allowed: %v, and %v remain", when, ok, l.remaining())
		}
	}
	l.extend(3, e.now, e.time.promise())
	expect("after a round", true)
	e.now += e.time.election() - leaseSlackTicks*e.time.tick
	expect("when followers may vote again", false)
	l.membersChanged()
	l.extend(3, e.now-1, e.time.promise())
	expect("after a round from before a change of members", false)
	l.revoke(3)
	l.extend(3, e.now, e.time.promise())
	expect("after a transfer has begun", false)
	l.extend(4, e.now, e.time.promise())
	expect("in the next term", true)
	l.forReads = false
	if _, ok := l.readIndex(); ok || l.remaining() <= 0 {
		t.Error("reads use a lease that is not for them, or the lease is gone")
	}
}

func TestFollowerRepeatsRead(t *testing.T) {
	e := newTestEnv()
	e.follow(2)
	r := &reads{shared: e.shared, state: e.state, timedOut: func(time.Duration) bool { return false },
		sharesHistory: func() bool { return true }}
	w := &readWaiter{done: make(chan struct{})}
	r.enqueue([]*readWaiter{w}, e.now)
	for range readRetryTicks + 1 {
		r.process()
		r.tick()
	}
	e.expectSent(t, numbersTo(2, frameRead, 1), numbersTo(2, frameRead, 1))
	r.handleResponse(2, 2, 40)
	r.handleResponse(2, 1, 41)
	if w.index != 41 {
		t.Errorf("the read got index %d", w.index)
	}
}

// Each read asks at once. An answer serves the reads before its question, and never those after it.
func TestFollowerOverlapsReads(t *testing.T) {
	e := newTestEnv()
	e.follow(2)
	r := &reads{shared: e.shared, state: e.state, sharesHistory: func() bool { return true }}
	var waiters [3]*readWaiter
	for i := range waiters {
		waiters[i] = &readWaiter{done: make(chan struct{})}
		r.enqueue(waiters[i:i+1], e.now)
		r.process()
		e.expectSent(t, numbersTo(2, frameRead, uint64(i+1)))
	}
	r.handleResponse(2, 2, 40)
	r.handleResponse(2, 1, 39)
	r.handleResponse(2, 2, 41)
	for i, want := range []uint64{40, 40, 0} {
		if waiters[i].index != want {
			t.Errorf("read %d got index %d, want %d", i, waiters[i].index, want)
		}
	}
	r.requeue()
	r.process()
	r.handleResponse(2, 3, 42)
	r.handleResponse(2, 4, 43)
	if waiters[2].index != 43 {
		t.Errorf("after a change of leader, the last read got index %d", waiters[2].index)
	}
}

func TestBacklogIsTime(t *testing.T) {
	for _, c := range []struct {
		each    time.Duration
		entries uint64
		lagging bool
	}{{50 * time.Microsecond, 10_000, false}, {20 * time.Millisecond, 100, true}, {time.Second, 1 << 63, true}} {
		e := elections{shared: newTestEnv().shared}
		for range entryTimeWindow {
			e.index.noteApplyTime(5, 5*c.each)
		}
		e.index.setCommitted(c.entries)
		if e.isLagging() != c.lagging {
			t.Errorf("%+v: the backlog is %v", c, e.index.backlog(0))
		}
	}
}

func TestForwarderRepeatsUnacknowledged(t *testing.T) {
	e := newTestEnv()
	e.follow(2)
	f := &forwarder{state: e.state, peers: e.peers, pending: &pendingSet{}}
	batch := []*Proposal{{seq: 1, term: 3, Payload: []byte("a")}, {seq: 2, term: 3, Payload: []byte("b")}}
	for _, p := range batch {
		f.pending.add(p)
	}
	f.forward(batch)
	run := e.peers.process.run
	repeated := sentFrame{2, string(encodeForward(forward{3, run, 2, 2, [][]byte{[]byte("b")}}, 0))}
	for next, want := range [][]sentFrame{{repeated}, nil} {
		e.sent = nil
		f.handleAck(2, 3, run, uint64(2+next))
		for range resendTicks {
			f.tick()
		}
		e.expectSent(t, want...)
	}
}

func TestProposerTakesForwardsOnceAndInOrder(t *testing.T) {
	e := newTestEnv()
	p := &proposer{shared: e.shared, state: e.state, forwards: newForwardReceiver(e.shared, e.state)}
	for _, c := range []struct{ first, next uint64 }{{1, 3}, {1, 3}, {5, 3}, {2, 4}} {
		p.handleForward(2, forward{term: 3, origin: 9, base: 1, first: c.first, payloads: make([][]byte, 2)})
		p.forwards.tick()
		p.forwards.tick()
		e.expectSent(t, numbersTo(2, frameForwardAck, 3, 9, c.next))
		if len(p.queue) != int(c.next-1) {
			t.Errorf("%+v: %d proposals are queued", c, len(p.queue))
		}
	}
}

func TestOutboxHoldsOneCommitNotice(t *testing.T) {
	e := newTestEnv()
	o := &outbox{
		shared:         e.shared,
		mayDelayCommit: func(uint64) bool { return true },
		commitNotices:  map[uint64]*pb.Message{},
	}
	notice := &pb.Message{Type: pb.MsgApp.Enum(), To: new(uint64(2))}
	sent := sentFrame{2, string(raftFrame(notice))}
	o.submit(notice)
	e.expectSent(t)
	o.submit(notice)
	e.expectSent(t, sent)
	o.submit(notice)
	o.flushCommitNotices()
	e.expectSent(t, sent)
	o.submit(notice)
	o.newTerm()
	o.flushCommitNotices()
	e.expectSent(t)
}

func TestFullLeaderLetsFollowerRepeat(t *testing.T) {
	e := newTestEnv()
	p := &proposer{shared: e.shared, state: e.state, forwards: newForwardReceiver(e.shared, e.state)}
	for _, c := range []struct {
		drained bool
		seq     uint64
		size    int
		queued  int
	}{
		{seq: 1, size: forwardedMax + 1, queued: 1}, // an empty queue admits any size
		{seq: 2, queued: 1},
		{drained: true, seq: 3}, // it must not overtake the dropped one
		{seq: 2, queued: 1},
		{seq: 3, queued: 2},
	} {
		if c.drained {
			p.dropForwarded()
		}
		p.handleForward(2, forward{term: 3, origin: 9, base: 1, first: c.seq, payloads: [][]byte{make([]byte, c.size)}})
		if len(p.queue) != c.queued {
			t.Errorf("%+v: %d proposals are queued", c, len(p.queue))
		}
	}
}

func TestWaitersExpireWithoutProgress(t *testing.T) {
	const timeout = 5 * time.Second
	for step, want := range map[uint64]time.Duration{0: timeout, 1: hardTimeoutFactor * timeout} {
		var x logIndexes
		var result error
		x.whenApplied(&appliedWaiter{index: 1000, then: func(err error) { result = err }})
		for waited := time.Duration(0); waited <= want; waited += time.Second {
			x.setApplied(x.applied() + step)
			x.expire(time.Hour+waited, timeout)
			if errors.Is(result, ErrBehind) != (waited == want) {
				t.Fatalf("%d entries a second: %v after %v", step, result, waited)
			}
		}
	}
}

func TestSpaceOfTheGroup(t *testing.T) {
	for _, c := range []struct {
		levels [3]Space // the first is the leader's
		want   Space
	}{
		{[3]Space{SpaceOK, SpaceOK, SpaceNone}, SpaceOK},
		{[3]Space{SpaceOK, SpaceLow, SpaceNone}, SpaceLow},
		{[3]Space{SpaceOK, SpaceNone, SpaceNone}, SpaceNone},
		{[3]Space{SpaceLow, SpaceOK, SpaceOK}, SpaceLow},
	} {
		e, reclaimed := newTestEnv(), false
		m := &spaceMonitor{
			state:    e.state,
			shared:   e.shared,
			reports:  map[uint64]spaceReport{},
			ownSpace: func() Space { return c.levels[0] },
			reclaim:  func() { reclaimed = true },
		}
		m.handleReport(2, 3, uint64(c.levels[1]))
		m.handleReport(3, 3, uint64(c.levels[2]))
		m.tick()
		if m.groupLevel() != c.want || reclaimed != (c.levels[0] != SpaceOK) {
			t.Errorf("%+v: level %v, reclaimed %v", c, m.groupLevel(), reclaimed)
		}
		e.expectSent(t, numbersTo(2, frameSpace, 3, uint64(c.want)), numbersTo(3, frameSpace, 3, uint64(c.want)))
	}
}

func TestStateCheckFindsTheMinority(t *testing.T) {
	for bad, hashes := range map[uint64][2]uint64{0: {7, 7}, 1: {8, 8}, 3: {7, 8}} { // this node has the hash 7
		e, persisted := newTestEnv(), false
		e.index.setApplied(40)
		c := &stateCheck{
			state:          e.state,
			shared:         e.shared,
			transfer:       e.transfer,
			corruptMembers: map[uint64]bool{},
			hash:           func(uint64) (uint64, bool) { return 7, true },
			persist: func(string) bool {
				persisted = true
				return true
			},
		}
		c.tick()
		e.expectSent(t, numbersTo(2, frameCheck, 40), numbersTo(3, frameCheck, 40))
		c.handleAnswer(2, 40, hashes[0], checkAnswer)
		c.handleAnswer(3, 40, hashes[1], checkAnswer)
		if self := bad == 1; c.isCorrupt() != self || persisted != self || (len(e.transfers) > 0) != self ||
			c.isCorruptMember(3) != (bad == 3) {
			t.Errorf("node %d differs: reason %q, persisted %v, corrupt members %v",
				bad, c.corruptReason(), persisted, c.corruptMembers)
		}
	}
}

func TestReplacementWaitsForSilence(t *testing.T) {
	e := newTestEnv()
	r := &replacements{state: e.state, time: e.time}
	m := Member{ID: 3, Incarnation: 14}
	if a := r.awaitSilence(m); a.Again == "" {
		t.Errorf("at first: %+v", a)
	}
	e.now += e.time.election() / 2
	e.state.heard[3] = e.now
	if a := r.awaitSilence(m); a.Refused == "" {
		t.Errorf("after the member was heard: %+v", a)
	}
}

func TestIncomingDirHoldsOneSnapshot(t *testing.T) {
	e, pos := newTestEnv(), Position{Index: 9, Term: 2}
	in := &incomingDir{fs: vfs.NewMem(), dir: "/incoming", clock: e.time.now}
	begin := func(when string, want error) {
		t.Helper()
		if err := in.begin(); !errors.Is(err, want) {
			t.Errorf("%s: %v, want %v", when, err, want)
		}
	}
	begin("at first", nil)
	in.offer(pos)
	begin("while one is offered", errBusy)
	e.now += offerTTL
	begin("after raft has ignored it", nil)
	in.offer(pos)
	in.accept(pos)
	e.now += time.Hour
	begin("after raft has accepted it", errBusy)
	if err := in.claim(pos); err != nil {
		t.Error(err)
	}
	in.end()
	begin("after it is installed", nil)
}

func TestBootstrapWaitsForAllInitialMembers(t *testing.T) {
	e := newTestEnv()
	f := &bootstrapGuard{shared: e.shared}
	f.begin("a:1")
	f.noteAccepted(2)
	e.now += time.Hour
	if why := f.explain(); !f.isWaiting() || !strings.Contains(why, "node 3") || strings.Contains(why, "node 2") {
		t.Errorf("without the third member, waiting is %v: %q", f.isWaiting(), why)
	}
	f.noteAccepted(3)
	if f.isWaiting() || f.explain() != "" {
		t.Errorf("it still waits: %q", f.explain())
	}
}

func TestLinkStates(t *testing.T) {
	l := &linkStates{peers: map[uint64]linkState{}}
	for _, c := range []struct {
		at  time.Duration
		log bool
	}{
		{0, false}, {unreachedQuiet - 1, false}, {unreachedQuiet, true}, {unreachedAgain, false},
		{unreachedQuiet + unreachedAgain, true},
	} {
		if l.noteFailure(2, "no route", c.at) != c.log {
			t.Errorf("a failure at %v: want logging to be %v", c.at, c.log)
		}
	}
	l.noteRefusal(2, time.Second)
	l.noteRefusal(3, 2*time.Second)
	if first, lasted := l.noteRefusal(2, 5*time.Second); first || lasted != 4*time.Second {
		t.Errorf("a repeated refusal: first %v, for %v", first, lasted)
	}
	l.forget(2)
	if first, _ := l.noteRefusal(2, time.Minute); !first || l.get(2).why != "no route" {
		t.Errorf("after the member was replaced: %+v", l.get(2))
	}
}
