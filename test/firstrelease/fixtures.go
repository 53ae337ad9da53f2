// Package firstrelease provides data recorded by every release since the first. Its tests verify that the current build
// can still read those files and replay those logs.
//
// make.sh generates each testdata directory by running the release itself. Never update a fixture to make a test pass.
package firstrelease

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"embed"
	"encoding/gob"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"redoubt/fsm"
	"redoubt/test/nodetest"
)

//go:embed testdata/*/*.gz testdata/*/frames.txt
var files embed.FS

// Log is a log that a release has applied to an empty state.
type Log struct {
	Name    string // what it is about
	Seed    uint64
	Admin   bool // it has calls that would disturb other clients of a cluster, such as changes of users
	Entries []Entry
}

// Entry is an entry of a Log. Its index is its place, from 1 on.
type Entry struct {
	Time, Ahead int64
	Seed        uint64
	Succeeds    bool
	Batches     []Batch
	Hash        uint64 // of the state after the entry
}

// Batch is one request, and what became of it.
type Batch struct {
	Payload []byte
	Calls   []fsm.Call // if there are reads, which the payload lacks
	// These are the fields of fsm.Request.
	Atomic    bool
	Watched   []fsm.Watched
	Users     uint64
	Caller    string
	Clustered bool
	Slot      uint16
	HasSlot   bool
	Census    []byte
	Allowance int64
	Awaited   []byte

	Replies [][]byte // by RESP3; long ones may be abridged
	Outcome string   // why not all calls were executed
}

// Request returns the request as the node had it that proposed the batch.
func (b *Batch) Request() (*fsm.Request, error) {
	calls, err := fsm.DecodeCalls(b.Payload)
	if b.Calls != nil {
		calls = slices.Clone(b.Calls)
	}
	req := &fsm.Request{
		Calls:     calls,
		Atomic:    b.Atomic,
		Watched:   b.Watched,
		Users:     b.Users,
		Caller:    b.Caller,
		Clustered: b.Clustered,
		Slot:      b.Slot,
		HasSlot:   b.HasSlot,
		Census:    b.Census,
	}
	req.Allowance = b.Allowance
	req.Awaited = b.Awaited
	return req, err
}

// Logs returns the recorded logs.
func (r Release) Logs(t testing.TB) []Log {
	t.Helper()
	logs := decode[[]Log](t, r.Name+"/logs.gob.gz")
	if len(logs) == 0 {
		t.Fatal("no logs")
	}
	return logs
}

// State is what a release found in a data directory.
type State struct {
	Hashes   map[uint64]uint64 // of the state after the entries of the log
	Reads    []Read
	Settings map[string]string
	Calls    []Call
}

// Read is a read that the state machine has answered, as of the last entry.
type Read struct {
	DB    int
	Args  [][]byte
	Reply []byte // by RESP3; a long one may be abridged
}

// Call is a call that a node has answered.
type Call struct {
	Args  []string
	Reply string // what %#v prints
}

// Compare calls a node, and compares its reply with that of the release.
func (c *Call) Compare(t *testing.T, conn *nodetest.Conn) {
	t.Helper()
	reply, err := conn.DoInTime(c.Args...)
	if err != nil {
		reply = err.Error()
	}
	if got := fmt.Sprintf("%#v", reply); got != c.Reply {
		t.Errorf("%q is answered with\n%s, in the release with\n%s", c.Args, got, c.Reply)
	}
}

// Directory makes a copy of the data directory of a node, and returns what was in it. It was the first of three nodes
// and the only one that was left in the end. It ended by kill -9.
func (r Release) Directory(t testing.TB) (dir string, found State) {
	t.Helper()
	return untar(t, r.Name+"/directory.tar.gz"), decode[State](t, r.Name+"/directory.gob.gz")
}

// Archive describes an encrypted archive. Its log ends with a FLUSHALL and a SET of the key "last".
type Archive struct {
	Identity []byte // the file that decrypts it
	Flush    string // the index of the FLUSHALL
	Calls    []Call // as answered just before it
}

// Archive makes a copy of an archive. Releases have one since they have shards.
func (r Release) Archive(t testing.TB) (dir string, found Archive) {
	t.Helper()
	return untar(t, r.Name+"/archive.tar.gz"), decode[Archive](t, r.Name+"/archive.gob.gz")
}

// Move is a cluster of two shards that has crashed while slots 3000 to 3999 were moving from the first to the second.
type Move struct {
	Step   string // the last one that was logged
	Shards []Shard
	Calls  []Call // reads of keys of both shards, among them the moving ones
}

// Shard is the only node of a shard in a Move.
type Shard struct {
	Dir   string
	Peer  string // the loopback address at which the other shard expects it
	State State
}

// Moves makes copies of the data directories of interrupted moves.
func (r Release) Moves(t testing.TB) []Move {
	t.Helper()
	moves := decode[[]Move](t, r.Name+"/moves.gob.gz")
	for _, move := range moves {
		for i := range move.Shards {
			move.Shards[i].Dir = untar(t, fmt.Sprintf("%s/move-%s-%d.tar.gz", r.Name, move.Step, i+1))
		}
	}
	return moves
}

// Recovery is a single node that release 0.11.0 has recovered. Its name says how:
//
//   - "overwritten" was rewound with --overwrite-to.
//   - "recovered" was the last of three nodes, and has not started since redoubt recover ran without a plan.
//   - "accepted" was rolled back behind its archive, and then got RAFT ACCEPT-LOSS.
//   - "cloned" has found the writes of a clone in its archive.
type Recovery struct {
	Name     string
	Dir      string
	State    State
	Replaced *State // of the subdirectory before-recovery, or nil
	Archive  string // a directory, or ""
	Line     string // the node's timeline in the archive
	Archived []Call // as answered after a restore from the archive
}

// EachRecovery runs a parallel subtest on a copy of each Recovery.
func EachRecovery(t *testing.T, test func(*testing.T, Recovery)) {
	t.Helper()
	const folder = "0f19b08/"
	for _, r := range decode[[]Recovery](t, folder+"recoveries.gob.gz") {
		t.Run(r.Name, func(t *testing.T) {
			t.Parallel()
			r.Dir = untar(t, folder+r.Name+"-directory.tar.gz")
			if r.Archived != nil {
				r.Archive = untar(t, folder+r.Name+"-archive.tar.gz")
			}
			test(t, r)
		})
	}
}

// untar unpacks a file into a new directory.
func untar(t testing.TB, name string) (dir string) {
	t.Helper()
	dir = filepath.Join(t.TempDir(), "data")
	archive := tar.NewReader(bytes.NewReader(unpack(t, name)))
	for {
		header, err := archive.Next()
		if errors.Is(err, io.EOF) {
			return dir
		}
		if err != nil {
			t.Fatal(err)
		}
		path := filepath.Join(dir, header.Name)
		data, err := io.ReadAll(archive)
		if err := errors.Join(err, os.MkdirAll(filepath.Dir(path), 0o700),
			os.WriteFile(path, data, 0o600)); err != nil {
			t.Fatal(err)
		}
	}
}

// Backup returns a backup and what is in it. It is that of a program whose command TAKEMAX came with version 7 of its
// commands.
func (r Release) Backup(t testing.TB) (backup []byte, found State) {
	t.Helper()
	return unpack(t, r.Name+"/backup.gz"), decode[State](t, r.Name+"/backup.gob.gz")
}

// Frame returns the bytes of a name in frames.txt: what nodes send to each other, and what is in their log. A name
// stands for the same values in all releases that have it, so these have to agree.
func Frame(t testing.TB, name string) (frame []byte) {
	t.Helper()
	for _, r := range All {
		frames, err := files.ReadFile("testdata/" + r.Name + "/frames.txt")
		if err != nil {
			t.Fatal(err)
		}
		for line := range strings.Lines(string(frames)) {
			digits, ok := strings.CutPrefix(line, name+" ")
			if !ok {
				continue
			}
			data, err := hex.DecodeString(strings.TrimSpace(digits))
			if err != nil || frame != nil && !bytes.Equal(data, frame) {
				t.Fatalf("%s is %x in release %s, and %x before: %v", name, data, r.Name, frame, err)
			}
			frame = data
		}
	}
	if frame == nil {
		t.Fatalf("no frame %q", name)
	}
	return frame
}

func decode[T any](t testing.TB, name string) (v T) {
	t.Helper()
	if err := gob.NewDecoder(bytes.NewReader(unpack(t, name))).Decode(&v); err != nil {
		t.Fatalf("%s: %v", name, err)
	}
	return v
}

// unpack returns the content of a compressed file.
func unpack(t testing.TB, name string) []byte {
	t.Helper()
	packed, err := files.Open("testdata/" + name)
	if err != nil {
		t.Fatal(err)
	}
	defer packed.Close()
	r, err := gzip.NewReader(packed)
	if err != nil {
		t.Fatalf("%s: %v", name, err)
	}
	data, err := io.ReadAll(r)
	if err != nil {
		t.Fatalf("%s: %v", name, err)
	}
	return data
}
