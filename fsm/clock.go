package fsm

import "redoubt/internal/datatype"

// Keys expire by the time of the log, which never decreases and does not follow jumps of the system clock. So it may
// differ from the time of day, and the difference is part of the state: see docs/adr/0002-log-entries-and-time.md.
// Rows have times of the log. Commands convert the times of day that clients send and receive.

// ToClock returns the time of day at a time of the log.
func (tx *Txn) ToClock(at int64) int64 { return datatype.ShiftTime(at, -tx.ks.Ahead) }

// FromClock returns the time of the log at a time of day.
func (tx *Txn) FromClock(at int64) int64 { return datatype.ShiftTime(at, tx.ks.Ahead) }

// callClock decides which keys have expired for a call.
type callClock struct {
	now int64 // the time of the call
	// logTime is the time of the last entry. A key that expires after logTime must not be shown as missing before the
	// log has reached its expiry time. needsLogTime is set when a read has met such a key.
	logTime      int64
	needsLogTime bool
	// noExpiry is set by IncludeExpired, and during Txn.Replay. The commands of another server found the keys that they
	// found, however late they arrive here. It belongs to the clock and not to the mode, because reads and their views
	// need it, too.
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
