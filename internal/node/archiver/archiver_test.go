package archiver

import (
	"encoding/binary"
	"errors"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"filippo.io/age"
	"github.com/cockroachdb/pebble/v2/vfs"
	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
	"go.uber.org/zap"

	"redoubt/internal/archive"
	"redoubt/internal/archive/objectstore"
	"redoubt/internal/cluster/history"
	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/node/datadir"
	"redoubt/internal/storage/atomicfile"
	"redoubt/internal/system/osenv"
	"redoubt/raftnode"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// cluster has nodes that share one log and one clock. Node 1 leads.
type cluster struct {
	t       *testing.T
	founder string // the address from which the id follows
	id      uint64
	parent  datadir.Parent
	store   objectstore.Store
	now     time.Duration
	log     []*pb.Entry
	nodes   []*Archiver

	incarnations []uint64
}

func newCluster(t *testing.T) *cluster {
	t.Parallel()
	c := &cluster{t: t, founder: "a:1", store: &objectstore.Memory{}, now: time.Second}
	c.write()
	return c
}

func (c *cluster) add(recipients ...string) *Archiver {
	n := node{c, uint64(len(c.nodes) + 1), vfs.NewMem()}
	dir := must(datadir.Open(n.fs, rand.Uint64, datadir.Options{
		Root:    "/data",
		NodeID:  n.id,
		Cluster: map[uint64]string{1: c.founder},
	}))
	dir.SetParent(c.parent, history.Descent{})
	c.id, c.incarnations = dir.Identity().ClusterID, append(c.incarnations, dir.Identity().Incarnation)
	a := New(Config{
		Mount:      osenv.System.Mount,
		Store:      c.store,
		Recipients: must(archive.ParseRecipients(recipients)),
		NewLine:    true,
		Dir:        dir,
		Group:      n,
		Log:        n,
		State:      n,
		Verify:     func(vfs.FS, string) error { return nil },
		Clock:      func() time.Duration { return c.now },
		Rand:       rand.Uint64,
		Logger:     zap.NewNop(),
	})
	c.nodes = append(c.nodes, a)
	return a
}

func (c *cluster) append(data []byte) {
	c.log = append(c.log, &pb.Entry{Index: new(uint64(len(c.log) + 1)), Term: new(uint64(1)), Data: data})
}

func (c *cluster) write() {
	c.append(binary.AppendUvarint([]byte{1}, uint64(c.TimeOfDay().UnixMilli())))
}

func (c *cluster) step() {
	c.now += StepInterval
	for _, a := range c.nodes {
		for a.Ship(c.t.Context()) {
		}
		a.Base(c.t.Context())
		a.Prune(c.t.Context())
		a.Tick()
	}
}

func (c *cluster) settle() {
	for range 10 * time.Second / StepInterval {
		c.step()
	}
}

func (c *cluster) history() *archive.History {
	return must(must(archive.OpenReader(c.t.Context(), c.store, archive.Identities{})).History(c.t.Context(),
		archive.ClusterID(c.id)))
}

func (c *cluster) TimeOfDay() time.Time                 { return time.Unix(1_800_000_000, 0).Add(c.now) }
func (c *cluster) Timeline() history.Timeline           { return history.Timeline{Durable: c.Durable()} }
func (*cluster) ReportArchive(string, history.Timeline) {}
func (*cluster) Halt() *history.Halt                    { return nil }

func (*cluster) Record(history.Event, time.Duration) error { return nil }

func (c *cluster) Durable() uint64                { return uint64(len(c.log)) }
func (c *cluster) Incarnations() []uint64         { return c.incarnations }
func (*cluster) BytesAfter(uint64) int64          { return 0 }
func (*cluster) Hash(index uint64) (uint64, bool) { return index, index != 0 }

func (c *cluster) Entries(lo, hi, _ uint64) ([]*pb.Entry, error) {
	if lo == 0 {
		return nil, raft.ErrCompacted
	}
	return c.log[lo-1 : hi-1], nil
}

func (c *cluster) Status() raftnode.Status {
	s := raftnode.Status{
		View:       raftnode.View{Leader: 1},
		Commit:     c.Durable(),
		Applied:    c.Durable(),
		FirstIndex: 1,
		LastIndex:  c.Durable(),
	}
	for i := range c.nodes {
		s.Members = append(s.Members, raftnode.Member{ID: uint64(i + 1)})
	}
	return s
}

// node is the Group, the Log and the State of an archiver.
type node struct {
	*cluster
	id uint64
	fs vfs.FS
}

func (n node) Gossip(message []byte) {
	for i, a := range n.nodes {
		if uint64(i+1) != n.id {
			a.Hear(n.id, message)
		}
	}
}

func (n node) Checkpoint(dir string) (raftnode.Position, error) {
	must(0, n.fs.MkdirAll(dir, 0o755))
	return raftnode.Position{
		Index: n.Durable(),
		Term:  1,
	}, atomicfile.WriteIn(n.fs, dir+"/table", []byte("rows"), func() error { return nil })
}

// TestBaseLeavesNoGap: a base never appears before the log that leads to it, even if that log ends with an election.
func TestBaseLeavesNoGap(t *testing.T) {
	c := newCluster(t)
	c.add()
	c.add()
	c.settle()
	c.write()
	c.settle()
	c.append(nil)
	c.now += baseAge
	for range 100 {
		c.step()
		if ranges := c.history().Ranges(); len(ranges) != 1 {
			t.Fatalf("the archive has the ranges %v", ranges)
		}
	}
	if bases := c.history().Bases; len(bases) != 2 {
		t.Errorf("the archive has the bases %v", bases)
	}
}

// TestBothWithdraw: two nodes that write the first base at once may both withdraw it.
func TestBothWithdraw(t *testing.T) {
	c := newCluster(t)
	c.add()
	ctx := t.Context()
	rival := ""
	store := c.store.(*objectstore.Memory)
	store.SetFault(func(op objectstore.Op, name string) error {
		if op == objectstore.OpPut && strings.Contains(name, "/bases/") {
			store.SetFault(nil)
			other := node{c, 2, vfs.NewMem()}
			at := must(other.Checkpoint("/base"))
			w := must(archive.OpenWriter(ctx, c.store, archive.Line{Cluster: archive.ClusterID(c.id)},
				archive.Recipients{}))
			m, _, err := w.WriteBase(ctx, archive.Checkpoint{
				FS:     other.fs,
				Dir:    "/base",
				Index:  at.Index,
				Time:   c.TimeOfDay().Add(time.Second),
				Verify: c.nodes[0].cfg.Verify,
			})
			rival = must(m, err).Name()
		}
		return nil
	})
	for i := 0; i < 100 && rival == ""; i++ {
		c.step()
	}
	must(0, c.store.Delete(ctx, rival))
	c.settle()
	if bases := c.history().Bases; rival == "" || len(bases) != 1 {
		t.Errorf("after the withdrawal of %q, the archive has the bases %v", rival, bases)
	}
}

// TestMissingRecipient: a node without recipients adds nothing to an encrypted line, and does not copy it to a new one.
func TestMissingRecipient(t *testing.T) {
	c := newCluster(t)
	plain := c.add()
	c.settle()
	c.add(must(age.GenerateHybridIdentity()).Recipient().String())
	c.settle()
	c.write()
	c.settle()
	var err error
	for _, err = range c.history().Read(t.Context(), 2, 2) {
	}
	if !errors.Is(err, archive.ErrIdentity) {
		t.Errorf("reading the last write without a key: %v", err)
	}
	child := &cluster{
		t:       t,
		founder: "b:1",
		parent:  datadir.Parent{ClusterID: c.id, Index: 2},
		store:   c.store,
		log:     c.log,
	}
	restored := child.add()
	child.settle()
	for _, a := range []*Archiver{plain, restored} {
		if s := a.Status(); s.State != nodeinfo.ArchiveRefused || !strings.Contains(s.Error, "--archive-recipient") {
			t.Errorf("a node without recipients has the status %+v", s)
		}
	}

	must(0, c.store.Delete(t.Context(), archive.EncryptionMark(archive.ClusterID(c.id))))
	child.write()
	child.step()
	child.now += surveyInterval
	child.settle()
	if s := restored.Status(); s.State != nodeinfo.ArchiveShipping {
		t.Errorf("without the mark, the status is %+v", s)
	}
}

// restart replaces an archiver with a new one on the same data directory.
func (c *cluster) restart(i int, newLine bool) {
	cfg := *c.nodes[i].cfg
	cfg.Store, cfg.NewLine = c.store, newLine
	c.nodes[i] = New(cfg)
}

func TestCommandsAwaitOpening(t *testing.T) {
	c := newCluster(t)
	synctest.Test(t, func(t *testing.T) {
		c.t = t
		a := c.add()
		results := make(chan error, 2)
		go func() {
			_, err := a.MakeBase(t.Context())
			results <- err
		}()
		go func() {
			_, err := a.PruneNow(t.Context(), 0)
			results <- err
		}()
		for len(results) < 2 {
			synctest.Sleep(StepInterval)
			c.step()
		}
		if err := errors.Join(<-results, <-results); err != nil {
			t.Error(err)
		}
	})
}

// TestDirectoryAway: a directory that is moved or unmounted counts as a store that is down, also after a restart.
func TestDirectoryAway(t *testing.T) {
	c := newCluster(t)
	dir, away := filepath.Join(t.TempDir(), "archive"), filepath.Join(t.TempDir(), "away")
	c.store = objectstore.Dir(dir)
	c.add()
	c.add()
	c.settle()
	wantFailing := func(when string) {
		c.write()
		c.settle()
		written, _ := os.ReadDir(dir)
		if s := c.nodes[0].Status(); s.State != nodeinfo.ArchiveFailing || !strings.Contains(s.Error, "not mounted") ||
			len(written) > 0 {
			t.Fatalf("%s, the status is %+v, and the directory has %v", when, s, written)
		}
	}
	wantWhole := func(when string) {
		c.settle()
		c.write()
		c.settle()
		if ranges := c.history().Ranges(); len(ranges) != 1 || ranges[0].To.Index != c.Durable() {
			t.Fatalf("%s, the archive has the ranges %v of %d entries", when, ranges, c.Durable())
		}
	}
	must(0, os.Rename(dir, away))
	wantFailing("without the directory")
	must(0, os.Mkdir(dir, 0o755))
	c.restart(0, false)
	wantFailing("after a restart with an empty mount point")
	must(0, errors.Join(os.Remove(dir), os.Rename(away, dir)))
	wantWhole("after its return")

	must(0, os.RemoveAll(dir))
	wantFailing("after its deletion")
	c.restart(0, true)
	wantWhole("after a new beginning")
}
