package raftnode

import (
	"time"

	pb "go.etcd.io/raft/v3/raftpb"
	"go.uber.org/zap"

	"redoubt/internal/cluster/health"
)

const (
	// A leader that yields for slowness doubles the backoff, within these limits.
	backoffMin = 10 * time.Second
	backoffMax = 10 * time.Minute
	// resignElections is for how many election timeouts a transfer is awaited.
	resignElections = 2
)

// stepDown ends the term of a leader that holds its group back. The loop owns it.
//
// The health model says when: see health.Assessment.ShouldYield. The leader first tries a transfer, which costs one
// round trip. But a successor needs the whole log, which the fault may prevent. If the others can elect a leader by
// themselves, the leader then resigns. Raft has no call for that, so the leader acts as if it were cut off:
//
//  1. It gives up its lease for the rest of the term.
//  2. It sends no more heartbeats or entries. Its reports tell the followers to ignore those that a slow link still
//     holds. The followers' promises run out as after a crash, and they campaign.
//  3. It withholds their responses from raft, whose quorum check demotes it. From then on it votes.
//  4. While it should still yield, it delays its own campaign by a few election timeouts. It does campaign in the end,
//     because after a second failure only its log may be able to win.
//
// All of this is message loss to raft, and therefore safe.
//
// Slowness may come with the office, in ways that the model cannot tell from a fault. Each leader that yields for
// slowness therefore doubles the time for which its successor will not, and one that stays fit resets that time.
// Priorities wait for that reset, or a slow node would return to office under the protection of its own backoff.
type stepDown struct {
	state    *raftState
	time     *timing
	logger   *zap.Logger
	lease    *lease
	health   *health.Assessment
	report   func() // sends a health report at once
	transfer func(to uint64) error

	backoff      time.Duration
	unfitAt      time.Duration // when this leader last had a reason to yield
	ledAt        time.Duration // when this node last led
	triedTerm    uint64        // the term of the last attempt
	triedAt      time.Duration
	resignedTerm uint64
}

// noteLeader handles a report of the current leader, on a follower.
func (s *stepDown) noteLeader(r *health.Report) {
	s.backoff = min(r.Backoff, backoffMax)
	if r.Resigned == s.state.term {
		s.resignedTerm = r.Resigned
	}
}

func (s *stepDown) isBackingOff() bool { return s.backoff > 0 }

func (s *stepDown) tick() {
	if !s.state.isLeader() {
		return
	}
	now := s.time.now()
	s.ledAt = now
	if !s.health.ShouldYield(s.state.self) {
		if now-max(s.unfitAt, s.state.leadsSince) > s.backoff {
			s.backoff = 0
		}
		return
	}
	s.unfitAt = now
	tenure := now - s.state.leadsSince
	onlySlow := s.health.Verdicts[s.state.self].Fitness == health.Degraded
	switch {
	case s.hasResigned(), tenure < s.time.election(): // the reports may be from before the election
	case s.triedTerm == s.state.term && now-s.triedAt < transferBackoff*s.time.election():
		if now-s.triedAt >= resignElections*s.time.election() {
			s.resign()
		}
	case !onlySlow:
		s.yield()
	case tenure >= s.backoff:
		s.backoff = min(max(2*s.backoff, backoffMin), backoffMax)
		s.report() // the successor has to learn the backoff first
		s.yield()
	}
}

func (s *stepDown) yield() {
	s.triedTerm = s.state.term
	s.triedAt = s.time.now()
	s.logger.Warn("leadership is handed over: this node holds the cluster back",
		zap.Strings("findings", s.health.Explain(s.state.self)))
	if s.transfer(0) != nil {
		s.resign()
	}
}

func (s *stepDown) resign() {
	if s.health.CanElectWithout(s.state.self) {
		s.lease.revoke(s.state.term)
		s.resignedTerm = s.state.term
		s.report()
		s.logger.Warn("this node resigns, because it cannot transfer leadership")
	}
}

func (s *stepDown) hasResigned() bool { return s.resignedTerm == s.state.term && s.state.isLeader() }

// suppresses reports whether a message to or from a peer would prolong a term whose leader has resigned.
func (s *stepDown) suppresses(m *pb.Message) bool {
	switch m.GetType() {
	case pb.MsgApp, pb.MsgAppResp, pb.MsgHeartbeat, pb.MsgHeartbeatResp:
		return m.GetTerm() == s.resignedTerm && s.resignedTerm == s.state.term
	}
	return false
}

// delaysCampaign reports whether this node should leave an election to the others. promiseEnded is how long ago its promise
// to another leader ran out.
func (s *stepDown) delaysCampaign(promiseEnded time.Duration) bool {
	leaderless := min(promiseEnded, s.time.now()-s.ledAt)
	return leaderless < laggingCampaignDelay*s.time.election() && s.health.ShouldYield(s.state.self)
}
