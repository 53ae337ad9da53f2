package raftnode

import (
	"slices"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"redoubt/internal/cluster/gate"
	"redoubt/raftnode/transport"
)

// Key expiry must be identical on all replicas and must survive clock jumps, so it uses log time, which the leader
// stamps on each entry. Log time advances with the leader's monotonic clock and is slewed towards the voters' wall
// clocks: see docs/internals/design/consensus.md#log-time. At cluster version 1 it is simply the leader's wall clock.

const (
	// clockErrorMax is the tolerance for wall clocks. If a majority of them is further from log time, the difference is
	// not corrected, but added to logClock.ahead.
	clockErrorMax = time.Second
	// clockSlew limits wall clock corrections to one part in clockSlew of the elapsed time. clockDrift similarly limits
	// how quickly a follower with a fast clock falls back to the leader's time. It cannot simply adopt that time: a
	// delayed frame is out of date, and the follower would expire keys late once it became the leader.
	clockSlew  = 1000
	clockDrift = 100
	// clockErrorBeats is the number of heartbeats for which a majority of clocks must be off before ahead changes,
	// since a node that was suspended sends stale times. After twice as many, a node reports that its own clock is
	// wrong.
	clockErrorBeats = 10
	// longDowntime is the cluster downtime above which a warning is logged.
	longDowntime = 24 * time.Hour
)

// logClock is this node's estimate of log time. Times are durations since the Unix epoch. The methods up to noteApplied
// use only the atomic fields, and may be called from any goroutine. The others belong to the loop.
type logClock struct {
	shared
	state *raftState
	wall  func() time.Time
	rand  func() uint64

	offset atomic.Int64 // log time minus the monotonic clock
	ahead  atomic.Int64 // log time minus the time of day: see Entry.Ahead
	// known means that offset includes the time since the last entry. After startup, a follower learns that time from
	// the leader. A leader learns it from a follower that knows it, or else from the wall clocks of a majority.
	known atomic.Bool
	skew  atomic.Int64 // this node's wall clock minus the time of day, at the last heartbeat

	ticks            int
	waitingSince     time.Duration // when this leader got a majority of clocks and began waiting for the rest, or 0
	warned           bool          // this leader has logged that it has too few clocks
	reports          map[uint64]clockReport
	peerEstimate     *estimate     // the latest estimate that a follower has sent to this leader, or nil
	heard            time.Duration // when this follower last received the leader's time
	synced           bool          // this follower has received the time of the current leader
	majorityOffBeats int           // consecutive heartbeats in which most clocks were off by more than clockErrorMax
	ownOffBeats      int           // the same for this node's own clock
}

func (c *logClock) wire(g *Group) {
	*c = logClock{
		shared:  g.shared(),
		state:   &g.loop.state,
		wall:    g.cfg.Wall,
		rand:    g.cfg.Rand,
		reports: map[uint64]clockReport{},
	}
}

// clockReport is what a leader knows of a follower's wall clock.
type clockReport struct {
	wall time.Duration // minus this node's monotonic clock
	at   time.Duration
}

// estimate is log time according to another node: see the fields of logClock.
type estimate struct{ offset, ahead time.Duration }

// sinceEpoch is the time since 1970.
func sinceEpoch(t time.Time) time.Duration { return time.Duration(t.UnixNano()) }

// logTime implements Group.LogTime.
func (c *logClock) logTime() (ms int64, known bool) {
	if !c.hasOwnTime() {
		return c.wall().UnixMilli(), true
	}
	now, _ := c.bothTimes()
	return now.Milliseconds(), c.known.Load()
}

// bothTimes returns this node's estimates of log time and of the time of day.
func (c *logClock) bothTimes() (now, day time.Duration) {
	now = time.Duration(c.offset.Load()) + c.time.now()
	return now, now - time.Duration(c.ahead.Load())
}

// timeOfDay implements Group.TimeOfDay.
func (c *logClock) timeOfDay() time.Time {
	wall := c.wall()
	if skew := c.skewOf(wall); skew.Abs() > clockErrorMax {
		return wall.Add(-skew)
	}
	return wall
}

func (c *logClock) lastSkew() time.Duration { return time.Duration(c.skew.Load()) }

func (c *logClock) skewOf(wall time.Time) time.Duration {
	if !c.known.Load() {
		return 0
	}
	_, day := c.bothTimes()
	return sinceEpoch(wall) - day
}

// raise sets the offset, unless it is higher already.
func (c *logClock) raise(offset time.Duration) {
	for old := c.offset.Load(); old < int64(offset); old = c.offset.Load() {
		if c.offset.CompareAndSwap(old, int64(offset)) {
			return
		}
	}
}

// noteApplied adopts the time of the state, in ms, after entries were applied.
func (c *logClock) noteApplied(now, ahead int64) {
	c.raise(time.Duration(now)*time.Millisecond - c.time.now())
	if !c.known.Load() {
		c.ahead.Store(int64(time.Duration(ahead) * time.Millisecond))
	}
}

// entryHead starts the data of an entry with proposals, on the leader.
func (c *logClock) entryHead(dst []byte) []byte {
	now, _ := c.logTime()
	seed := c.rand()
	if c.peers.version() >= gate.RisingTime {
		exact, _ := c.bothTimes()
		now = exact.Milliseconds()
		// The seed's last three decimal digits carry the microseconds. The shift keeps the product from overflowing.
		seed = (seed>>10)*1000 + uint64(exact.Microseconds()%1000)
	}
	ahead := time.Duration(c.ahead.Load()).Milliseconds() // 0 without a time of its own
	return entryHead(dst, max(now, 0), ahead, seed)
}

// moveDay moves the time of day relative to log time.
func (c *logClock) moveDay(by time.Duration) {
	ahead := (time.Duration(c.ahead.Load()) - by).Round(time.Millisecond)
	if ahead.Abs() <= clockErrorMax {
		ahead = 0 // log time slews to close the gap
	}
	c.ahead.Store(int64(ahead))
}

// tick exchanges times with the other nodes once per heartbeat interval. A follower does so at any cluster version,
// because the leader may have applied a newer one and wait for its clock.
func (c *logClock) tick() {
	if !c.time.heartbeatDue(&c.ticks) {
		return
	}
	if c.state.isLeader() && c.hasOwnTime() && c.canStamp() {
		c.correctTime()
		c.peers.sendAll(transport.Control, c.timeFrame())
	} else if c.state.followsLeader() {
		if c.known.Load() && !c.synced { // the leader may have just started
			c.peers.send(c.state.lead, c.timeFrame())
		}
		c.peers.send(c.state.lead, encodeNumbers(frameWall, c.state.term, uint64(sinceEpoch(c.wall()))))
	}
	c.watchOwnClock()
}

// sendTime sends this leader's time to a follower.
func (c *logClock) sendTime(to uint64) {
	if c.known.Load() && c.peers.version() >= gate.RisingTime {
		c.peers.send(to, c.timeFrame())
	}
}

func (c *logClock) timeFrame() []byte {
	now, day := c.bothTimes()
	return encodeNumbers(frameTime, c.state.term, uint64(now), uint64(day))
}

// leaderChanged resets the state that is specific to a leader and term.
func (c *logClock) leaderChanged() {
	clear(c.reports)
	c.peerEstimate = nil
	c.waitingSince = 0
	c.majorityOffBeats = 0
	c.warned = false
	c.synced = false
	c.ticks = c.time.heartbeatTicks // the new leader may need to know this node's clock at once
}

// handleWall records the wall clock of a follower.
func (c *logClock) handleWall(from, term, wall uint64) {
	if !c.state.isLeader() || term != c.state.term {
		return
	}
	now := c.time.now()
	c.reports[from] = clockReport{time.Duration(wall) - now, now}
}

// handleTime adopts the leader's estimate. Frames can be delayed, and arrive in a burst when the network recovers. So
// a time that is earlier than expected slows the clock only a little, in proportion to the elapsed time. A leader
// records the estimate of a follower instead.
func (c *logClock) handleTime(from, term, logTime, timeOfDay uint64) {
	now, day := time.Duration(logTime), time.Duration(timeOfDay)
	if from != c.state.lead && !c.state.isLeader() || term != c.state.term || now < 0 || day < 0 {
		return
	}
	local := c.time.now()
	offset, passed := now-local, min(local-c.heard, c.time.heartbeat())
	if c.state.isLeader() {
		if c.peerEstimate == nil || c.peerEstimate.offset < offset {
			c.peerEstimate = &estimate{offset: offset, ahead: now - day}
		}
		return
	}
	c.heard = local
	c.synced = true
	if over := time.Duration(c.offset.Load()) - offset; over > 0 {
		c.offset.Add(-int64(min(over, passed/clockDrift)))
	}
	c.raise(offset)
	c.ahead.Store(int64(now - day))
	c.known.Store(true)
}

// wallClocks returns the wall clocks of the voters that this leader has heard from recently, and the number of voters.
func (c *logClock) wallClocks() (clocks []time.Duration, voters int) {
	now := c.time.now()
	for _, m := range c.peers.members().Members {
		if m.Learner {
			continue
		}
		voters++
		if m.ID == c.peers.self {
			clocks = append(clocks, sinceEpoch(c.wall()))
		} else if r, ok := c.reports[m.ID]; ok && now-r.at <= c.time.election() {
			clocks = append(clocks, r.wall+now)
		}
	}
	return clocks, voters
}

// majorityTime returns the time nearest to now that a majority of voters does not contradict: no majority shows a later
// time, and none an earlier one. ok is false if there are too few clocks. conclusive is true if more clocks would make
// no difference.
func majorityTime(clocks []time.Duration, voters int, now time.Duration) (t time.Duration, conclusive, ok bool) {
	majority := voters/2 + 1
	if len(clocks) < majority {
		return now, false, false
	}
	slices.Sort(clocks)
	earliest := clocks[len(clocks)-majority] // a majority shows this time or a later one
	latest := clocks[majority-1]             // a majority shows this time or an earlier one
	return min(max(now, earliest), latest), len(clocks) == voters || latest-earliest <= clockErrorMax, true
}

// preferOwnClock returns the local wall clock if it is within tolerance of the agreed time, and otherwise that time.
// The local clock is more precise because it is not subject to network delay.
func (c *logClock) preferOwnClock(agreed time.Duration) time.Duration {
	if own := sinceEpoch(c.wall()); (own - agreed).Abs() <= clockErrorMax {
		return own
	}
	return agreed
}

// canStamp reports whether this leader can stamp entries. After startup it first has to find out how much time has
// passed since the last entry.
func (c *logClock) canStamp() bool {
	switch {
	case c.known.Load():
		return true
	case !c.state.ownTermApplied():
		return false // earlier entries may have a later time, or raise the version
	case !c.hasOwnTime():
		return true
	case c.peerEstimate != nil:
		c.raise(c.peerEstimate.offset)
		c.ahead.Store(int64(c.peerEstimate.ahead))
	case !c.catchUpWithClocks():
		return false
	}
	c.known.Store(true)
	return true
}

// catchUpWithClocks advances log time by the wall-clock time elapsed since the last entry. It runs on the leader after
// a full cluster restart, and returns false while waiting for more clocks.
func (c *logClock) catchUpWithClocks() bool {
	_, last := c.bothTimes() // about the time of day of the last entry
	clocks, voters := c.wallClocks()
	agreed, conclusive, ok := majorityTime(clocks, voters, last)
	switch {
	case ok:
		agreed = c.preferOwnClock(agreed)
	case last < longDowntime: // the log is new, and any clock is better than none
		agreed = sinceEpoch(c.wall())
	default:
		if !c.warned && c.time.now()-c.state.electedAt > c.time.election() {
			c.warned = true
			c.logger.Warn(
				"writes wait for the clocks of a majority, which tell how much time has passed since the last entry",
				zap.Int("clocks", len(clocks)), zap.Int("voters", voters))
		}
		return false
	}
	if c.waitingSince == 0 {
		c.waitingSince = c.time.now()
	}
	if (!conclusive || c.expectsClock()) && c.time.now()-c.waitingSince < c.time.election() {
		return false
	}
	switch passed := agreed - last; {
	case passed >= 0:
		c.offset.Add(int64(passed))
		c.logDowntime(passed, last)
	case passed < -clockErrorMax:
		c.moveDay(passed)
		c.logger.Warn("the log is ahead of the clocks: they are wrong, or were. Keys keep their times to live",
			zap.Duration("by", -passed))
	}
	return true
}

// expectsClock reports whether an active member has yet to send its clock. That member may know log time.
func (c *logClock) expectsClock() bool {
	return slices.ContainsFunc(c.peers.members().Members, func(m Member) bool {
		_, told := c.reports[m.ID]
		return !told && m.ID != c.peers.self && c.state.isActive(m.ID)
	})
}

// logDowntime logs how long there was no leader. last is the time of day of the last entry.
func (c *logClock) logDowntime(passed, last time.Duration) {
	switch {
	case last < longDowntime: // the log is new
	case passed < longDowntime:
		c.logger.Info("advancing the log's time by the time elapsed since the last entry",
			zap.Duration("passed", passed))
	default:
		c.logger.Warn(
			"according to the clocks there was no leader for long: if that is wrong, keys have expired too early",
			zap.Duration("passed", passed))
	}
}

// correctTime slews log time towards the time of day, on the leader. If a majority of the wall clocks have jumped, it
// adjusts the offset between the two instead, so that TTLs are unaffected.
func (c *logClock) correctTime() {
	_, day := c.bothTimes()
	clocks, voters := c.wallClocks()
	agreed, _, _ := majorityTime(clocks, voters, day)
	correction := c.preferOwnClock(agreed) - day
	if correction.Abs() <= clockErrorMax {
		c.majorityOffBeats = 0
		limit := c.time.heartbeat() / clockSlew
		c.offset.Add(int64(min(max(correction, -limit), limit)))
		return
	}
	c.majorityOffBeats++
	if c.majorityOffBeats < clockErrorBeats {
		return
	}
	c.majorityOffBeats = 0
	c.moveDay(correction)
	c.logger.Warn("the clocks were set. Keys keep their times to live", zap.Duration("by", correction))
	if err := c.state.rn.Propose(c.entryHead(nil)); err != nil { // the next entry carries the same times
		c.logger.Debug("failed to propose the current time", zap.Error(err))
	}
}

// watchOwnClock logs when this node's wall clock becomes wrong, and when it is right again.
func (c *logClock) watchOwnClock() {
	const warnAt = 2 * clockErrorBeats
	skew := c.skewOf(c.wall())
	c.skew.Store(int64(skew))
	hasWarned := c.ownOffBeats >= warnAt
	c.ownOffBeats = countStreak(c.ownOffBeats, skew.Abs() > clockErrorMax)
	switch {
	case c.ownOffBeats == warnAt:
		c.logger.Warn("the clock of this node is wrong: it differs from the clocks of the other nodes",
			zap.Duration("ahead", skew))
	case c.ownOffBeats == 0 && hasWarned:
		c.logger.Info("the clock of this node is right again")
	}
}
