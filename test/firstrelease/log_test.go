package firstrelease

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"fmt"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"redoubt/fsm"
	"redoubt/internal/command"
	"redoubt/internal/redis/resp"
	"redoubt/test/tier"
)

// entry returns the entry of an index.
func (l *Log) entry(index int) fsm.Entry {
	r := &l.Entries[index-1]
	e := fsm.Entry{Position: fsm.Position{Index: uint64(index), Term: 1}, Time: r.Time, Ahead: r.Ahead, Seed: r.Seed,
		Succeeds: r.Succeeds}
	for _, b := range r.Batches {
		e.Batches = append(e.Batches, fsm.Batch{Payload: b.Payload})
	}
	return e
}

// eachLog runs a subtest for each log of each release. olderTier is the tier of all releases but the last.
func eachLog(t *testing.T, olderTier func(testing.TB), test func(*testing.T, *Log)) {
	Each(t, func(t *testing.T, r Release) {
		if r != Last {
			olderTier(t)
		}
		for _, log := range r.Logs(t) {
			t.Run(fmt.Sprint(cmp.Or(log.Name, "seed"), " ", log.Seed), func(t *testing.T) { test(t, &log) })
		}
	})
}

// TestLogReplay applies each entry by itself, as the node that proposed it. Every reply and every hash must be that of
// the release: a reply may have become a part of the state, by a script for example.
func TestLogReplay(t *testing.T) {
	t.Parallel()
	eachLog(t, tier.E2E, func(t *testing.T, log *Log) {
		m := openMachine(t, fsm.Options{FS: vfs.NewMem(), Dir: "state", CacheBytes: 16 << 20})
		for index := 1; index <= len(log.Entries) && !t.Failed(); index++ {
			e, recorded := log.entry(index), &log.Entries[index-1]
			for i := range e.Batches {
				var err error
				if e.Batches[i].Local, err = recorded.Batches[i].Request(); err != nil {
					t.Fatal(err)
				}
			}
			apply(t, m, e)
			for i, b := range recorded.Batches {
				req := e.Batches[i].Local
				if got := outcome(req); got != b.Outcome {
					t.Errorf("entry %d: the outcome is %q, in the release it was %q", index, got, b.Outcome)
				}
				if !req.Refusal.IsError() {
					compareReplies(t, index, req, b.Replies)
				}
			}
			compareHash(t, m, index, recorded.Hash)
			if t.Failed() {
				t.Logf("entry %d has the calls\n%s", index, describe(&e))
			}
		}
	})
}

// TestLogReplayMerged applies many entries at once, as a node does that was away, on a machine with little memory.
func TestLogReplayMerged(t *testing.T) {
	tier.E2E(t)
	t.Parallel()
	eachLog(t, tier.Long, func(t *testing.T, log *Log) {
		m := openMachine(t, fsm.Options{FS: vfs.NewMem(), Dir: "state", CacheBytes: 64 << 10, BufferBytes: 64 << 10})
		var entries []fsm.Entry
		for index := 1; index <= len(log.Entries); index++ {
			entries = append(entries, log.entry(index))
			if index%7 == 0 || index == len(log.Entries) {
				apply(t, m, entries...)
				entries = nil
			}
		}
		for i, e := range log.Entries {
			compareHash(t, m, i+1, e.Hash)
			if t.Failed() {
				return
			}
		}
		if _, err := m.Check(func() error { return nil }); err != nil {
			t.Error(err)
		}
	})
}

// describe shows the calls of an entry that this node has proposed.
func describe(e *fsm.Entry) (text []byte) {
	for _, b := range e.Batches {
		for _, c := range b.Local.Calls {
			text = fmt.Appendf(text, "%.40q\n", c.Args[:min(len(c.Args), 12)])
		}
	}
	return text
}

// outcome returns the Batch.Outcome of a request.
func outcome(req *fsm.Request) string {
	switch {
	case req.Stale:
		return "stale"
	case req.Outdated:
		return "outdated"
	case req.Held:
		return "held"
	case req.Postponed:
		return "postponed"
	}
	return req.Refusal.Text
}

func apply(t *testing.T, m *fsm.Machine, entries ...fsm.Entry) {
	t.Helper()
	if err := m.Apply(entries); err != nil {
		t.Fatal(err)
	}
}

func compareReplies(t *testing.T, index int, req *fsm.Request, want [][]byte) {
	t.Helper()
	if len(req.Replies) != len(want) {
		t.Errorf("entry %d: %d replies, want %d", index, len(req.Replies), len(want))
		return
	}
	for i := range want {
		reply, err := req.Replies[i].Whole()
		if err != nil {
			t.Fatal(err)
		}
		if got := reply.Append(nil, 3); !bytes.Equal(got, want[i]) && !bytes.Equal(abridge(got), want[i]) {
			t.Errorf("entry %d: %.300q\nis answered with %q\nthe release had  %q",
				index, req.Calls[i].Args, abridge(got), abridge(want[i]))
		}
	}
}

// abridge returns what the fixtures keep of a reply.
func abridge(reply []byte) []byte {
	if len(reply) <= 400 {
		return reply
	}
	return fmt.Appendf(nil, "%s... %d bytes, %.8x", reply[:100], len(reply), sha256.Sum256(reply))
}

func compareHash(t *testing.T, m *fsm.Machine, index int, want uint64) {
	t.Helper()
	if got, ok := m.Hash(uint64(index)); !ok || got != want {
		t.Errorf("after entry %d the state has the hash %x, in the release it had %x", index, got, want)
	}
}

// ownCall is the command of a program that some logs use. It calls its arguments.
var ownCall = command.Spec{Name: "OWN.CALL", Arity: -2, Flags: command.Write, Added: 1,
	Func: func(tx *command.Tx, args [][]byte) resp.Reply {
		reply, _ := tx.Call(args[1:])
		return reply
	}}

func openMachine(t *testing.T, o fsm.Options) *fsm.Machine {
	t.Helper()
	table, err := command.NewTable(ownCall)
	if err != nil {
		t.Fatal(err)
	}
	o.Exec, o.Logger = table.Exec, quiet{}
	m, err := fsm.Open(o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = m.Close() })
	return m
}

// quiet is a logger for Pebble that reports errors only.
type quiet struct{}

func (quiet) Infof(string, ...any)              {}
func (quiet) Errorf(format string, args ...any) { panic(fmt.Sprintf(format, args...)) }
func (quiet) Fatalf(format string, args ...any) { panic(fmt.Sprintf(format, args...)) }
