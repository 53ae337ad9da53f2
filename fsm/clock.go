package fsm

import (
	"redoubt/internal/cluster/gate"
	"redoubt/internal/datatype"
)

// Keys expire by log time, which never decreases and ignores jumps in the system clock. It can therefore differ from
// the time of day, and that offset is part of the state: see docs/internals/design/consensus.md#log-time. Rows store
// log times, which commands convert to and from the times of day that clients use.

// ToClock converts a log time to the time of day.
func (tx *Txn) ToClock(at int64) int64 { return datatype.ShiftTime(at, -tx.ks.Ahead) }

// FromClock converts a time of day to log time.
func (tx *Txn) FromClock(at int64) int64 { return datatype.ShiftTime(at, tx.ks.Ahead) }

// callClock decides which keys have expired for a call.
type callClock struct {
	now int64 // the time of the call
	// logTime is the time of the last entry. A key that expires after logTime must not be shown as missing before the
	// log has reached its expiry time. needsLogTime is set when a read has met such a key.
	logTime      int64
	needsLogTime bool
	// noExpiry disables expiry. It is set by IncludeExpired and during Txn.Replay: replicated commands must see the
	// same keys as they did on the source server, however late they arrive. It is not a mode because reads and their
	// views also need it.
	noExpiry bool
}

// expiredUntil returns the latest expiry time that has passed.
func (c *callClock) expiredUntil() int64 {
	if c.noExpiry {
		return 0
	}
	return c.now
}

// isPast reports whether an expiry time has passed.
func (c *callClock) isPast(at int64) bool {
	if at > c.now || c.noExpiry {
		return false
	}
	if at > c.logTime {
		c.needsLogTime = true
	}
	return true
}

// hasExpired is isPast for the expiry time of a row, in which 0 means never.
func (c *callClock) hasExpired(expireAt int64) bool { return expireAt != 0 && c.isPast(expireAt) }

// Scripts often use the time in microseconds as a unique, increasing ID. Writes get even values, the latest of which is
// kept in the state. Reads cannot update the state, so they get odd values from their node: see
// docs/internals/design/consensus.md#log-time.

// adoptedLeadMax is by how many microseconds the timestamps of another shard may be ahead and still be adopted.
// Timestamps nearly stand still until log time has caught up, so a shard must not follow clocks that are plainly wrong.
const adoptedLeadMax = 2_000_000

// Timestamp returns the time of day in microseconds. The result exceeds the timestamps of all calls that have already
// finished. elapsed is the caller's estimate of its running time in microseconds, and must be the same on all nodes.
// Timestamp requires cluster version 4.
func (tx *Txn) Timestamp(elapsed int64) int64 {
	var micros int64
	switch {
	case tx.mode.writes():
		micros = tx.timestampFloor(elapsed) + 2
		tx.ks.Timestamp = micros
	case tx.InLog() || tx.env.timestamp == nil:
		micros = tx.timestampFloor(elapsed) + 1
	default:
		var early bool
		micros, early = tx.env.timestamp(tx.ks.Timestamp)
		if early && tx.TriesWrites() { // the next write could get an earlier time
			tx.NeedLog()
		}
	}
	return micros - tx.ks.Ahead*1000
}

// timestampFloor returns the log time that the next timestamp must exceed. It is always even.
func (tx *Txn) timestampFloor(elapsed int64) int64 {
	return max(tx.ks.Timestamp, tx.clock.now*1000+int64(tx.entry.seed%1000)+elapsed) &^ 1
}

// AdoptTimestamp ensures that all later timestamps exceed micros, a timestamp from another shard. It ignores a
// timestamp that is too far ahead.
func (tx *Txn) AdoptTimestamp(micros int64) {
	micros += tx.ks.Ahead * 1000
	if tx.Version() >= gate.RisingTime && micros <= tx.clock.now*1000+adoptedLeadMax && tx.mayChange() {
		tx.ks.Timestamp = max(tx.ks.Timestamp, micros)
	}
}
