package disk

import (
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
	// A write tries to claim its space every claimRetry, for up to claimWait.
	claimRetry, claimWait = 5 * time.Millisecond, 2 * time.Second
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

// Estimate returns the bytes to claim for some calls. A transaction cannot be split, and counts as one Portion at most.
func (m *Monitor) Estimate(calls int, argBytes int64) int64 {
	return argBytes + int64(min(calls, m.Portion()))*callBytes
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
func (m *Monitor) AwaitClaim(bytes int64) bool {
	busy := func(v *verdict) bool {
		return v.level == raftnode.SpaceOK && (v.Backlogged || m.claimed.Load() > 0 || m.logged.Load() > 0)
	}
	return m.retry(func() bool { return m.Claim(bytes) }, busy) || m.claimAbove(m.reserve/claimDivisor, bytes)
}

// ClaimReserve is AwaitClaim for writes that add no data, and may therefore use the reserve. Those that rewrite rows
// must leave room for the compaction that removes the old versions.
func (m *Monitor) ClaimReserve(bytes int64, rewrites bool) bool {
	claim := func() bool {
		v := m.verdict.Load()
		room := withHysteresis(m.reserve/deletionDivisor) + v.pending()
		if rewrites {
			room += v.Compaction + m.reserve/stepDivisor + copies*(m.claimed.Load()+bytes) + m.logged.Load()
		}
		return m.claimAbove(room, bytes)
	}
	return m.retry(claim, func(v *verdict) bool { return m.claimed.Load() > 0 || time.Since(v.movedAt) < settleTime })
}

// retry repeats a claim while the node is busy with work that may free space.
func (m *Monitor) retry(claim func() bool, busy func(*verdict) bool) bool {
	for deadline := time.Now().Add(claimWait); !claim(); time.Sleep(claimRetry) {
		if !busy(m.verdict.Load()) && m.logged.Load() < m.reserve/stepDivisor || time.Now().After(deadline) {
			return false
		}
		await.Notify(m.stale)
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
