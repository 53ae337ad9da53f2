package harness

import (
	"bytes"
	"errors"
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	pb "go.etcd.io/raft/v3/raftpb"

	"redoubt/raftnode/raftlog"
)

// WriteFile writes a file that only its owner can read.
func WriteFile(t *testing.T, dir, name, content string) (path string) {
	t.Helper()
	path = filepath.Join(dir, name)
	if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// CRCLine returns the second line of the small files in a data directory, the checksum of the first.
func CRCLine(body string) string {
	return fmt.Sprintf("crc32c %08x\n", crc32.Checksum([]byte(body), crc32.MakeTable(crc32.Castagnoli)))
}

// CopyOf returns a node on a copy of p's directory, as a backup or a snapshot of its disk would have it. It has the
// arguments of p, but its own ports, and is not started yet.
func CopyOf(t *testing.T, p *Node) *Node {
	t.Helper()
	c, _ := p.Elsewhere(t)
	c.RestoreVolume(p.SnapshotVolume())
	return c
}

// CorruptValue replaces a value in the state of a stopped node with another of the same length. It writes through
// the storage engine, so that all checksums in the files are right.
func CorruptValue(t *testing.T, p *Node, value, by string) {
	t.Helper()
	name, err := os.ReadFile(filepath.Join(p.Dir, "STATE"))
	if err != nil {
		t.Fatal(err)
	}
	dir, _, _ := strings.Cut(string(name), "\n")
	db, err := pebble.Open(filepath.Join(p.Dir, dir), &pebble.Options{
		DisableWAL:         true,
		FormatMajorVersion: pebble.FormatTableFormatV6,
		Logger:             silent{},
	})
	if err != nil {
		t.Fatal(err)
	}
	it, err := db.NewIter(&pebble.IterOptions{LowerBound: []byte{'r'}, UpperBound: []byte{'r' + 1}})
	if err != nil {
		t.Fatal(err)
	}
	changed := 0
	for ok := it.First(); ok; ok = it.Next() {
		if row := bytes.Replace(it.Value(), []byte(value), []byte(by), 1); !bytes.Equal(row, it.Value()) {
			changed++
			err = errors.Join(err, db.Set(it.Key(), row, pebble.NoSync))
		}
	}
	if err := errors.Join(err, it.Close(), db.Flush(), db.Close()); err != nil || changed != 1 {
		t.Fatalf("%d rows falsified: %v", changed, err)
	}
}

// EditLog changes the log of a stopped node.
func (p *Node) EditLog(t *testing.T, edit func(*raftlog.Log) error) {
	t.Helper()
	log, err := raftlog.Open(raftlog.Options{
		FS:            vfs.Default,
		Dir:           filepath.Join(p.Dir, "log"),
		TailBytes:     1 << 20,
		MemTableBytes: 4 << 20,
		Logger:        silent{},
		Expect:        raftlog.ExpectNote,
	})
	if err != nil {
		t.Fatal(err)
	}
	if err := edit(log); err != nil {
		t.Error(err)
	}
	if err := log.Close(); err != nil {
		t.Error(err)
	}
}

// AppendInvalidEntry adds a committed entry that can't be applied.
func AppendInvalidEntry(log *raftlog.Log, after uint64) error {
	term, err := log.Term(after)
	if err != nil {
		return err
	}
	// A batch with one proposal, whose payload is not one.
	data := append([]byte{1, 0}, make([]byte, 8+8+1)...)
	entries := []*pb.Entry{{
		Type:  pb.EntryNormal.Enum(),
		Term:  &term,
		Index: new(after + 1),
		Data:  append(data, 3, 0xff, 0xff, 0xff),
	}}
	if err := log.Append(nil, entries, true); err != nil {
		return err
	}
	return log.NoteCommit(after + 1)
}

type silent struct{}

func (silent) Infof(string, ...any) {}

func (silent) Errorf(string, ...any) {}

func (silent) Fatalf(format string, values ...any) { panic(fmt.Sprintf(format, values...)) }
