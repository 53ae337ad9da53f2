package node

import (
	"context"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"redoubt/fsm"
	"redoubt/internal/command"
)

// TestSyncedOnlyAfterTheSync writes with appendfsync everysec while no sync of the log can end.
func TestSyncedOnlyAfterTheSync(t *testing.T) {
	t.Parallel()
	var disk sync.RWMutex // syncs hang while it is locked
	p := Config{}.platform()
	p.fs = errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
		if op.Kind == errorfs.OpFileSyncData && strings.HasSuffix(op.Path, ".log") {
			disk.RLock()
			defer disk.RUnlock()
		}
		return nil
	}))
	cfg, err := Config{
		DataDir:        "data",
		RaftListen:     "127.0.0.1:0",
		DiskUsage:      simDiskUsage,
		RequestTimeout: time.Minute,
	}.withDefaults()
	if err != nil {
		t.Fatal(err)
	}
	n, err := openOn(p, cfg)
	if err != nil {
		t.Fatal(err)
	}
	defer n.Close()
	write := func(c fsm.Call) {
		req := &fsm.Request{Calls: []fsm.Call{c}, Users: fsm.Unchecked}
		if err := n.requests.Do(req); err != nil || req.Replies[0].IsError() {
			t.Error(err, req.Replies)
		}
	}
	write(call("SET", "k", "always"))
	if !n.Synced()() {
		t.Error("a write with appendfsync always does not count as synced")
	}
	write(command.SetConfigCall(false, "appendfsync", "everysec"))

	// An append waits for its own sync if it closely follows a control entry, or if the last sync is overdue.
	for attempt, deferred := 0, false; !deferred; attempt++ {
		if attempt == 30 {
			t.Fatal("every write waits for its sync")
		}
		if _, err := n.WaitReplicas(t.Context(), 0); err != nil {
			t.Fatal(err)
		}
		disk.Lock()
		release := time.AfterFunc(time.Second, disk.Unlock)
		write(call("SET", "k", "everysec"))
		deferred = release.Stop()
	}
	synced := n.Synced()
	short, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	if _, err := n.WaitReplicas(short, 0); err != nil || synced() {
		t.Errorf("no sync has ended: synced %t, %v", synced(), err)
	}
	disk.Unlock()
	if _, err := n.WaitReplicas(t.Context(), 0); err != nil || !synced() {
		t.Errorf("the sync has ended: synced %t, %v", synced(), err)
	}
}
