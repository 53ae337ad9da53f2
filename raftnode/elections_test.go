package raftnode_test

import (
	"slices"
	"strings"
	"testing"
	"testing/cryptotest"
	"time"

	"github.com/cockroachdb/datadriven"
)

// newStory starts a story whose test checks more than a script can show.
func newStory(t *testing.T, commands ...string) *story {
	cryptotest.SetGlobalRandom(t, 1) // raft's election timeouts
	s := &story{stage: stage{t: t}, seen: make(map[string]string)}
	t.Cleanup(s.end)
	s.do(commands...)
	return s
}

// do executes commands, and returns what the last one has changed.
func (s *story) do(commands ...string) (news string) {
	for _, line := range commands {
		verb, args, err := datadriven.ParseLine(line)
		if err != nil {
			s.t.Fatal(err)
		}
		news = s.tell(&datadriven.TestData{Cmd: verb, CmdArgs: args})
	}
	return news
}

// restart starts nodes again with other settings.
func (s *story) restart(configure func(*process), names ...string) {
	for _, name := range names {
		p := s.process(name)
		p.crash()
		configure(p)
		p.start()
	}
}

func withTimeout(d time.Duration) func(*process) { return func(p *process) { p.timeout = d } }

func (p *process) leads() bool { return p.Group != nil && p.View().Leader == p.id }

func (p *process) lease() time.Duration {
	_, left := p.LeaderLease()
	return left
}

// awaitLeader lets time pass until one of the nodes leads, and returns how long that took.
func (s *story) awaitLeader(names ...string) time.Duration {
	s.t.Helper()
	start := s.now
	for !slices.ContainsFunc(names, func(name string) bool { return s.process(name).leads() }) {
		if s.now-start > time.Minute {
			s.t.Fatalf("none of the nodes %v is elected:\n%s", names, s.news())
		}
		s.pass(stageTick)
	}
	return s.now - start
}

// expectLeaseToEndFirst pauses node 1, which has a lease, until another node is elected.
func (s *story) expectLeaseToEndFirst() {
	s.t.Helper()
	if s.process("1").lease() <= 0 {
		s.t.Fatal("node 1 has no lease")
	}
	s.do("still 1 all")
	s.awaitLeader("2", "3")
	if left := s.process("1").lease(); left > 0 {
		s.t.Errorf("another node leads, and node 1 has a lease for %v more", left)
	}
}

// No peer may even see the request: its vote could reach the candidate after a crash has shortened the candidate's log.
func TestVoteRequestsWaitForOwnVote(t *testing.T) {
	for name, commands := range map[string][]string{
		"campaign": {"still 1 append", "campaign 1"},
		"transfer": {"campaign 2", "wait 300ms", "still 1 append", "transfer 2 1"},
	} {
		t.Run(name, func(t *testing.T) {
			s := newStory(t, "cluster 1 2 3")
			s.do(commands...)
			candidate := s.process("1")
			if own, peer := candidate.View().Term, s.process("3").View().Term; own != peer+1 || candidate.leads() {
				t.Fatalf("before its vote is stored, the candidate %s, and a peer is in term %d",
					candidate.describe(), peer)
			}
			s.do("awake 1")
			if !candidate.leads() {
				t.Errorf("after its vote is stored, the candidate %s", candidate.describe())
			}
		})
	}
}

// Two syncs in series take longer than the longest of raft's randomized timeouts.
func TestElectionOnSlowDisks(t *testing.T) {
	for _, running := range [][]string{{"1", "2", "3"}, {"1", "2"}} {
		s := newStory(t, "cluster 1 2 3")
		for _, p := range s.processes {
			p.syncTime = 1200 * time.Millisecond
			p.still["all"] = !slices.Contains(running, p.name)
		}
		s.awaitLeader(running...)
		if news := s.do("propose 1 x"); !strings.Contains(news+s.do("wait 3s"), "write of x: done") {
			t.Errorf("the nodes %v do not commit:\n%s", running, news)
		}
	}
}

// ledWithTimeout returns a cluster that node 1 leads. The named nodes have the given election timeout.
func ledWithTimeout(t *testing.T, timeout time.Duration, names ...string) *story {
	s := newStory(t, "cluster 1 2 3", "campaign 2", "lose any any")
	s.restart(withTimeout(timeout), names...)
	s.pass(timeout)
	s.do("heal", "campaign 1", "wait 300ms")
	return s
}

func TestLeaseEndsWithShortestPromise(t *testing.T) {
	ledWithTimeout(t, 5*time.Second, "1").expectLeaseToEndFirst()
}

func TestPromiseSurvivesRestarts(t *testing.T) {
	s := ledWithTimeout(t, 5*time.Second, "1", "2", "3")
	s.do("still 1 all")
	for range 2 { // the first start must not store the shorter promise yet
		s.restart(withTimeout(time.Second), "2", "3")
		s.do("wait 100ms")
	}
	s.expectLeaseToEndFirst()

	s.restart(withTimeout(time.Second), "2", "3")
	if took := s.awaitLeader("2", "3"); took > 4*time.Second {
		t.Errorf("a promise that has run out delays an election, which takes %v", took)
	}
}

// The lease rests on node 2 alone, for which node 3 would vote.
func TestPromiseCoversOwnCandidacy(t *testing.T) {
	s := ledWithTimeout(t, 5*time.Second, "1", "2", "3")
	s.do("lose 1 3", "wait 6s")
	s.restart(withTimeout(time.Second), "2")
	s.expectLeaseToEndFirst()
}

// Node 2 answers a round, and returns with a longer promise before the round ends. It was free to vote in between.
func TestLongerPromiseIsNotBackdated(t *testing.T) {
	s := ledWithTimeout(t, 5*time.Second, "1", "3")
	leader := s.process("1")
	s.do("lose 1 3", "hold 2 1 MsgHeartbeatResp", "wait 1500ms", "still 1 loop")
	answer := s.frames[0].data
	s.do("release")
	hello := s.process("2").Hello(1)
	hello.Promise = 5 * time.Second
	s.do("hold 2 1 MsgHeartbeatResp")
	leader.Receive(hello, answer)
	s.do("awake 1")
	if left := leader.lease(); left > 0 {
		t.Errorf("the lease lasts for %v more", left)
	}
}

func TestFollowerChoosesItsReadMode(t *testing.T) {
	s := newStory(t, "cluster 1 2 3", "campaign 1")
	s.restart(func(p *process) { p.byRound = true }, "3")
	if news := s.do("wait 500ms", "hold any 1 MsgHeartbeatResp", "read 3"); news != "" {
		t.Errorf("before the round has ended: %s", news)
	}
	if news := s.do("read 2"); news != "read on 2: []\n" {
		t.Errorf("a read that may use the lease: %q", news)
	}
	if news := s.do("release"); news != "read on 3: []\n" {
		t.Errorf("after the round: %q", news)
	}
}
