package node

import (
	"path/filepath"
	"testing"
	"time"

	"redoubt/fsm"
	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/redis/resp"
)

// What a node counts goes on growing when a snapshot takes the place of its state, and with it of the engine.
func TestFiguresOutliveTheState(t *testing.T) {
	n, err := open(Config{DataDir: t.TempDir(), RaftListen: "127.0.0.1:0"})
	if err != nil {
		t.Fatal(err)
	}
	defer n.Close()
	do := func(read bool, words ...string) {
		args := make([][]byte, len(words))
		for i, w := range words {
			args[i] = []byte(w)
		}
		req := fsm.Request{Calls: []fsm.Call{{Args: args, Read: read}}, Replies: make([]resp.Reply, 1)}
		if err := n.requests.Do(&req); err != nil || req.Replies[0].IsError() {
			t.Fatalf("%v: %v %v", words, err, req.Replies)
		}
	}
	const writes = 2 // the record of the node's settings, and SET
	for n.state.Settings().Startup.Sum() == 0 {
		time.Sleep(time.Millisecond)
	}
	do(false, "SET", "k", "v")
	do(true, "GET", "k")
	do(true, "GET", "nothing")
	if err := n.Snapshot(t.Context()); err != nil {
		t.Fatal(err)
	}
	if err := n.group.Close(); err != nil { // which applies entries of its own otherwise, while the state is replaced
		t.Fatal(err)
	}
	dir := filepath.Join(n.dir.Path(""), "copy")
	if _, err := n.state.Checkpoint(dir); err != nil {
		t.Fatal(err)
	}
	before := n.Figures()
	if before.State.Flushes == 0 || before.Status.FSM.CacheHits+before.Status.FSM.CacheMisses == 0 {
		t.Fatalf("nothing was counted: %+v", before.State)
	}
	if err := n.state.Restore(dir); err != nil {
		t.Fatal(err)
	}
	after := n.Figures()
	for name, pair := range map[string][2]uint64{
		"flushes":       {before.State.Flushes, after.State.Flushes},
		"flushed bytes": {before.State.FlushedBytes, after.State.FlushedBytes},
		"cache hits":    {before.Status.FSM.CacheHits, after.Status.FSM.CacheHits},
		"cache misses":  {before.Status.FSM.CacheMisses, after.Status.FSM.CacheMisses},
		"log flushes":   {before.Log.Flushes, after.Log.Flushes},
	} {
		if pair[1] < pair[0] {
			t.Errorf("%s were %d, and are %d", name, pair[0], pair[1])
		}
	}
	if committed := after.Raft.Committed.Load(); committed != writes {
		t.Errorf("%d committed proposals, want %d", committed, writes)
	}
	if syncs := after.Took[nodeinfo.EventLogSync]; syncs.Count == 0 || after.Raft.SnapshotsMade.Load() != 1 ||
		after.Leaderless != 0 {
		t.Errorf("%d syncs, %d snapshots, leaderless for %v",
			syncs.Count, after.Raft.SnapshotsMade.Load(), after.Leaderless)
	}
	if batches := after.Raft.Batches.Read(); batches.Sum != writes {
		t.Errorf("%d writes were applied, want %d", batches.Sum, writes)
	}
}
