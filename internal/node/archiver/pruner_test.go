package archiver

import (
	"context"
	"crypto/rand"
	"errors"
	"flag"
	"fmt"
	"strings"
	"testing"
	"time"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"

	"redoubt/internal/archive"
	"redoubt/internal/archive/objectstore"
	"redoubt/internal/cluster/nodeinfo"
	"redoubt/raftnode"
	"redoubt/test/tier"
)

var span = flag.Duration("span", time.Hour, "the time that TestMerging simulates")

const week = 7 * 24 * time.Hour

// busyCluster is a cluster with five writes a second, whose log is truncated and whose leader changes.
type busyCluster struct {
	*cluster
	memory        *objectstore.Memory
	first, leader uint64
	valueBytes    int
}

// busyNode is the Group and the Log of an archiver in a busyCluster.
type busyNode struct {
	Group
	c *busyCluster
}

func (n busyNode) Status() raftnode.Status {
	s := n.Group.Status()
	s.FirstIndex, s.Leader = n.c.first, n.c.leader
	return s
}

func (n busyNode) Entries(lo, _, _ uint64) ([]*pb.Entry, error) {
	if lo < n.c.first {
		return nil, raft.ErrCompacted
	}
	return n.c.Entries(lo, lo+1, 0)
}

func (n busyNode) BytesAfter(index uint64) int64 {
	return int64(n.c.Durable()-max(index, n.c.first-1)) * int64(n.c.valueBytes)
}

func newBusyCluster(t *testing.T, configure func(*Config)) *busyCluster {
	c := &busyCluster{cluster: newCluster(t), first: 1, leader: 1, valueBytes: 1000}
	c.memory = c.store.(*objectstore.Memory)
	for range 2 {
		cfg := c.add().cfg
		n := busyNode{cfg.Group, c}
		cfg.Group = n
		cfg.Log = n
		cfg.Keep = week
		cfg.LogBytes = 1 << 30
		configure(cfg)
	}
	c.settle()
	return c
}

// load writes for some time, and calls check after each segment.
func (c *busyCluster) load(d time.Duration, check func()) {
	for i := range int(d / segmentInterval) {
		for range 2 + i%2 {
			c.write()
			value := make([]byte, c.valueBytes)
			must(rand.Read(value))
			last := c.log[len(c.log)-1]
			last.Data = append(last.Data, value...)
		}
		c.step()
		c.now += segmentInterval - 2*StepInterval
		c.step()
		if check != nil {
			check()
		}
	}
}

func (c *busyCluster) snapshot() {
	for _, a := range c.nodes {
		after, _ := a.KeepLog()
		c.first = max(c.first, after+1)
	}
	clear(c.log[:c.first-1])
}

// stored returns the size of the bases and the log.
func (c *busyCluster) stored() (size archive.Size) {
	for _, dir := range []string{"/bases/", "/files/", "/log/"} {
		for o := range c.store.List(c.t.Context(), archive.ClusterID(c.id).String()+dir, "") {
			size = size.Plus(archive.Size{Bytes: o.Size, Objects: 1})
		}
	}
	return size
}

// refuse makes the writes fail while full reports true.
func (c *busyCluster) refuse(full func() bool) {
	c.memory.SetFault(func(op objectstore.Op, _ string) error {
		if op == objectstore.OpPut && full() {
			return objectstore.ErrFull
		}
		return nil
	})
}

// wantWhole reads the log from the oldest base to the last write, and returns the number of its hashes.
func (c *busyCluster) wantWhole() (hashes int) {
	c.t.Helper()
	c.settle()
	c.settle()
	h := c.history()
	ranges := h.Ranges()
	if len(ranges) != 1 || ranges[0].To.Index != c.Durable() {
		c.t.Fatalf("the archive has the ranges %v of %d entries: %+v", ranges, c.Durable(), c.nodes[0].Status())
	}
	for chunk, err := range h.Read(c.t.Context(), ranges[0].From.Index+1, c.Durable()) {
		hashes += len(must(chunk, err).Hashes)
	}
	for _, a := range c.nodes {
		s, want := a.Status(), c.stored()
		if s.Objects < want.Objects || s.Objects > want.Objects+3 || s.Bytes < want.Bytes ||
			!s.OldestAt.Equal(ranges[0].From.Time) {
			c.t.Errorf("the status is %+v, but the store has %+v and %v", s, want, ranges)
		}
	}
	return hashes
}

// TestMerging counts the objects of a cluster with snapshots, restarts and changes of the leader.
func TestMerging(t *testing.T) {
	tier.E2E(t)
	c := newBusyCluster(t, func(*Config) {})
	c.valueBytes = 100
	for i := range int(*span / (3 * time.Minute)) {
		c.load(3*time.Minute, nil)
		c.snapshot()
		switch i % 10 {
		case 2, 5:
			c.leader = 3 - c.leader
		case 4:
			c.restart(0, false)
		case 7:
			c.restart(0, false)
			c.restart(1, false)
		}
	}
	busy := c.stored().Objects
	c.now += time.Hour
	hashes := c.wantWhole()
	idle, merged := c.stored().Objects, int64(*span/(4*time.Minute))
	t.Logf("after %v: %d objects, and %d when idle", *span, busy, idle)
	if busy > merged+3*mergeParts || idle > merged+mergeParts || hashes < int(*span/time.Second) {
		t.Errorf("the archive has %d objects, %d when idle, and %d hashes", busy, idle, hashes)
	}
}

// TestPartsOutliveTheMerge: the parts stay for a reader that has listed them, and for good if the merged segment is
// lost.
func TestPartsOutliveTheMerge(t *testing.T) {
	c := newBusyCluster(t, func(cfg *Config) { cfg.MergeParts = 100 })
	c.load(70*time.Second, nil)
	lost := 0
	for o := range c.store.List(t.Context(), "", "") {
		if o.Size > 100_000 {
			must(0, c.store.Delete(t.Context(), o.Name))
			lost++
		}
	}
	c.now += time.Hour
	c.wantWhole()
	if lost != 1 {
		t.Errorf("there were %d merged segments", lost)
	}
}

func TestKeepForeverDeletesNothing(t *testing.T) {
	c := newBusyCluster(t, func(cfg *Config) { cfg.Keep, cfg.MergeParts = 0, 10 })
	c.memory.SetFault(func(op objectstore.Op, name string) error {
		if op == objectstore.OpDelete {
			t.Errorf("%s was deleted", name)
		}
		return nil
	})
	c.load(2*time.Minute, nil)
	c.wantWhole()
	if size := c.stored(); size.Bytes > 700_000 {
		t.Errorf("600 KB of writes take %+v", size)
	}
	if c.nodes[1].tracker.report().Pruning {
		t.Error("both nodes list the line")
	}
}

// TestRefusedDeletesEndMerging: merging would only double the size.
func TestRefusedDeletesEndMerging(t *testing.T) {
	c := newBusyCluster(t, func(cfg *Config) { cfg.MergeParts = 10 })
	c.memory.SetFault(func(op objectstore.Op, _ string) error {
		if op == objectstore.OpDelete {
			return errors.New("denied")
		}
		return nil
	})
	c.load(10*time.Minute, nil)
	if s := c.nodes[0].Status(); c.stored().Bytes > 4_000_000 || s.State != nodeinfo.ArchiveShipping ||
		!strings.Contains(s.Error, "denied") {
		t.Errorf("3 MB of writes take %+v, and the status is %+v", c.stored(), s)
	}
}

// TestLimits: the archive stays within each kind of room, uses most of it, and never stops.
func TestLimits(t *testing.T) {
	reserve := archive.Size{Bytes: 1 << 20, Objects: 100}
	for name, limit := range map[string]archive.Size{
		"flag":   {Bytes: 300_000, Objects: 1e6},
		"bytes":  {Bytes: 300_000, Objects: 1e6},
		"inodes": {Bytes: 1e9, Objects: 100},
	} {
		t.Run(name, func(t *testing.T) {
			c := newBusyCluster(t, func(*Config) {})
			for _, a := range c.nodes {
				if name == "flag" {
					a.cfg.MaxBytes = limit.Bytes
					continue
				}
				a.cfg.Disk = func(context.Context) (Disk, error) {
					return Disk{limit.Plus(reserve).Plus(reserve.Over(logMargin)).Minus(c.stored()), reserve}, nil
				}
			}
			c.load(4*time.Minute, func() {
				if s := c.nodes[0].Status(); c.stored().Exceeds(limit) || s.Error != "" {
					t.Fatalf("the archive has %+v, and the status is %+v", c.stored(), s)
				}
			})
			c.wantWhole()
			if s := c.nodes[1].Status(); !c.stored().Exceeds(limit.Over(2)) || !s.Shortened {
				t.Errorf("the archive has %+v, and the status is %+v", c.stored(), s)
			}
		})
	}
}

// TestBurstFillsTheLimit: a line whose only base is followed by a log of the whole limit still shrinks.
func TestBurstFillsTheLimit(t *testing.T) {
	c := newBusyCluster(t, func(cfg *Config) { cfg.MaxBytes = 300_000 })
	c.valueBytes = 100_000
	c.load(2*time.Second, nil)
	c.settle()
	c.wantWhole()
	if s := c.nodes[0].Status(); s.Bytes > s.MaxBytes || s.State != nodeinfo.ArchiveShipping {
		t.Errorf("the status is %+v", s)
	}
}

// TestFullStore: a store that stays full does not cost the whole history, also if no node can open the archive.
func TestFullStore(t *testing.T) {
	c := newBusyCluster(t, func(cfg *Config) { cfg.ReplayBytes, cfg.BaseInterval = 1, 10*time.Second })
	c.load(4*time.Minute, nil)
	before := c.stored().Bytes
	c.refuse(func() bool { return true })
	c.restart(0, false)
	c.restart(1, false)
	for range 10 {
		c.load(10*time.Second, nil)
		c.now += time.Hour
	}
	if after := c.stored().Bytes; after > before/shares || after < before/shares/2 {
		t.Fatalf("the archive has gone from %d to %d bytes", before, after)
	}
	c.now += week
	c.settle()
	if h := c.history(); len(h.Bases) != 1 || len(h.Ranges()) != 1 {
		t.Fatalf("after the retention, the archive has %v and %v", h.Bases, h.Ranges())
	}
	for _, a := range c.nodes {
		a.cfg.ReplayBytes = 0
	}
	c.refuse(func() bool { return c.stored().Bytes > before })
	c.load(10*time.Minute, nil)
	c.wantWhole()
}

// TestLastWholeBaseStays: neither age nor a limit takes a base whose successor is damaged.
func TestLastWholeBaseStays(t *testing.T) {
	c := newBusyCluster(t, func(*Config) {})
	c.load(10*time.Second, nil)
	c.nodes[0].RequestBase()
	c.settle()
	h := c.history()
	name := must(h.Manifest(t.Context(), h.Bases[1])).Name()
	must(0, c.store.Put(t.Context(), name, strings.NewReader("{"), 1))
	c.refuse(func() bool { return true })
	for _, a := range c.nodes {
		a.cfg.MaxBytes, a.cfg.Keep = 1000, time.Second
	}
	c.load(2*time.Minute, nil)
	if now := c.history(); len(now.Bases) != 2 || len(now.Segments) != len(h.Segments) {
		t.Errorf("the archive has the bases %v and %d of %d segments", now.Bases, len(now.Segments), len(h.Segments))
	}
}

// TestUnexplainedRefusal: moments expire in a store that does not say that it is full, as SeaweedFS does not.
func TestUnexplainedRefusal(t *testing.T) {
	c := newBusyCluster(t, func(cfg *Config) { cfg.ReplayBytes, cfg.BaseInterval = 1, 10*time.Second })
	c.load(time.Minute, nil)
	limit := c.stored().Bytes
	c.memory.SetFault(func(op objectstore.Op, _ string) error {
		if op == objectstore.OpPut && c.stored().Bytes >= limit {
			return errors.New("access denied")
		}
		return nil
	})
	c.restart(0, false)
	c.load(20*time.Second, nil)
	if _, err := c.nodes[0].PruneNow(t.Context(), 0); err != nil || c.stored().Bytes != limit {
		t.Fatalf("within the retention, a prune leaves %+v of %d bytes: %v", c.stored(), limit, err)
	}
	c.now += week
	c.wantWhole()
}

// leaveOrphan stores a file as a base that fails now would.
func (c *busyCluster) leaveOrphan(bytes int) {
	name := fmt.Sprintf("%s/files/sum-plain-%d", archive.ClusterID(c.id), c.Durable())
	must(0, c.store.Put(c.t.Context(), name, strings.NewReader(strings.Repeat("x", bytes)), int64(bytes)))
}

// TestOrphansGoBeforeMoments: the files of a failed base cost no history, but stay while a node may be writing a base.
func TestOrphansGoBeforeMoments(t *testing.T) {
	c := newBusyCluster(t, func(*Config) {})
	c.leaveOrphan(1 << 20)
	c.load(5*time.Second, nil)
	c.nodes[0].RequestBase()
	c.settle()
	c.nodes[0].tracker.peers[2].WritingBase = true
	must(0, c.nodes[0].pruner.pruneOrphans(t.Context(), Unlimited))
	if c.stored().Bytes < 1<<20 {
		t.Fatal("a file was deleted during a base")
	}
	c.settle()
	c.nodes[0].cfg.MaxBytes = 1 << 20
	c.wantWhole()
	if bases := c.history().Bases; len(bases) != 2 || c.stored().Bytes > 1<<20 {
		t.Errorf("the archive has %+v, and the bases %v", c.stored(), bases)
	}
}

func TestOrphansFillTheStore(t *testing.T) {
	c := newBusyCluster(t, func(*Config) {})
	c.load(5*time.Second, nil)
	c.leaveOrphan(1 << 20)
	c.refuse(func() bool { return c.stored().Bytes > 1<<20 })
	c.load(90*time.Second, nil)
	c.wantWhole()
}

// TestNewLimitKeepsShipping: the log does not wait until a large line was cut to its limit.
func TestNewLimitKeepsShipping(t *testing.T) {
	c := newBusyCluster(t, func(cfg *Config) { cfg.ReplayBytes, cfg.BaseInterval = 1, 10*time.Second })
	c.load(time.Minute, nil)
	c.nodes[0].cfg.MaxBytes = 150_000
	c.restart(0, false)
	a, refusal := c.nodes[0], errors.New("no segment was deleted")
	c.memory.SetFault(func(op objectstore.Op, name string) error {
		if op == objectstore.OpDelete && archive.IsSegment(name) {
			refusal = meteredStore{cfg: a.cfg, tracker: a.tracker}.admit(t.Context(), name, archive.Size{})
		}
		return nil
	})
	c.step()
	if refusal != nil || a.tracker.report().Usage.CatchingUp {
		t.Errorf("the usage is %+v: %v", a.tracker.report().Usage, refusal)
	}
}
