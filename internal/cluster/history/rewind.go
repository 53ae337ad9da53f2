package history

import "time"

// The operator names the time of an accident, so --at excludes the writes of its millisecond. Tokens, timelines and the
// search in an archive all name the last millisecond that is included.

// JustBefore returns the last millisecond whose writes --at keeps.
func JustBefore(at time.Time) time.Time { return at.Truncate(time.Millisecond).Add(-time.Millisecond) }

// FormatAt returns the --at that keeps the writes up to and including a millisecond.
func FormatAt(last time.Time) string { return FormatTime(last.UnixMilli() + 1) }

// IsEarlierState reports whether the source is a backup or an archive, which the members' directories may continue.
func (s Source) IsEarlierState() bool { return s.Kind == FromArchive || s.Kind == FromBackup }
