package node

import (
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strconv"
	"testing"
	"time"

	"redoubt/fsm"
	"redoubt/internal/node/datadir"
	"redoubt/internal/node/disk"
	"redoubt/test/tier"
)

// stateBytes returns the size on disk of a node's state and its snapshots. Files that they share count once.
func stateBytes(t *testing.T, dir string) (bytes int64) {
	t.Helper()
	var seen []os.FileInfo
	err := filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if path == filepath.Join(dir, datadir.LogDir) {
			return fs.SkipDir
		}
		if err != nil || d.IsDir() {
			return ignoreMissing(err)
		}
		info, err := d.Info()
		if err != nil {
			return ignoreMissing(err)
		}
		for _, other := range seen {
			if os.SameFile(info, other) {
				return nil
			}
		}
		seen = append(seen, info)
		bytes += info.Size()
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return bytes
}

// ignoreMissing ignores files that the node has removed meanwhile.
func ignoreMissing(err error) error {
	if os.IsNotExist(err) {
		return nil
	}
	return err
}

// TestDeletedSpaceComesBack: the files of deleted data are removed soon, without new writes. That includes
// files that a snapshot shares, and also works if the node was closed in between, or if a reader keeps
// the rows for a while.
func TestDeletedSpaceComesBack(t *testing.T) {
	tier.E2E(t)
	if testing.Short() {
		t.Skip("writes 300 MB")
	}
	t.Parallel()
	dir := t.TempDir()
	start := func() *Node {
		n, err := open(Config{
			DataDir:        dir,
			RaftListen:     "127.0.0.1:0",
			CacheBytes:     1 << 20,
			RequestTimeout: time.Minute,
		})
		if err != nil {
			t.Fatal(err)
		}
		return n
	}
	n := start()
	defer func() { n.Close() }()
	run := func(words ...string) {
		t.Helper()
		req := &fsm.Request{Calls: []fsm.Call{call(words...)}}
		if err := n.requests.Do(req); err != nil || req.Replies[0].IsError() {
			t.Fatal(words[0], err, req.Replies)
		}
	}
	value := make([]byte, 1<<20)
	rand.NewChaCha8([32]byte{1}).Read(value) // so that it can't be compressed
	const filled = disk.ReclaimMin * 3 / 2
	fill := func() {
		for i := range filled >> 20 {
			run("HSET", "hash", "field:"+strconv.Itoa(i), string(value))
		}
		if err := n.Snapshot(t.Context()); err != nil {
			t.Fatal(err)
		}
		if bytes := stateBytes(t, dir); bytes < filled {
			t.Fatalf("%d bytes on disk, with %d in one hash", bytes, filled)
		}
	}
	gone := func() {
		t.Helper()
		for deadline := time.Now().Add(time.Minute); ; time.Sleep(50 * time.Millisecond) {
			bytes := stateBytes(t, dir)
			if bytes < disk.ReclaimMin { // some files have other rows, too
				return
			}
			if time.Now().After(deadline) {
				t.Fatalf("the state and its snapshot still take %d bytes", bytes)
			}
		}
	}
	fill()
	run("DEL", "hash")
	gone()
	for deadline := time.Now().Add(time.Minute); n.log.Engine().Total().TablesSize > disk.ReclaimMin; time.Sleep(
		50 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatalf("the tables of the log still take %d bytes", n.log.Engine().Total().TablesSize)
		}
	}
	fill()
	run("FLUSHALL")
	if err := n.Close(); err != nil {
		t.Fatal(err)
	}
	n = start()
	gone()

	fill()
	func() {
		reader, err := n.state.SnapshotSlots()
		if err != nil {
			t.Fatal(err)
		}
		defer reader.Close()
		run("DEL", "hash")
		// The reclaimer's attempt ends with a snapshot, in which the reader has kept the rows.
		deleted := n.Status().Applied
		for deadline := time.Now().Add(time.Minute); n.Status().SnapshotIndex < deleted; {
			if time.Now().After(deadline) {
				t.Fatal("no snapshot follows the deletion")
			}
			time.Sleep(50 * time.Millisecond)
		}
	}()
	gone()
}
