package disk

import (
	"context"
	"math"
	"time"

	"redoubt/internal/system/await"
	"redoubt/raftnode"
)

const (
	// callBytes is claimed for each call in addition to its arguments. Even EXPIRE rewrites a row, and few rows are
	// larger than copies*callBytes.
	callBytes = 8 << 10
	// portions is how many long pipelines fit into the remaining space at a time.
	portions = 8
	// The writes in flight share 1/slackDivisor of the spare space in addition to their claims.
	slackDivisor = 32
	// claimRetry is how often a waiting write tries to claim its space.
	claimRetry = 5 * time.Millisecond
	// settleTime is how long the free space must stay the same before waiting for more is pointless.
	settleTime = reclaimInterval * 3 / 2
)

// Portion returns how many calls of a pipeline should be logged at a time.
func (m *Monitor) Portion() int {
	if m.reserve == 0 {
		return math.MaxInt32
	}
	v := m.verdict.Load()
	return int(min(max(m.usable(v)/int64(portions*copies*callBytes*(1+v.Peers)), 1), math.MaxInt32))
}

// spare returns the usable space that the next flush and compaction do not need.
func (m *Monitor) spare(v *verdict) int64 {
	return max(m.usable(v)-v.Compaction-2*(v.pending()+m.logged.Load()), 0)
}

// DeletionAllowance returns the allowance of a sweep or an eviction, or false if it should be tried later. Deleting an
// indexed document or a field rewrites pages, and must not outrun the compactions that remove their old versions.
func (m *Monitor) DeletionAllowance() (bytes int64, ok bool) {
	if m.reserve == 0 {
		return 0, true
	}
	v := m.verdict.Load()
	bytes = m.spare(v) / portions
	return max(bytes, callBytes), bytes >= callBytes || m.hasSettled(v) && m.Fits(callBytes)
}

// AwaitAllowance pauses before DeletionAllowance is tried again. It returns false at once if the node is low on space,
// because then it lacks more than a flush or a compaction will free.
func (m *Monitor) AwaitAllowance(ctx context.Context) bool {
	return m.Level() == raftnode.SpaceOK && await.Sleep(ctx, claimRetry)
}

// hasSettled reports whether waiting for more free space is pointless.
func (m *Monitor) hasSettled(v *verdict) bool {
	return time.Since(v.movedAt) >= settleTime && !m.isOutdated()
}

// isOutdated reports whether so much has been logged that an update is due.
func (m *Monitor) isOutdated() bool { return m.logged.Load() >= m.reserve/stepDivisor }

// MayGrow reports whether the node is above its reserve, counting what it has applied since the last update.
func (m *Monitor) MayGrow() bool { return m.reserve == 0 || m.Available() > m.logged.Load() }

// Estimate returns the bytes to claim for some calls. A transaction cannot be split, and counts as one Portion at most.
func (m *Monitor) Estimate(calls int, argBytes int64) int64 {
	return argBytes + int64(min(calls, m.Portion()))*callBytes
}

// Allowance returns how many bytes of rows a write with the given claim may change, or 0 if there is no limit. The
// slack spares most writes a second attempt. It shrinks with each claim in flight, so its sum grows only
// logarithmically.
func (m *Monitor) Allowance(claim int64) int64 {
	if m.reserve == 0 || claim == 0 {
		return 0
	}
	v := m.verdict.Load()
	slack := m.spare(v) / int64(slackDivisor*(1+v.Peers))
	return claim + slack/max(m.claimed.Load()/claim, 1)
}

// Claim sets space aside for a write until Release. It fails if the write may push the node into its reserve.
func (m *Monitor) Claim(bytes int64) bool {
	v := m.verdict.Load()
	if v.level != raftnode.SpaceOK { // while the cluster has space, the node serves for as long as it can store writes
		return m.claimAbove(math.MinInt64, bytes)
	}
	// Rows count twice more for a while: as they are flushed, and towards the next compaction.
	room := v.threshold + 2*(m.claimed.Load()+bytes) + m.logged.Load()
	if v.Backlogged {
		room += 2*v.pending() + m.reserve/claimDivisor
	}
	return m.claimAbove(room, bytes)
}

// AwaitClaim is Claim with backpressure: a burst that outruns snapshots and compactions waits for them, rather than
// being rejected on a half-empty disk. When there is nothing to wait for, the write may use part of the reserve.
func (m *Monitor) AwaitClaim(ctx context.Context, bytes int64) bool {
	busy := func(v *verdict) bool {
		if v.level != raftnode.SpaceOK {
			return m.isOutdated()
		}
		return v.Backlogged || m.claimed.Load() > 0 || m.logged.Load() > 0
	}
	return m.retry(ctx, func() bool { return m.Claim(bytes) }, busy) || m.claimAbove(m.reserve/claimDivisor, bytes)
}

// ClaimReserve is AwaitClaim for writes that add no data, and may therefore use the reserve. Those that rewrite rows
// must leave room for the compaction that removes the old versions. Deletions wait for that room too, since deleting
// one element rewrites a page, but can fall back on ClaimRest.
func (m *Monitor) ClaimReserve(ctx context.Context, bytes int64, rewrites bool) bool {
	claim := func() bool {
		v := m.verdict.Load()
		room := withHysteresis(m.reserve/deletionDivisor) + v.pending()
		if rewrites || m.isThrottled() {
			room += v.Compaction + m.reserve/stepDivisor + copies*(m.claimed.Load()+bytes) + m.logged.Load()
		}
		return m.claimAbove(room, bytes)
	}
	claimed := m.retry(ctx, claim, func(v *verdict) bool { return m.claimed.Load() > 0 || !m.hasSettled(v) })
	if !claimed && !rewrites {
		m.unthrottled.Store(0)
	}
	return claimed
}

// ClaimRest is the last resort of a deletion. It succeeds if a single copy of the bytes Fits.
func (m *Monitor) ClaimRest(bytes int64) bool {
	if m.Fits(m.claimed.Add(bytes) / copies) {
		return true
	}
	m.Release(bytes)
	return false
}

// Throttle delays applying the log while the next compaction is about to outgrow the disk, and reports whether space is
// Tight. A proposer only waits for its own compactions, and this node's may be slower.
func (m *Monitor) Throttle(ctx context.Context) (tight bool) {
	mayApply := func() bool {
		v := m.verdict.Load()
		tooLate := v.Starved || m.usable(v)+v.Unapplied < 0
		return tooLate || !m.isThrottled() || m.usable(v) >= v.Compaction+v.Unflushed+2*m.logged.Load()
	}
	tight = m.Tight()
	if tight && !mayApply() {
		ctx, cancel := context.WithTimeout(ctx, settleTime)
		defer cancel()
		if !m.retry(ctx, mayApply, func(v *verdict) bool { return !m.hasSettled(v) }) {
			m.unthrottled.Store(0)
		}
	}
	return tight
}

// isThrottled reports whether writes that cannot be rejected should wait for compactions. If another program has taken
// the space, the room that they wait for never appears. Each finished compaction and each failed wait therefore lets a
// step of the reserve pass.
func (m *Monitor) isThrottled() bool {
	return min(m.uncompacted.Load(), m.unthrottled.Load()) >= m.reserve/stepDivisor
}

// retry repeats a claim while the node is busy with work that may free space, until ctx ends.
func (m *Monitor) retry(ctx context.Context, claim func() bool, busy func(*verdict) bool) bool {
	for !claim() {
		if !busy(m.verdict.Load()) {
			return false
		}
		await.Notify(m.stale)
		await.Notify(m.awaited)
		if !await.Sleep(ctx, claimRetry) {
			return false
		}
	}
	return true
}

// claimAbove claims bytes if that leaves the given room.
func (m *Monitor) claimAbove(room, bytes int64) bool {
	v := m.verdict.Load()
	inFlight := m.claimed.Add(bytes) * int64(1+v.Peers)
	if m.reserve == 0 || bytes == 0 || m.Fits(inFlight) && v.room-m.logged.Load()-copies*inFlight >= room {
		return true
	}
	m.Release(bytes)
	return false
}

// Release undoes a claim.
func (m *Monitor) Release(bytes int64) { m.claimed.Add(-bytes) }
