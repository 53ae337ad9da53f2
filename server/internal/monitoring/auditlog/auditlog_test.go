package auditlog

import (
	"bytes"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"
	"go.uber.org/zap/zaptest/observer"
)

// newLog returns a log whose logger would drop nearly all ordinary lines.
func newLog() (*Log, *observer.ObservedLogs) {
	core, lines := observer.New(zap.FatalLevel)
	l := &Log{Logger: zap.New(zapcore.NewSamplerWithOptions(core, time.Hour, 1, 0))}
	l.On.Store(true)
	return l, lines
}

func TestChangesPassLevelAndSampling(t *testing.T) {
	l, lines := newLog()
	for range 500 {
		l.Write(Event{Call: "FLUSHALL", Outcome: OK})
	}
	if got := lines.FilterLevelExact(zap.InfoLevel).Len(); got != 500 {
		t.Errorf("%d of 500 lines were written", got)
	}
}

func TestDenialsAreBoundedAndCounted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const denials = 10_000
		l, lines := newLog()
		for users, want := range map[int]int{1: 2, 1000: 2*eventsMax + 1} {
			for i := range denials {
				l.Aggregate(Event{User: fmt.Sprint(i % users), Addr: fmt.Sprint("host:", i), Outcome: Denied})
			}
			time.Sleep(2 * interval)
			all, sum := lines.TakeAll(), int64(0)
			for _, line := range all {
				sum += line.ContextMap()["count"].(int64)
			}
			if len(all) != want || sum != denials {
				t.Errorf("%d users: %d lines count %d denials, want %d lines", users, len(all), sum, want)
			}
		}
	})
}

func TestFormat(t *testing.T) {
	if got, want := Format(bytes.Split([]byte("a,,b c,\n\xff"), []byte(","))), `a "" "b c" "\n\xff"`; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
	if got := Format(slices.Repeat([][]byte{make([]byte, 1<<20)}, 1000)); len(got) > callMax+5*wordMax {
		t.Errorf("a call takes %d bytes", len(got))
	}
}
