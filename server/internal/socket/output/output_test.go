package output

import (
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"redoubt/internal/redis/resp"
)

// fakeConn records what is sent, with < and > where pushes are held and released.
type fakeConn struct {
	log    string
	queued int
}

func (c *fakeConn) Send(b []byte) bool {
	c.log += strings.ReplaceAll(string(b), "\r\n", " ")
	return false
}
func (c *fakeConn) AwaitSent(int) bool         { return true }
func (c *fakeConn) Queued() (pieces, size int) { return 0, c.queued }
func (c *fakeConn) HoldPushes()                { c.log += "<" }
func (c *fakeConn) ReleasePushes()             { c.log += ">" }

func TestWriter(t *testing.T) {
	emit := func(w *Writer, n int64) { w.Emit(&resp.Reply{Kind: resp.Integer, Int: n}) }
	array := func(w *Writer, between func()) {
		w.BeginArray(2)
		w.Emit(&resp.OK)
		between()
		w.Emit(&resp.OK)
		w.EndArray()
	}
	for want, write := range map[string]func(w *Writer){
		":2 ": func(w *Writer) {
			w.SkipNext()
			emit(w, 1)
			emit(w, 2)
		},
		":3 ": func(w *Writer) {
			w.Mute(true)
			emit(w, 1)
			w.SkipNext()
			w.Mute(false)
			emit(w, 3)
		},
		":4 ": func(w *Writer) {
			w.SkipNext()
			array(w, func() {})
			emit(w, 4)
		},
		"*2 +OK +OK ": func(w *Writer) { array(w, func() {}) },
		"<*2 +OK +OK >:5 ": func(w *Writer) {
			array(w, w.Flush)
			emit(w, 5)
		},
		"<:6 :7 >": func(w *Writer) {
			w.HoldPushes()
			w.Begin()
			emit(w, 6)
			w.End()
			emit(w, 7)
			w.End()
		},
	} {
		var w Writer
		var conn fakeConn
		w.Init(&conn, nil, nil)
		write(&w)
		w.Flush()
		if conn.log != want {
			t.Errorf("got %q, want %q", conn.log, want)
		}
	}
}

func TestDrainGivesUpOnStalledClient(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var w Writer
		w.Init(&fakeConn{queued: 10}, nil, nil)
		if err := w.Drain(t.Context(), 10, time.Second); err != nil {
			t.Errorf("within the backlog: %v", err)
		}
		if err := w.Drain(t.Context(), 9, time.Second); !errors.Is(err, errStalled) {
			t.Errorf("above the backlog: %v", err)
		}
	})
}
