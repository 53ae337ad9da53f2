package raftnode

import (
	"time"

	pb "go.etcd.io/raft/v3/raftpb"
	"go.uber.org/zap"

	"redoubt/internal/cluster/health"
	"redoubt/internal/system/await"
)

const (
	// A leader that yields for slowness doubles the backoff, within these limits.
	backoffMin = 10 * time.Second
	backoffMax = 10 * time.Minute
	// backoffMemory is the least time for which a leader must stay healthy to reset the backoff. It exceeds the minute
	// that detecting slowness can take.
	backoffMemory = 2 * time.Minute
	// resignElections is the number of election timeouts to wait for a transfer.
	resignElections = 2
)

// stepDown replaces a leader that is alive but cannot do its job, for example because its disk hangs.
//
// Raft only replaces a leader that stops sending heartbeats. Heartbeats come from the loop, which does not wait for log
// writes, so a leader with a hung disk or a stuck applier could stay in office indefinitely while clients time out. The
// leader has to detect this itself and hand over:
//
//  1. The appender and the syncer publish a deadline for each log write (pendingWrite), which the loop can check while
//     they are blocked.
//  2. Every health.Interval, healthMonitor exchanges such measurements with all members and assesses the group. A write
//     that is still pending an election timeout after the followers have committed it counts as a slow disk, and one
//     that is pending for longer than health.StallTime as a stalled disk.
//  3. If health.Assessment.ShouldYield finds that another voter would do better, tick logs "leadership is handed over:
//     this node holds the cluster back" and starts a leadership transfer.
//  4. The successor needs the leader's whole log, which the fault may prevent. If the transfer cannot start, or has not
//     finished after resignElections, the leader resigns, provided that the others can elect a leader without it.
//
// Raft has no call for resigning, so the leader simulates a network partition:
//
//  1. It revokes its lease for the rest of the term.
//  2. It stops sending heartbeats and entries, and its health reports tell the followers to ignore any that are still
//     in transit. Their promises expire as they would after a crash, and they campaign.
//  3. It hides their responses from raft, whose quorum check then demotes it. From then on it can vote.
//  4. While it remains unfit, it delays its own campaign by a few election timeouts. It does campaign eventually,
//     because after a second failure it may hold the only log that can win.
//
// To raft, all of this is message loss, so a wrong diagnosis costs an election but never safety. If the loop itself
// blocks on the disk, heartbeats stop and an ordinary election follows.
//
// The stalled node keeps running. It drops incoming appends rather than buffer them (loop.canStore), times out its
// clients' requests early so that they can try another node (healthMonitor.isCutOff), and catches up if the disk
// recovers.
//
// A leader may also be slow merely because it carries the leader's load, in which case leadership would rotate forever.
// Each leader that yields for slowness therefore doubles a backoff, which its successor inherits and must wait out
// before yielding for the same reason. A leader that stays healthy resets the backoff. A priority-based transfer waits
// out the backoff too, and then resets it; otherwise a slow node could regain leadership and be protected by it.
//
// The loop owns stepDown, and none of its state is persisted.
type stepDown struct {
	shared
	state    *raftState
	lease    *lease
	health   *health.Assessment
	report   func() // sends a health report at once
	transfer func(to uint64) error

	backoff      await.Backoff
	unfitAt      time.Duration // when this leader last had a reason to yield
	wasLeaderAt  time.Duration // when this node last led
	triedTerm    uint64        // the term of the last attempt
	triedAt      time.Duration
	resignedTerm uint64
}

func (s *stepDown) wire(g *Group) {
	*s = stepDown{
		shared:   g.shared(),
		state:    &g.loop.state,
		lease:    &g.lease,
		health:   &g.health.Assessment,
		report:   g.health.refresh,
		transfer: g.loop.transfer.start,
	}
}

// noteLeader handles a report of the current leader, on a follower.
func (s *stepDown) noteLeader(r *health.Report) {
	s.backoff.Delay = min(r.Backoff, backoffMax)
	if r.Resigned == s.state.term {
		s.resignedTerm = r.Resigned
	}
}

func (s *stepDown) isBackingOff() bool { return s.healthyFor() < s.backoff.Delay }

// healthyFor returns how long this node has led without a reason to yield.
func (s *stepDown) healthyFor() time.Duration {
	return s.time.now() - max(s.unfitAt, s.state.electedAt)
}

// transferByPriority hands leadership to a preferred voter, which does not inherit the backoff.
func (s *stepDown) transferByPriority(to uint64) error {
	if s.backoff.Delay > 0 {
		s.backoff.Delay = 0
		s.report()
	}
	return s.transfer(to)
}

func (s *stepDown) tick() {
	if !s.state.isLeader() {
		return
	}
	now := s.time.now()
	s.wasLeaderAt = now
	if !s.health.ShouldYield(s.state.self) {
		if s.healthyFor() > max(s.backoff.Delay, backoffMemory) {
			s.backoff.Delay = 0
		}
		return
	}
	s.unfitAt = now
	tenure := now - s.state.electedAt
	onlySlow := s.health.Verdicts[s.state.self].Fitness == health.Degraded
	switch {
	case s.hasResigned(), tenure < s.time.election(): // the reports may be from before the election
	case s.triedTerm == s.state.term && now-s.triedAt < transferBackoff*s.time.election():
		if now-s.triedAt >= resignElections*s.time.election() {
			s.resign()
		}
	case !onlySlow:
		s.yield()
	case tenure >= s.backoff.Delay:
		s.backoff.Next(backoffMin, backoffMax)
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

// delaysCampaign reports whether this node should leave an election to the others. promiseEnded is the time since its
// promise to the last leader expired.
func (s *stepDown) delaysCampaign(promiseEnded time.Duration) bool {
	leaderless := min(promiseEnded, s.time.now()-s.wasLeaderAt)
	return leaderless < laggingCampaignDelay*s.time.election() && s.health.ShouldYield(s.state.self)
}
