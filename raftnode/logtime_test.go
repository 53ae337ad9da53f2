package raftnode

import (
	"slices"
	"testing"
	"time"

	pb "go.etcd.io/raft/v3/raftpb"

	"redoubt/raftnode/transport"
)

func TestMajorityTime(t *testing.T) {
	const now, day = 1000 * time.Hour, 24 * time.Hour
	for _, c := range []struct {
		name      string
		voters    int
		clocks    []time.Duration // from now on
		want      time.Duration
		agree, ok bool
	}{
		{"a lone node", 1, []time.Duration{day}, day, true, true},
		{"two that agree", 2, []time.Duration{day, day + 1}, day, true, true},
		{"two that do not", 2, []time.Duration{day, -day}, 0, true, true},
		{"three, one ahead", 3, []time.Duration{day, 3, 5}, 5, true, true},
		{"three, one behind", 3, []time.Duration{3, -day, 5}, 3, true, true},
		{"two of three, one ahead", 3, []time.Duration{day, 7}, 7, false, true},
		{"two of three, one behind", 3, []time.Duration{-day, 7}, 0, false, true},
		{"two of three that agree", 3, []time.Duration{-day, -day}, -day, true, true},
		{"one of three", 3, []time.Duration{day}, 0, false, false},
		{"four, two ahead", 4, []time.Duration{day, day, 0, 0}, 0, true, true},
		{"four, three ahead", 4, []time.Duration{day, day, 0, 2 * day}, day, true, true},
		{"five, two ahead", 5, []time.Duration{day, 1, day, 2, 3}, 3, true, true},
	} {
		clocks := slices.Clone(c.clocks)
		for i := range clocks {
			clocks[i] += now
		}
		if got, agree, ok := majorityTime(clocks, c.voters, now); got != now+c.want || agree != c.agree || ok != c.ok {
			t.Errorf("%s: %v %v %v", c.name, got-now, agree, ok)
		}
	}
}

// timedGroup is a leader of three nodes with cluster version 2. A test tells it the clocks of the others.
type timedGroup struct {
	*steppedGroup
	others [2]time.Duration // wall clocks of the nodes 2 and 3, less the leader's; -1: it is down
}

const testDay = 20_000 * 24 * time.Hour // since 1970

// newTimedGroup elects a leader whose last entry has the time last, in milliseconds.
func newTimedGroup(t *testing.T, last, ahead int64) *timedGroup {
	s := &timedGroup{steppedGroup: newSteppedGroup(t)}
	s.wall = time.Unix(0, int64(testDay))
	ms := *s.peers.members()
	ms.Version = 2
	s.peers.setMembers(ms)
	machine := s.cfg.Machine.(*nullMachine)
	machine.now, machine.ahead = last, ahead
	s.clock.noteApplied(machine.Time())
	s.elect()
	return s
}

// pass lets time pass, with a message from each node in every tick.
func (s *timedGroup) pass(d time.Duration) {
	for range d / time.Millisecond {
		s.wall = s.wall.Add(time.Millisecond)
		for i, less := range s.others {
			if less != -1 {
				s.receive(uint64(2+i), encodeNumbers(frameWall, s.loop.state.term, uint64(sinceEpoch(s.wall)+less)))
			}
		}
		s.fromPeer(&pb.Message{
			Type:  pb.MsgAppResp.Enum(),
			From:  new(uint64(2)),
			Term:  new(s.loop.state.term),
			Index: new(s.lastIndex()),
		})
		s.ticks(1)
	}
}

// near reports whether a difference is as small as what an election takes in these tests.
func near(d time.Duration) bool { return d.Abs() < 50*time.Millisecond }

// expect checks the time of the log, and by how much it is ahead of the time of day.
func (s *timedGroup) expect(want, ahead time.Duration) {
	s.t.Helper()
	ms, known := s.LogTime()
	now, day := s.clock.bothTimes()
	if !known || !near(now-want) || !near(now-day-ahead) || ms != now.Milliseconds() {
		s.t.Fatalf("known %v, off by %v, ahead by %v, want %v", known, now-want, now-day, ahead)
	}
}

// TestPauseCounts starts a leader a while after the last entry, with one clock that is wrong.
func TestPauseCounts(t *testing.T) {
	for _, wrong := range []time.Duration{0, 240 * time.Hour, -240 * time.Hour} {
		s := newTimedGroup(t, (testDay - time.Hour).Milliseconds(), 0)
		s.others[1] = wrong
		if _, known := s.LogTime(); known {
			t.Fatal("the leader knows the time without other clocks")
		}
		s.pass(5 * time.Millisecond)
		s.expect(testDay, 0)
	}
}

// TestOneClockMovesNothing lets the clock of the leader, or of a follower, jump and jump back.
func TestOneClockMovesNothing(t *testing.T) {
	s := newTimedGroup(t, testDay.Milliseconds(), 0)
	s.pass(5 * time.Millisecond)
	passed := 5 * time.Millisecond
	for _, jump := range []time.Duration{240 * time.Hour, -240 * time.Hour} {
		for _, back := range []time.Duration{jump, -jump} {
			s.wall = s.wall.Add(back)
			s.others[0], s.others[1] = s.others[0]-back, s.others[1]-back
			s.pass(100 * time.Millisecond)
			passed += 100 * time.Millisecond
			s.expect(testDay+passed, 0)
			if day := sinceEpoch(s.TimeOfDay()); !near(day - testDay - passed) {
				t.Fatalf("the time of day is off by %v", day-testDay-passed)
			}
			if skew := s.ClockSkew(); back == jump && !near(skew-jump) {
				t.Fatalf("the clock is said to be off by %v", skew)
			}
		}
		s.others[0] = jump
		s.pass(100 * time.Millisecond)
		passed += 100 * time.Millisecond
		s.expect(testDay+passed, 0)
		s.others[0] = 0
	}
}

// TestClocksAreSet sets the clocks of most nodes. The time of the log goes on, and so do times to live.
func TestClocksAreSet(t *testing.T) {
	s := newTimedGroup(t, testDay.Milliseconds(), 0)
	s.pass(5 * time.Millisecond)
	s.others = [2]time.Duration{time.Hour, time.Hour}
	s.pass(100 * time.Millisecond)
	s.expect(testDay+105*time.Millisecond, -time.Hour)
	if _, ahead := s.cfg.Machine.Time(); !near(time.Duration(ahead)*time.Millisecond + time.Hour) {
		t.Fatalf("the state has %d ms", ahead)
	}
	s.others = [2]time.Duration{}
	s.pass(100 * time.Millisecond)
	s.expect(testDay+205*time.Millisecond, 0)
}

// TestStateInTheFuture starts with a state that a wrong clock has moved ten days ahead. Its time goes on from
// there, also after the next start, which counts the time in between.
func TestStateInTheFuture(t *testing.T) {
	const days10 = 240 * time.Hour
	s := newTimedGroup(t, (testDay + days10).Milliseconds(), 0)
	s.pass(5 * time.Millisecond)
	s.expect(testDay+days10, days10)
	s = newTimedGroup(t, (testDay + days10 - time.Hour).Milliseconds(), days10.Milliseconds())
	s.pass(5 * time.Millisecond)
	s.expect(testDay+days10, days10)
}

// TestNewLogWithOneClock: the first leader of a cluster that hears of no other clock goes by its own. Otherwise the log
// would begin in 1970, and with the next start of all nodes everything would expire.
func TestNewLogWithOneClock(t *testing.T) {
	s := newTimedGroup(t, 0, 0)
	s.others = [2]time.Duration{-1, -1}
	s.pass(30 * time.Millisecond)
	if now, known := s.LogTime(); !known || !near(time.Duration(now)*time.Millisecond-sinceEpoch(s.wall)) {
		t.Errorf("the log is at %d ms, known: %v", now, known)
	}
}

// TestLeaderWithTwoClocks has a follower that is down. The clocks of the other two do not agree.
func TestLeaderWithTwoClocks(t *testing.T) {
	for _, c := range []struct{ wrong, want time.Duration }{{time.Hour, 0}, {-2 * time.Hour, -time.Hour}} {
		s := newTimedGroup(t, (testDay - time.Hour).Milliseconds(), 0)
		s.others = [2]time.Duration{c.wrong, -1}
		s.pass(s.electionTimeout() + 5*time.Millisecond)
		s.expect(testDay+c.want+s.electionTimeout(), 0)
	}
}

// TestLeaderWaitsForClocks: the followers send their clocks long after the election. The advancing the log's time by
// the time elapsed since the last entry all the same, and is not taken for clocks that were set.
func TestLeaderWaitsForClocks(t *testing.T) {
	s := newTimedGroup(t, (testDay - time.Hour).Milliseconds(), 0)
	s.others = [2]time.Duration{-1, -1}
	wait := 10 * s.electionTimeout()
	s.pass(wait)
	if _, known := s.LogTime(); known {
		t.Error("the leader knows the time with one clock of three")
	}
	s.others[0] = -2 * time.Hour // the third clock has an election timeout from now on to decide
	s.pass(s.electionTimeout() / 2)
	s.others[1] = 0
	s.pass(wait)
	s.expect(testDay+2*wait, 0)
}

// TestLeaderAsksWhoKnows restarts two nodes, whose clocks are a day ahead. The third has gone on, and knows the time of
// the log. It answers raft first, and tells its time last.
func TestLeaderAsksWhoKnows(t *testing.T) {
	s := newTimedGroup(t, (testDay - time.Hour).Milliseconds(), 0)
	s.wall, s.others = s.wall.Add(24*time.Hour), [2]time.Duration{0, -1}
	s.fromPeer(&pb.Message{Type: pb.MsgHeartbeatResp.Enum(), From: new(uint64(3)), Term: new(s.loop.state.term)})
	s.pass(3 * time.Millisecond)
	s.receive(3, encodeNumbers(frameTime, s.loop.state.term, uint64(testDay), uint64(testDay)))
	s.pass(3 * time.Millisecond)
	s.expect(testDay, 0)
}

// sentKinds is a Transport that counts frames by their kinds.
type sentKinds struct {
	nowhere
	count map[byte]int
}

func (s sentKinds) Send(_ uint64, _ transport.Class, frame ...[]byte) { s.count[frame[0][0]]++ }

// TestFollowerTellsClocks: a follower tells its wall clock before it has applied the entry that gives the log a time.
// It tells the time of the log to a new leader, until that one sends its own.
func TestFollowerTellsClocks(t *testing.T) {
	s := newSteppedGroup(t)
	sent := sentKinds{count: make(map[byte]int)}
	s.peers.transport = sent
	expect := func(when string, wall, logTime bool) {
		t.Helper()
		s.run()
		clear(sent.count)
		s.ticks(s.cfg.HeartbeatTicks)
		if sent.count[frameWall] > 0 != wall || sent.count[frameTime] > 0 != logTime {
			t.Errorf("%s: the frames sent are %v", when, sent.count)
		}
	}
	s.follow()
	expect("after a start", true, false)
	s.receive(2, encodeNumbers(frameTime, s.loop.state.term, uint64(testDay), uint64(testDay)))
	expect("with the time of the leader", true, false)
	s.fromPeer(&pb.Message{Type: pb.MsgHeartbeat.Enum(), From: new(uint64(3)), Term: new(s.loop.state.term + 1)})
	expect("with a new leader", true, true)
	s.receive(3, encodeNumbers(frameTime, s.loop.state.term, uint64(testDay), uint64(testDay)))
	expect("with the time of the new leader", true, false)
}

// follow makes node 2 the leader.
func (s *steppedGroup) follow() {
	s.fromPeer(&pb.Message{Type: pb.MsgHeartbeat.Enum(), From: new(uint64(2)), Term: new(uint64(5))})
	s.run()
}

// TestFollowerReckons gives a follower the leader's time, late and out of order, and then no more of it.
func TestFollowerReckons(t *testing.T) {
	s := newSteppedGroup(t)
	s.receive(2, encodeNumbers(frameTime, 0, uint64(testDay), uint64(testDay)))
	s.run()
	if ms, known := s.LogTime(); ms != 1 || !known {
		t.Fatalf("%d, %v from a node that does not lead", ms, known)
	}
	for range 50 {
		s.fromPeer(&pb.Message{Type: pb.MsgHeartbeat.Enum(), From: new(uint64(2)), Term: new(uint64(5))})
		for _, late := range []time.Duration{0, 3 * time.Millisecond} {
			at := uint64(testDay + s.now - late)
			s.receive(2, encodeNumbers(frameTime, s.loop.state.term, at, at-uint64(time.Hour)))
		}
		s.ticks(1)
	}
	s.now += time.Minute
	ms, known := s.LogTime()
	if want := (testDay + s.now).Milliseconds(); !known || ms > want || ms < want-5 {
		t.Fatalf("%d ms off, known %v", ms-want, known)
	}
	if _, day := s.clock.bothTimes(); !near(day - testDay - s.now + time.Hour) {
		t.Fatalf("the time of day is off by %v", day-testDay-s.now+time.Hour)
	}
}

// TestLateTimes gives a follower what a network has held back, all at once: it must not reckon with an earlier time.
func TestLateTimes(t *testing.T) {
	s := newSteppedGroup(t)
	handleReport := func(late time.Duration) {
		s.follow()
		at := uint64(testDay + s.now - late)
		s.receive(2, encodeNumbers(frameTime, s.loop.state.term, at, at))
		s.run()
	}
	for range 20 {
		s.ticks(1)
		handleReport(0)
	}
	s.now += 4 * time.Second
	for late := 4 * time.Second; late > 0; late -= 10 * time.Millisecond {
		handleReport(late)
	}
	if now, _ := s.clock.bothTimes(); (testDay + s.now - now).Abs() > time.Millisecond {
		t.Fatalf("behind by %v", testDay+s.now-now)
	}
}
