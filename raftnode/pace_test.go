package raftnode

import (
	"testing"
	"testing/synctest"
	"time"

	pb "go.etcd.io/raft/v3/raftpb"
)

func (s *steppedGroup) proposeAny() {
	p := NewProposal()
	p.Payload = []byte("x")
	s.ProposeAsync(p, func(error) {})
}

// Under a load that never lets the queue run empty, entries wait for commits as long as the follower is near, and only then.
func TestPaceFollowsTheDistance(t *testing.T) {
	const step = paceMax / 8
	s := newSteppedGroup(t)
	s.elect()
	for _, trip := range []time.Duration{paceMax / 2, 3 * paceMax, paceMax / 2} {
		var sent []uint64 // the end of the log after each step
		for i := range 2000 {
			s.now += step
			s.proposeAny()
			if then := i - int(trip/step); then >= 0 {
				s.fromPeer(&pb.Message{Type: pb.MsgAppResp.Enum(), From: new(uint64(2)), Term: new(s.loop.term), Index: new(sent[then])})
			}
			s.run()
			sent = append(sent, s.lastIndex())
			underWay, queued := s.lastIndex()-s.commit.Load(), len(s.loop.queue)
			if i > 1500 && (trip < paceMax && underWay > 1 || trip > paceMax && queued > 0) {
				t.Fatalf("round trips of %v: %d entries are under way, and %d proposals wait", trip, underWay, queued)
			}
		}
	}
}

// A proposal does not wait long for a commit that fails to come, even if nothing else wakes the loop.
func TestWaitForCommitEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSteppedGroup(t)
		s.elect()
		s.loop.batching.timer = time.NewTimer(time.Hour)
		for range 2 {
			s.proposeAny()
			s.run()
		}
		start, waiting := time.Now(), len(s.loop.queue)
		<-s.loop.batching.timer.C
		s.now += time.Since(start)
		if s.run(); waiting != 1 || len(s.loop.queue) > 0 || time.Since(start) != commitWaitMax {
			t.Errorf("%d proposals have waited for %v, and %d still do", waiting, time.Since(start), len(s.loop.queue))
		}
	})
}
