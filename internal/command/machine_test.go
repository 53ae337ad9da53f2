package command

import (
	"fmt"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"redoubt/fsm"
	"redoubt/internal/cluster/gate"
	"redoubt/internal/redis/resp"
)

// startTime is the initial time of the clock, in milliseconds since the epoch.
const startTime = 1_700_000_000_000

// machine executes calls on a state machine in memory, like the only node of a cluster.
type machine struct {
	t     testing.TB
	table *Table
	fsm   *fsm.Machine
	index uint64
	now   int64
	ahead int64 // of the time of day
	db    int
	// caller is the user that makes the calls. Empty: permissions are not checked.
	caller string

	observed observed
	emitted  int // pieces of drafts: see draft

	failed bool // an entry could not be applied: the state machine has stopped
}

// newMachine returns a machine of the newest cluster version, which has all commands.
func newMachine(t testing.TB, custom ...Spec) *machine {
	t.Helper()
	return newMachineWith(t, fsm.Options{Version: gate.Next}, custom...)
}

// newFirstMachine returns a machine of the first cluster version, which a test can raise with SETVERSION.
func newFirstMachine(t testing.TB, custom ...Spec) *machine {
	t.Helper()
	return newMachineWith(t, fsm.Options{}, custom...)
}

// newMachineWith is newMachine with sizes, bounds or a version of its own.
func newMachineWith(t testing.TB, o fsm.Options, custom ...Spec) *machine {
	t.Helper()
	table, err := NewTable(custom...)
	if err != nil {
		t.Fatal(err)
	}
	m := &machine{t: t, table: table, now: startTime}
	o.FS = vfs.NewMem()
	o.Dir = "state"
	o.Exec = table.Exec
	o.Observer = &m.observed
	o.Logger = quiet{}
	state, err := fsm.Open(o)
	if err != nil {
		t.Fatal(err)
	}
	m.fsm = state
	t.Cleanup(func() {
		if err := state.Close(); err != nil && !m.failed {
			t.Error(err)
		}
	})
	return m
}

// skipIfShort skips a test that takes seconds to build its large values.
func skipIfShort(t *testing.T) {
	t.Helper()
	if testing.Short() {
		t.Skip("builds large values")
	}
}

// quiet is a logger that panics on errors and drops everything else.
type quiet struct{}

func (quiet) Infof(string, ...any)              {}
func (quiet) Errorf(format string, args ...any) { panic(fmt.Sprintf(format, args...)) }
func (quiet) Fatalf(format string, args ...any) { panic(fmt.Sprintf(format, args...)) }

// words splits a line into the words of a call. @ stands for an empty word.
func words(line string) [][]byte {
	var args [][]byte
	for word := range strings.FieldsSeq(line) {
		args = append(args, []byte(strings.TrimPrefix(word, "@")))
	}
	return args
}

// entry returns a log entry with one call.
func (m *machine) entry(args [][]byte, read bool) (fsm.Entry, *fsm.Request) {
	m.index++
	req := &fsm.Request{
		Calls:   []fsm.Call{{DB: m.db, Args: args, Read: read}},
		Replies: make([]resp.Reply, 1),
		Users:   fsm.Unchecked,
		Caller:  m.caller,
	}
	return fsm.Entry{
		Position: fsm.Position{Index: m.index, Term: 1},
		Time:     m.now,
		Ahead:    m.ahead,
		Seed:     m.index,
		Batches:  []fsm.Batch{{Payload: fsm.AppendRequest(nil, req), Local: req}},
	}, req
}

// try executes a call as the next log entry.
func (m *machine) try(args [][]byte) (resp.Reply, error) {
	spec := m.table.Find(args)
	entry, req := m.entry(args, spec != nil && spec.Flags&ReadOnly != 0)
	if err := m.fsm.Apply([]fsm.Entry{entry}); err != nil {
		m.failed = true
		return resp.Reply{}, err
	}
	return req.Replies[0], nil
}

// do executes a line and returns the bytes of the reply in RESP3.
func (m *machine) do(line string) string {
	m.t.Helper()
	reply, err := m.try(words(line))
	if err != nil {
		m.t.Fatalf("%s: %v", line, err)
	}
	return string(reply.Append(nil, 3))
}

// expect executes lines. Each line is followed by the expected reply in RESP3.
func (m *machine) expect(linesAndReplies ...string) {
	m.t.Helper()
	for i := 0; i < len(linesAndReplies); i += 2 {
		line, want := linesAndReplies[i], linesAndReplies[i+1]
		if got := m.do(line); got != want+"\r\n" {
			m.t.Errorf("%s: got %q, want %q", line, got, want)
		}
	}
}

func (m *machine) digest() uint64 {
	m.t.Helper()
	digest, err := m.fsm.Digest()
	if err != nil {
		m.t.Fatal(err)
	}
	return digest
}
