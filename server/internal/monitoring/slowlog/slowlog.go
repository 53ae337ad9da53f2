// Package slowlog keeps the most recent slow or large commands, for SLOWLOG and COMMANDLOG.
package slowlog

import (
	"bytes"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// Size limits for an entry, as in Redis.
const (
	wordsMax     = 32
	wordBytesMax = 128
)

// Log is a bounded list of entries. The zero value keeps none.
type Log struct {
	threshold atomic.Int64 // in the unit of Entry.Amount
	max       atomic.Int64 // entries

	mu      sync.Mutex
	entries []Entry // the newest is the last
	nextID  int64
}

// Entry is a call that has reached the threshold.
type Entry struct {
	ID     int64     // entries are numbered from 0
	At     time.Time // when it was answered, to a second
	Amount int64     // microseconds or bytes
	Args   [][]byte
	Addr   string // of the client
	Name   string // that the client has given itself, or ""
	Phase  string // the longest one of a slow wait; "" in other logs
}

// Threshold returns the amount from which a call is logged. A negative value disables the log.
func (l *Log) Threshold() int64 { return l.threshold.Load() }

// SetThreshold changes Threshold.
func (l *Log) SetThreshold(amount int64) { l.threshold.Store(amount) }

// Wants reports whether a call with this amount has to be logged. As an unsigned number, a negative threshold exceeds
// every amount.
func (l *Log) Wants(amount int64) bool { return uint64(amount) >= uint64(l.Threshold()) }

// SetMax changes how many entries are kept.
func (l *Log) SetMax(entries int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.max.Store(entries)
	l.trim()
}

// trim drops the oldest entries if there are too many. The lock is held.
func (l *Log) trim() {
	if extra := int64(len(l.entries)) - l.max.Load(); extra > 0 {
		clear(l.entries[:extra])
		l.entries = l.entries[extra:]
	}
}

// Add adds an entry, with a shortened copy of its words, for a call that was just answered.
func (l *Log) Add(e Entry) {
	e.At = time.Unix(time.Now().Unix(), 0)
	e.Args = shorten(e.Args)
	l.mu.Lock()
	defer l.mu.Unlock()
	e.ID = l.nextID
	l.nextID++
	l.entries = append(l.entries, e)
	l.trim()
}

// Len returns the number of entries.
func (l *Log) Len() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.entries)
}

// Added returns how many entries were ever added.
func (l *Log) Added() int64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.nextID
}

// Reset drops all entries.
func (l *Log) Reset() {
	l.mu.Lock()
	l.entries = nil
	l.mu.Unlock()
}

// Newest returns up to count entries, the newest first.
func (l *Log) Newest(count int64) []Entry {
	l.mu.Lock()
	defer l.mu.Unlock()
	count = min(count, int64(len(l.entries)))
	list := slices.Clone(l.entries[int64(len(l.entries))-count:])
	slices.Reverse(list)
	return list
}

// shorten copies a call's arguments, truncated to the entry limits.
func shorten(args [][]byte) [][]byte {
	kept := make([][]byte, 0, min(len(args), wordsMax))
	for i, arg := range args {
		switch {
		case len(args) > wordsMax && i == wordsMax-1:
			return append(kept, fmt.Appendf(nil, "... (%d more arguments)", len(args)-wordsMax+1))
		case len(arg) > wordBytesMax:
			kept = append(kept,
				fmt.Appendf(bytes.Clone(arg[:wordBytesMax]), "... (%d more bytes)", len(arg)-wordBytesMax))
		default:
			kept = append(kept, bytes.Clone(arg))
		}
	}
	return kept
}
