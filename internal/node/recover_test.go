package node

import (
	"errors"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"redoubt/fsm"
	"redoubt/internal/node/datadir"
	"redoubt/internal/node/offline"
	"redoubt/internal/redis/resp"
	"redoubt/test/memfs"
)

// crashes has what a disk would hold after a power cut before each change of its files.
type crashes struct {
	disk  *vfs.MemFS
	mu    sync.Mutex // Pebble removes files in the background
	after []*vfs.MemFS
}

// MaybeError is part of errorfs.Injector.
func (c *crashes) MaybeError(op errorfs.Op) error {
	if op.Kind.ReadOrWrite() == errorfs.OpIsWrite {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.after = append(c.after, c.disk.CrashClone(vfs.CrashCloneCfg{}))
	}
	return nil
}

func (c *crashes) String() string { return "crashes" }

// openOnDisk opens a node on a disk.
func openOnDisk(t *testing.T, disk vfs.FS) *Node {
	t.Helper()
	p := Config{}.platform()
	p.fs = disk
	cfg, err := Config{
		DataDir:        "data",
		RaftListen:     "127.0.0.1:0",
		MinFreeDisk:    -1,
		CacheBytes:     1 << 20,
		RequestTimeout: time.Minute,
	}.withDefaults()
	if err != nil {
		t.Fatal(err)
	}
	n, err := openOn(p, cfg)
	if err != nil {
		t.Fatal(err)
	}
	return n
}

// aloneOn opens a node on a disk, and returns the answer to one call and the id of its cluster.
func aloneOn(t *testing.T, disk vfs.FS, words ...string) (resp.Reply, uint64) {
	t.Helper()
	n := openOnDisk(t, disk)
	req := &fsm.Request{Calls: []fsm.Call{call(words...)}}
	if err := errors.Join(n.requests.Do(req), n.Close()); err != nil {
		t.Fatal(err)
	}
	return req.Replies[0], n.id.ClusterID
}

// recoverInPlace replaces the content of a directory as the builder of a token does, and returns the new cluster's ID.
// The result also has BeforeRecovery, like the replacements that earlier releases may have left unfinished.
func recoverInPlace(t *testing.T, opts offline.Options) (clusterID uint64) {
	t.Helper()
	_, err := datadir.FillOver(opts.FS, opts.Rand, opts.Root, opts.Now(), func(old *datadir.Dir, root string) error {
		opts.Root = root
		if err := offline.CopyDirectory(opts, old); err != nil {
			return err
		}
		if err := opts.FS.MkdirAll(opts.FS.PathJoin(root, datadir.BeforeRecovery), 0o700); err != nil {
			return err
		}
		return datadir.Amend(opts.FS, root, func(id *datadir.Identity) { clusterID = id.ClusterID })
	})
	if err != nil {
		t.Fatal(err)
	}
	return clusterID
}

// TestRecoverIsWholeOrNotThere cuts the power at each step of a recovery. The next start finds the old node or the new
// one, with all data, and not before the decision the one and after it the other.
func TestRecoverIsWholeOrNotThere(t *testing.T) {
	t.Parallel()
	disk := vfs.NewCrashableMem()
	_, old := aloneOn(t, disk, "SET", "key", "value")
	cuts := &crashes{disk: disk}
	opts := offlineOptions(t, Config{DataDir: "data", RaftListen: "127.0.0.1:0"})
	opts.FS = errorfs.Wrap(memfs.AtomicRenames(disk), cuts)
	id := recoverInPlace(t, opts)
	decided := 0
	tried := 0
	stride := 4
	if testing.Short() {
		stride = 16
	}
	for i := 0; i < len(cuts.after); i += stride {
		tried++
		after := cuts.after[i]
		got, cluster := aloneOn(t, after, "GET", "key")
		if string(got.Bytes)+got.Text != "value" || cluster != id && (cluster != old || decided > 0) {
			t.Fatalf("cut %d of %d: the value is %q, in cluster %x; the old one was %x, the new one is %x",
				i, len(cuts.after),
				got.Bytes, cluster, old, id)
		}
		if _, err := after.Stat("data/replacement"); err == nil {
			t.Fatalf("cut %d of %d: the start has left an unfinished recovery", i, len(cuts.after))
		}
		if _, err := after.Stat("data/" + datadir.BeforeRecovery); (err == nil) != (cluster == id) {
			t.Fatalf("cut %d of %d: the directory mixes old and new files", i, len(cuts.after))
		}
		if cluster == id {
			decided++
		}
	}
	if decided == 0 || decided == tried {
		t.Errorf("%d of %d cuts were after the decision", decided, tried)
	}
}

// TestRecoverWithLogOnDisk: the root of a disk has a directory that the user of the service may not open.
func TestRecoverWithLogOnDisk(t *testing.T) {
	t.Parallel()
	disk := vfs.NewMem()
	aloneOn(t, disk, "SET", "key", "value")
	if err := disk.MkdirAll("data/log/lost+found", 0o700); err != nil {
		t.Fatal(err)
	}
	opts := offlineOptions(t, Config{DataDir: "data", RaftListen: "127.0.0.1:0"})
	opts.FS = errorfs.Wrap(memfs.AtomicRenames(disk), errorfs.InjectorFunc(func(op errorfs.Op) error {
		if op.Kind == errorfs.OpOpen && strings.HasSuffix(op.Path, "lost+found") {
			return os.ErrPermission
		}
		return nil
	}))
	recoverInPlace(t, opts)
	if got, _ := aloneOn(t, disk, "GET", "key"); string(got.Bytes)+got.Text != "value" {
		t.Errorf("the value is %q", got.Bytes)
	}
}
