// Package auditlog records administrative commands and access denials in the process log. See
// docs/reference/audit-log.md for the format.
package auditlog

import (
	"fmt"
	"net"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"
)

const (
	// Bounds of the text that a client can put into a line, in bytes.
	wordMax = 512
	callMax = 64 << 10
	// Repetitions of an event are summed over interval, for up to eventsMax different denials.
	interval  = 10 * time.Second
	eventsMax = 100
)

// Outcome is the result of an audited call.
type Outcome string

// The outcomes.
const (
	Intent   Outcome = "intent" // the call is about to be executed
	OK       Outcome = "ok"
	Failed   Outcome = "failed"
	Unknown  Outcome = "unknown"
	Denied   Outcome = "denied"
	Answered Outcome = "answered" // a node that asks to join has got a verdict
)

// Event is one line. Empty fields are left out.
type Event struct {
	ID         int64 // pairs an Intent with its outcome
	User, Addr string
	DB         int
	Call       string // see Format
	Context    string // as in ACL LOG
	Outcome    Outcome
	Reason     string // the code of an error, whose text may quote a secret, or the reason in ACL LOG
	Object     string // that was denied
	Count      int64
}

// Log is the audit log of a server. It is safe for concurrent use.
type Log struct {
	On     atomic.Bool
	Logger *zap.Logger

	lastID   atomic.Int64
	mu       sync.Mutex
	repeated map[Event]*Event // the events of this interval, with their unwritten repetitions
	timer    *time.Timer      // ends the interval
}

// NextID returns an ID for an Intent.
func (l *Log) NextID() int64 { return l.lastID.Add(1) }

// Write writes a line, regardless of On and of the level and sampling of the logger.
func (l *Log) Write(e Event) {
	// A level above all valid ones passes every threshold, and zap's sampler ignores it.
	line := l.Logger.Core().Check(zapcore.Entry{
		LoggerName: l.Logger.Name(),
		Time:       time.Now(),
		Level:      zapcore.InvalidLevel,
		Message:    "call",
	}, nil)
	if line == nil {
		return
	}
	line.Level = zapcore.InfoLevel
	line.Write(unlessZero(zap.Int64, "id", e.ID), zap.String("user", e.User), zap.String("addr", e.Addr),
		unlessZero(zap.Int, "db", e.DB), unlessZero(zap.String, "call", e.Call),
		unlessZero(zap.String, "context", e.Context), zap.String("outcome", string(e.Outcome)),
		unlessZero(zap.String, "reason", e.Reason), unlessZero(zap.String, "object", e.Object),
		unlessZero(zap.Int64, "count", e.Count))
}

func unlessZero[T comparable](field func(string, T) zap.Field, key string, value T) zap.Field {
	if value == *new(T) {
		return zap.Skip()
	}
	return field(key, value)
}

// Aggregate logs an event that clients could use to flood the log. Repeats from the same host are summarised in one
// line at the end of the interval.
func (l *Log) Aggregate(e Event) {
	if !l.On.Load() {
		return
	}
	e.User = shorten([]byte(e.User))
	e.Object = shorten([]byte(e.Object))
	key := e
	key.Addr, _, _ = net.SplitHostPort(e.Addr) // the clients of a Unix socket have no host
	key.Object = ""

	l.mu.Lock()
	defer l.mu.Unlock()
	others := Event{Outcome: Denied}
	if l.repeated == nil {
		l.repeated = map[Event]*Event{others: new(others)}
		l.timer = time.AfterFunc(interval, l.Flush)
	}
	switch {
	case l.repeated[key] != nil:
		l.repeated[key].Count++
	case len(l.repeated) > eventsMax && e.Outcome == Denied:
		l.repeated[others].Count++
	default:
		l.repeated[key] = new(e)
		e.Count = 1
		l.Write(e)
	}
}

// Flush ends the interval of Aggregate.
func (l *Log) Flush() {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, e := range l.repeated {
		if e.Count > 0 {
			l.Write(*e)
		}
	}
	if l.repeated != nil {
		l.timer.Stop()
	}
	l.repeated = nil
}

// Format returns a call as bounded text. Arguments are quoted where they could be misread.
func Format(args [][]byte) string {
	var text strings.Builder
	for i, arg := range args {
		if text.Len() > callMax {
			fmt.Fprintf(&text, " ... (%d more arguments)", len(args)-i)
			break
		}
		word := shorten(arg)
		if quoted := strconv.Quote(word); word == "" || strings.Contains(word, " ") || len(quoted) > len(word)+2 {
			word = quoted
		}
		text.WriteString(" " + word)
	}
	return text.String()[1:]
}

func shorten(word []byte) string {
	if len(word) > wordMax {
		return fmt.Sprintf("%s... (%d more bytes)", word[:wordMax], len(word)-wordMax)
	}
	return string(word)
}
