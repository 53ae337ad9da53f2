package firstrelease

import (
	"bytes"
	"fmt"
	"maps"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	pb "go.etcd.io/raft/v3/raftpb"

	"redoubt"
	"redoubt/fsm"
	"redoubt/internal/cluster/gate"
	"redoubt/internal/command"
	"redoubt/internal/redis/resp"
	"redoubt/internal/shard"
	"redoubt/raftnode"
	"redoubt/raftnode/raftlog"
	"redoubt/server"
	"redoubt/test/nodetest"
)

// TestDirectory opens the log and the state of a node of each release that has ended by kill -9, and repeats the part
// of the log that the state lacks. It has all kinds of entries.
func TestDirectory(t *testing.T) { Each(t, testDirectory) }

func testDirectory(t *testing.T, r Release) {
	dir, want := r.Directory(t)
	if len(want.Hashes) < 700 {
		t.Errorf("only %d entries are left to apply", len(want.Hashes))
	}
	want.replay(t, dir)
}

// TestMoves is TestDirectory for both shards of interrupted moves. Their logs also have the steps of a whole move.
func TestMoves(t *testing.T) {
	phases := map[string][2]shard.Phase{"piece": {shard.Gone, shard.Opened}, "fence": {shard.Fenced, shard.Opened},
		"leave": {shard.Gone, shard.Readied}}
	EachSince(t, gate.Shards, func(t *testing.T, r Release) {
		found := map[string][2]shard.Phase{}
		for _, move := range r.Moves(t) {
			var records []*shard.Record
			for _, s := range move.Shards {
				record, err := shard.Decode(s.State.replay(t, s.Dir).Ownership())
				if err != nil || len(s.State.Hashes) == 0 {
					t.Fatalf("%s: %d entries were applied: %v", move.Step, len(s.State.Hashes), err)
				}
				records = append(records, record)
			}
			found[move.Step] = [2]shard.Phase{records[0].Out.Phase, records[1].In.Phase}
		}
		if !maps.Equal(found, phases) {
			t.Errorf("the sources and the targets are in the phases %v, want %v", found, phases)
		}
	})
}

// TestRecoveries is TestDirectory for recovered nodes, and for the directory that a recovery has replaced.
func TestRecoveries(t *testing.T) {
	events := map[string]string{"accepted": `{"waiver":`, "cloned": `{"foreign":`}
	EachRecovery(t, func(t *testing.T, r Recovery) {
		if event, ok := events[r.Name]; ok {
			isReplayed := func(e *pb.Entry) bool {
				return bytes.Contains(e.GetData(), []byte(event)) && r.State.Hashes[e.GetIndex()] != 0
			}
			if !slices.ContainsFunc(readLog(t, r.Dir), isReplayed) {
				t.Errorf("no entry with %s is left to apply", event)
			}
		}
		r.State.replay(t, r.Dir)
		if r.Replaced != nil {
			r.Replaced.replay(t, filepath.Join(r.Dir, "before-recovery"))
		}
	})
}

// replay applies the rest of the log in a data directory, and compares each hash and the final state.
func (want *State) replay(t *testing.T, dir string) *fsm.Machine {
	t.Helper()
	m := openState(t, dir)
	l := openLog(t, dir)
	defer l.Close()
	if err := raftnode.Replay(l, stateMachine{state: m}); err != nil {
		t.Fatal(err)
	}
	for index, hash := range want.Hashes {
		compareHash(t, m, int(index), hash)
	}
	want.compare(t, m)
	return m
}

// TestBackup restores a backup of a program with commands of its own.
func TestBackup(t *testing.T) { Each(t, testBackup) }

func testBackup(t *testing.T, r Release) {
	backup, want := r.Backup(t)
	header, err := redoubt.CheckBackup(bytes.NewReader(backup))
	if err != nil || header.Index < 700 || header.NodeID != 1 {
		t.Errorf("the backup is described by %+v, %v", header, err)
	}
	dir := t.TempDir()
	takeMax := redoubt.Command{Name: "TAKEMAX", Arity: 3, Flags: redoubt.Write, Keys: redoubt.KeyAt(1), Added: 7,
		Func: func(*redoubt.Tx, [][]byte) redoubt.Reply { return redoubt.OK }}
	cfg := redoubt.Config{DataDir: dir, Commands: []redoubt.Command{takeMax}, CommandSet: "1"}
	if _, _, err := redoubt.Restore(cfg, bytes.NewReader(backup)); err != nil {
		t.Fatal(err)
	}
	state := openState(t, dir)
	want.compare(t, state)
	if err := state.Close(); err != nil {
		t.Fatal(err)
	}
	compareCalls(t, cfg, want.Calls)
}

// compareCalls starts a program on a data directory, and calls it as a client.
func compareCalls(t *testing.T, cfg redoubt.Config, calls []Call) {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	node, err := redoubt.Open(cfg)
	if err != nil {
		t.Fatal(err)
	}
	defer node.Close()
	addr := listener.Addr().String()
	srv := server.New(server.Config{Listen: addr}, node.Table(), node.Engine())
	defer srv.Close()
	go srv.Serve(listener)
	conn, err := nodetest.Dial(addr)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	for _, call := range calls {
		call.Compare(t, conn)
	}
}

// compare compares all rows, as far as reads show them, and the settings.
func (want *State) compare(t *testing.T, m *fsm.Machine) {
	t.Helper()
	if len(want.Reads) < 100 {
		t.Errorf("only %d reads", len(want.Reads))
	}
	for _, r := range want.Reads {
		req := &fsm.Request{
			Users:   fsm.Unchecked,
			Calls:   []fsm.Call{{DB: r.DB, Args: r.Args, Read: true}},
			Replies: make([]resp.Reply, 0, 1),
		}
		if _, err := m.Read(req, 0); err != nil {
			t.Fatalf("%q: %v", r.Args, err)
		}
		compareReplies(t, int(m.Applied().Index), req, [][]byte{r.Reply})
	}
	settings := m.Settings()
	for name, value := range want.Settings {
		got, _ := command.SettingValue(settings, name)
		if name == "commands" {
			got = fmt.Sprint(settings.Commands)
		}
		if got != value {
			t.Errorf("%s is %s, in the release it was %s", name, got, value)
		}
	}
	if _, err := m.Check(func() error { return nil }); err != nil {
		t.Error(err)
	}
}

// openState opens the current state of a data directory.
func openState(t *testing.T, dir string) *fsm.Machine {
	t.Helper()
	return openMachine(t, fsm.Options{
		FS:         vfs.Default,
		Dir:        filepath.Join(dir, stateName(t, dir)),
		MustExist:  true,
		CacheBytes: 1 << 20,
	})
}

// stateName returns the name of the current state in a data directory.
func stateName(t *testing.T, dir string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(dir, "STATE"))
	if err != nil {
		t.Fatal(err)
	}
	name, _, _ := strings.Cut(string(text), "\n")
	return name
}

// openLog opens the log of a data directory.
func openLog(t *testing.T, dir string) *raftlog.Log {
	t.Helper()
	l, err := raftlog.Open(raftlog.Options{
		FS:            vfs.Default,
		Dir:           filepath.Join(dir, "log"),
		MemTableBytes: 4 << 20,
		Logger:        quiet{},
		Expect:        raftlog.ExpectNote,
	})
	if err != nil {
		t.Fatal(err)
	}
	return l
}

// readLog returns all entries in the log of a data directory.
func readLog(t *testing.T, dir string) []*pb.Entry {
	t.Helper()
	l := openLog(t, dir)
	defer l.Close()
	first, err := l.FirstIndex()
	if err != nil {
		t.Fatal(err)
	}
	last, err := l.LastIndex()
	if err != nil {
		t.Fatal(err)
	}
	entries, err := l.Entries(first, last+1, 1<<30)
	if err != nil {
		t.Fatal(err)
	}
	return entries
}

// stateMachine is what raftnode.Replay needs of a raftnode.StateMachine.
type stateMachine struct {
	raftnode.StateMachine
	state   *fsm.Machine
	payload func([]byte) // is called with each payload; may be nil
}

func (s stateMachine) State() (raftnode.Position, []byte) {
	return raftnode.Position(s.state.Applied()), s.state.Meta()
}

func (s stateMachine) Apply(entries []raftnode.Entry) error {
	var all []fsm.Entry
	for _, e := range entries {
		entry := fsm.Entry{
			Position: fsm.Position{Index: e.Index, Term: e.Term},
			Time:     e.Time,
			Ahead:    e.Ahead,
			Seed:     e.Seed,
			Meta:     e.Meta,
		}
		for _, p := range e.Proposals {
			if s.payload != nil {
				s.payload(p.Payload)
			}
			entry.Batches = append(entry.Batches, fsm.Batch{Payload: p.Payload})
		}
		all = append(all, entry)
	}
	return s.state.Apply(all)
}

// TestDirectoryEntries checks that the log of the data directory has all kinds of entries, so that TestDirectory reads
// them.
func TestDirectoryEntries(t *testing.T) { Each(t, testDirectoryEntries) }

func testDirectoryEntries(t *testing.T, r Release) {
	dir, _ := r.Directory(t)
	found := map[string]int{}
	for _, e := range readLog(t, dir) {
		data := e.GetData()
		if e.GetType() == pb.EntryNormal {
			found[fmt.Sprintf("kind %d", slices.Concat(data, []byte{0})[0])]++
			continue
		}
		_, op, _ := bytes.Cut(data, []byte(`"op":"`))
		op, _, _ = bytes.Cut(op, []byte(`"`))
		found[string(op)]++
		found["healing"] += bytes.Count(data, []byte(`"healing":`))
	}
	l := openLog(t, dir)
	defer l.Close()
	if err := raftnode.Replay(l, stateMachine{
		state:   openState(t, dir),
		payload: func(p []byte) { found[fmt.Sprintf("payload %d", p[0])]++ },
	}); err != nil {
		t.Fatal(err)
	}
	plain, transaction := "payload 1", "payload 2"
	if r.Version >= gate.Allowances {
		plain = "payload 8"
	}
	if r.Version >= gate.Bounds {
		transaction = "payload 4"
	}
	kinds := []string{"kind 0", "kind 1", "kind 2", "kind 4", plain, transaction, "payload 3",
		"add", "promote", "demote", "replace", "remove"}
	if r.Version >= gate.Healing {
		kinds = append(kinds, "kind 6", "healing")
	}
	if r.Version >= gate.Epochs {
		kinds = append(kinds, "kind 8")
	}
	for _, kind := range kinds {
		if found[kind] == 0 {
			t.Errorf("no entry of the kind %q, but %v", kind, found)
		}
	}
}
