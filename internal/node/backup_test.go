package node

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"redoubt/fsm"
	"redoubt/internal/node/backup"
	"redoubt/internal/node/datadir"
	"redoubt/internal/node/offline"
	"redoubt/internal/redis/resp"
	"redoubt/internal/system/osenv"
	"redoubt/snapshot"
	"redoubt/test/tier"
)

func (c *trio) raft(node int, words ...string) resp.Reply {
	args := [][]byte{[]byte("RAFT")}
	for _, w := range words {
		args = append(args, []byte(w))
	}
	return c.nodes[node].Raft(context.Background(), args)
}

// begin begins a backup and returns its handle and size.
func (c *trio) begin(node int) (handle string, size int64) {
	c.t.Helper()
	reply := c.raft(node, "BACKUP", "BEGIN")
	if reply.IsError() {
		c.t.Fatal(reply.Text)
	}
	return reply.Elems[1].Text, reply.Elems[3].Int
}

// rest reads a backup from an offset to its end.
func (c *trio) rest(node int, handle string, from int64) []byte {
	c.t.Helper()
	var data []byte
	for {
		reply := c.raft(node, "BACKUP", "READ", handle, fmt.Sprint(from+int64(len(data))))
		if reply.IsError() {
			c.t.Fatal(reply.Text)
		}
		if len(reply.Bytes) == 0 {
			return data
		}
		data = append(data, reply.Bytes...)
	}
}

// fill writes keys with values that don't compress well.
func (c *trio) fill(round, keys int) {
	c.t.Helper()
	rng := rand.New(rand.NewPCG(uint64(round), 1))
	value := make([]byte, 20<<10)
	for k := range keys {
		for i := range value {
			value[i] = byte(rng.Uint32())
		}
		if got := c.do(0, "SET", fmt.Sprint("key", k), fmt.Sprint(round, " ", string(value))); got != "OK" {
			c.t.Fatal(got)
		}
	}
}

func (c *trio) backupDirs(node int) int {
	names, _ := os.ReadDir(filepath.Join(c.nodes[node].cfg.DataDir, datadir.BackupDir))
	return len(names)
}

// TestBackup reads a backup from a follower while all of its data is overwritten and removed by new snapshots.
// Then it restores three nodes from it.
func TestBackup(t *testing.T) {
	t.Parallel()
	c := startTrio(t)
	follower := (c.leader() + 1) % 3
	c.fill(1, 60) // more than one chunk
	if got := c.do(0, "SET", "soon", "1", "PX", "3600000"); got != "OK" {
		t.Fatal(got)
	}
	handle, size := c.begin(follower)
	first := c.raft(follower, "BACKUP", "READ", handle, "0").Bytes
	c.fill(2, 60)
	c.do(0, "DEL", "soon")
	for range 2 {
		if reply := c.raft(follower, "SNAPSHOT"); reply.IsError() {
			t.Fatal(reply.Text)
		}
	}
	data := append(bytes.Clone(first), c.rest(follower, handle, int64(len(first)))...)
	if int64(len(data)) != size {
		t.Fatalf("%d bytes, %d were promised", len(data), size)
	}
	c.eventually("the backup's files are gone", func() bool { return c.backupDirs(follower) == 0 })
	h, err := backup.Check(bytes.NewReader(data))
	if err != nil || h.NodeID != uint64(follower+1) || h.ClusterID != c.nodes[0].id.ClusterID {
		t.Fatalf("header %+v, %v", h, err)
	}
	for i := range c.nodes {
		c.stop(i)
	}
	r := startTrioWith(t, time.Minute, func(cfg *Config) {
		if _, _, err := offline.Restore(offlineOptions(t, *cfg), bytes.NewReader(data)); err != nil {
			t.Fatal(err)
		}
	})
	for node := range r.nodes {
		if got := r.do(node, "GET", "key59"); !strings.HasPrefix(got, "1 ") {
			t.Errorf("node %d has %.10q", node+1, got)
		}
	}
	if ttl, err := strconv.Atoi(r.do(1, "PTTL", "soon")); err != nil || ttl <= 0 || ttl > 3600000 {
		t.Errorf("a key with an hour to live has %d ms: %v", ttl, err)
	}
	if got := r.nodes[0].Status().ClusterID; got == h.ClusterID || got != r.nodes[2].Status().ClusterID {
		t.Errorf("the clusters' ids are %x and %x, the old one is %x", got, r.nodes[2].Status().ClusterID, h.ClusterID)
	}
	named := r.config(0)
	named.DataDir, named.RestoreAs = t.TempDir(), "staging"
	if _, id, err := offline.Restore(offlineOptions(t, named), bytes.NewReader(data)); err != nil ||
		id == r.nodes[0].Status().ClusterID {
		t.Errorf("a cluster with another name has the id %x, %v", id, err)
	}
}

// TestBackupEndsWithItsNode also sends the forms of RAFT BACKUP that are not valid.
func TestBackupEndsWithItsNode(t *testing.T) {
	t.Parallel()
	c := &trio{t: t, nodes: [3]*Node{openAlone(t)}}
	handle, _ := c.begin(0)
	for _, wrong := range [][]string{{"READ", handle}, {"END", "none"}, {"END"}, {"BEGIN", "x"}, {"READ"}, {"x"}} {
		if reply := c.raft(0, append([]string{"BACKUP"}, wrong...)...); !reply.IsError() {
			t.Errorf("%q is answered with %+v", wrong, reply)
		}
	}
	c.stop(0)
	if n := c.backupDirs(0); n != 0 {
		t.Errorf("%d backups outlive their node", n)
	}
}

// offlineOptions returns the options of package offline for a configuration.
func offlineOptions(t *testing.T, cfg Config) offline.Options {
	t.Helper()
	opts, err := cfg.RecoveryOptions()
	if err != nil {
		t.Fatal(err)
	}
	return opts
}

// TestRestoreRefusals: a damaged backup leaves nothing behind, and a directory with files in it stays as it
// is.
func TestRestoreRefusals(t *testing.T) {
	t.Parallel()
	c := &trio{t: t, nodes: [3]*Node{openAlone(t)}}
	c.fill(1, 20)
	handle, _ := c.begin(0)
	data := c.rest(0, handle, 0)
	root := t.TempDir()
	rng := rand.New(rand.NewPCG(5, 6))
	for i := range 40 {
		at := rng.IntN(len(data))
		damaged := data[:at]
		if i%2 == 0 {
			damaged = bytes.Clone(data)
			damaged[at] ^= 1 << rng.IntN(8)
		}
		dir := filepath.Join(root, "new")
		if i%4 < 2 {
			dir = filepath.Join(root, "empty")
			if err := os.MkdirAll(dir, 0o755); err != nil {
				t.Fatal(err)
			}
		}
		_, _, err := offline.Restore(offlineOptions(t, Config{DataDir: dir}), bytes.NewReader(damaged))
		if !errors.Is(err, snapshot.ErrCorrupt) || !strings.Contains(err.Error(), "at offset ") {
			t.Errorf("damaged at %d of %d: %v", at, len(data), err)
		}
		if names, err := os.ReadDir(dir); len(names) > 0 || i%4 >= 2 && err == nil {
			t.Errorf("damaged at %d of %d: %v was left", at, len(data), names)
		}
	}
	kept := filepath.Join(root, "kept")
	if err := os.WriteFile(kept, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if _, _, err := offline.Restore(offlineOptions(t, Config{DataDir: root}), bytes.NewReader(data)); err == nil ||
		!strings.Contains(err.Error(), "not empty") {
		t.Errorf("a directory that is not empty: %v", err)
	}
	if _, err := os.Stat(kept); err != nil {
		t.Error(err)
	}
}

// TestRestoreFromDirectory makes a new cluster from the directory of one node out of three, which stays usable.
func TestRestoreFromDirectory(t *testing.T) {
	t.Parallel()
	c := startTrio(t)
	c.fill(1, 50)
	if reply := c.raft(2, "SNAPSHOT"); reply.IsError() {
		t.Fatal(reply.Text)
	}
	c.fill(2, 50)
	if got := c.do(2, "GET", "key49"); !strings.HasPrefix(got, "2 ") {
		// The other two may have committed the writes alone.
		t.Fatalf("before the restore key49 is %.10q", got)
	}
	cfg := c.config(2)
	if _, err := offline.OpenSurvivor(offlineOptions(t, cfg)); err == nil || !strings.Contains(err.Error(), "in use") {
		t.Errorf("the directory of a running node: %v", err)
	}
	c.stop(0)
	c.stop(1)
	last := c.nodes[2].Status()
	c.stop(2)
	s, err := offline.OpenSurvivor(offlineOptions(t, cfg))
	if err != nil {
		t.Fatal(err)
	}
	if s.Last.Index < last.Commit || s.ClusterID != last.ClusterID {
		t.Errorf("found %+v, the node was at %+v", s, last)
	}
	copied := Config{DataDir: t.TempDir(), RaftListen: "127.0.0.1:0", RequestTimeout: cfg.RequestTimeout}
	id, err := s.Restore(offlineOptions(t, copied))
	if err = errors.Join(err, s.Close()); err != nil {
		t.Fatal(err)
	}
	r := &trio{t: t}
	if r.nodes[2], err = open(copied); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { r.stop(2) })
	r.eventually("it takes writes", func() bool { return r.do(2, "SET", "new", "1") == "OK" })
	for k := range 50 {
		if got := r.do(2, "GET", fmt.Sprint("key", k)); !strings.HasPrefix(got, "2 ") {
			t.Errorf("key%d is %.10q", k, got)
		}
	}
	if st := r.nodes[2].Status(); st.ClusterID != id || id == last.ClusterID || len(st.Members) != 1 {
		t.Errorf("cluster %x with %d members, want %x with 1", st.ClusterID, len(st.Members), id)
	}
	if _, err := r.nodes[2].state.Check(func() error { return nil }); err != nil {
		t.Error(err)
	}
	for _, i := range []int{1, 2} {
		if c.nodes[i], err = open(c.config(i)); err != nil {
			t.Fatal(err)
		}
		c.gone[i] = false
	}
	c.eventually("the old cluster goes on", func() bool { return c.do(2, "SET", "after", "1") == "OK" })
}

// TestBackupEndsWithoutRoom: a backup that nobody reads keeps no files of a node whose disk runs short.
func TestBackupEndsWithoutRoom(t *testing.T) {
	tier.E2E(t)
	t.Parallel()
	c := startTrio(t)
	handle, _ := c.begin(0)
	c.disks[0].low()
	c.eventually("the backup's files are gone", func() bool { return c.backupDirs(0) == 0 })
	if reply := c.raft(0, "BACKUP", "READ", handle, "0"); !strings.Contains(reply.Text,
		"the disk of the node has run short") {
		t.Errorf("a read says %q", reply.Text)
	}
}

// TestBackupSurvivesLowDisk: a backup that is being read ends only when the disk is full.
func TestBackupSurvivesLowDisk(t *testing.T) {
	tier.E2E(t)
	t.Parallel()
	c := startTrio(t)
	handle, size := c.begin(0)
	c.raft(0, "BACKUP", "READ", handle, "0")
	offset := fmt.Sprint(size)
	c.begin(0)
	c.disks[0].low()
	c.eventually("the backup that nobody reads has ended", func() bool {
		running, _ := c.nodes[0].backups.Counts()
		return running == 0 // the other one has no more bytes to send
	})
	if reply := c.raft(0, "BACKUP", "READ", handle, offset); reply.IsError() {
		t.Fatalf("a read says %q", reply.Text)
	}
	c.disks[0].full()
	c.eventually("the backup has ended", func() bool { return c.raft(0, "BACKUP", "READ", handle, offset).IsError() })
}

// TestVerifyFindsWhatRestoreRefuses: the checksums of a backup are right, and a table in it is damaged.
func TestVerifyFindsWhatRestoreRefuses(t *testing.T) {
	t.Parallel()
	n := openAlone(t)
	value := make([]byte, 64<<10)
	rng := rand.New(rand.NewPCG(1, 1))
	for i := range value {
		value[i] = byte(rng.Uint32()) // it does not compress, so the middle of the table is in it
	}
	if err := n.requests.Do(&fsm.Request{Calls: []fsm.Call{call("SET", "key", string(value))}}); err != nil {
		t.Fatal(err)
	}
	dir := filepath.Join(t.TempDir(), "state")
	if _, err := n.state.Checkpoint(dir); err != nil {
		t.Fatal(err)
	}
	archive := func() []byte {
		var b bytes.Buffer
		if err := snapshot.WriteArchive(&b, osenv.System.FS, dir, []byte(`{"format":1}`)); err != nil {
			t.Fatal(err)
		}
		return b.Bytes()
	}
	good := archive()
	if _, whole, err := backup.Verify(bytes.NewReader(good), int64(len(good))); err != nil || !whole {
		t.Errorf("a good backup: %v, whole: %v", err, whole)
	}
	tables, err := filepath.Glob(filepath.Join(dir, "*.sst"))
	damaged := 0
	for _, table := range tables {
		data, readErr := os.ReadFile(table)
		err = errors.Join(err, readErr)
		if len(data) < len(value) {
			continue
		}
		damaged++
		data[len(data)/2] ^= 1
		err = errors.Join(err, os.Remove(table), os.WriteFile(table, data, 0o600)) // the node has the old one
	}
	if err != nil || damaged == 0 {
		t.Fatalf("%d tables damaged: %v", damaged, err)
	}
	bad := archive()
	if _, err := backup.Check(bytes.NewReader(bad)); err != nil {
		t.Fatalf("the damage shows in the checksums of the archive: %v", err)
	}
	if _, _, err := backup.Verify(bytes.NewReader(bad), int64(len(bad))); err == nil ||
		!strings.Contains(err.Error(), "checksum mismatch") {
		t.Errorf("verify says %v", err)
	}
}
