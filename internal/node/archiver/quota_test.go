package archiver

import (
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"redoubt/internal/archive/objectstore"
	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/storage/atomicfile"
	"redoubt/raftnode"
)

const stateBytes, quotaBytes = 100_000, 500_000

// rewrittenState is a state whose bases share no table.
type rewrittenState struct {
	State
	fs vfs.FS
}

func (s rewrittenState) Checkpoint(dir string) (raftnode.Position, error) {
	at := must(s.State.Checkpoint(dir))
	rows := make([]byte, stateBytes)
	must(rand.Read(rows))
	return at, atomicfile.WriteIn(s.fs, dir+"/table", rows, func() error { return nil })
}

func newRewrittenCluster(t *testing.T, maxBytes int64) *busyCluster {
	return newBusyCluster(t, func(cfg *Config) {
		cfg.State = rewrittenState{cfg.State, cfg.Dir.FS()}
		cfg.MaxBytes = maxBytes
	})
}

func (c *busyCluster) exceedsQuota() bool { return c.stored().Bytes > quotaBytes }

// TestOneBaseFillsTheQuota: the newest archived moment is not given up for a base that may never be written.
func TestOneBaseFillsTheQuota(t *testing.T) {
	c := newRewrittenCluster(t, 0)
	c.refuse(c.exceedsQuota)
	c.load(2*time.Minute, nil)
	before := c.history()
	c.now += week
	c.load(2*time.Minute, nil)
	if h := c.history(); len(h.Bases) != 1 || !slices.Equal(h.Segments, before.Segments) {
		t.Fatalf("the ranges %v have become %v", before.Ranges(), h.Ranges())
	}
	if s := c.nodes[0].Status(); s.State != nodeinfo.ArchiveFailing {
		t.Errorf("the status is %+v", s)
	}
	c.memory.SetFault(nil)
	c.load(2*time.Minute, nil)
	c.wantWhole()
}

// TestLimitBelowTheQuota: a limit keeps the room for a base, even from a backlog that is larger than the quota.
func TestLimitBelowTheQuota(t *testing.T) {
	c := newRewrittenCluster(t, quotaBytes-stateBytes-quotaBytes/shares)
	c.memory.SetFault(func(objectstore.Op, string) error { return errors.New("down") })
	c.load(3*time.Minute, nil)
	c.refuse(c.exceedsQuota)
	c.load(5*time.Minute, nil)
	c.wantWhole()
}

// newLongHistory returns a cluster with many bases, which makes further ones only for lack of room.
func newLongHistory(t *testing.T) *busyCluster {
	c := newBusyCluster(t, func(cfg *Config) { cfg.ReplayBytes, cfg.BaseInterval = 1, 5*time.Second })
	c.load(2*time.Minute, nil)
	for _, a := range c.nodes {
		a.cfg.ReplayBytes = 0
	}
	c.valueBytes = 1
	return c
}

// TestQuotaBelowTheSize: the archive shrinks to a quota that it has long passed, and not much further.
func TestQuotaBelowTheSize(t *testing.T) {
	for percent, pauses := range map[int64]int{95: 0, 60: 0, 30: 3} {
		t.Run(fmt.Sprint(percent), func(t *testing.T) {
			c := newLongHistory(t)
			quota := c.stored().Bytes * percent / 100
			c.refuse(func() bool { return c.stored().Bytes > quota })
			c.load(40*time.Second, nil)
			for range pauses {
				c.now += quotaLife
				c.load(10*time.Second, nil)
			}
			c.wantWhole()
			if size := c.stored().Bytes; size < quota*2/3 {
				t.Errorf("a quota of %d bytes has left %d", quota, size)
			}
		})
	}
}

// TestDeletionsNoticedLate: a store that counts its bytes after minutes keeps half of the history. The log of those
// minutes comes in segments that fit.
func TestDeletionsNoticedLate(t *testing.T) {
	c := newLongHistory(t)
	before := c.stored().Bytes
	c.refuse(func() bool { return true })
	c.valueBytes = 100
	c.load(quotaLife/2, nil)
	if size := c.stored().Bytes; size < before*45/100 {
		t.Errorf("the archive has gone from %d to %d bytes", before, size)
	}
	c.memory.SetFault(nil)
	c.wantWhole()
	for o := range c.store.List(t.Context(), "", "") {
		if o.Size > before/shares {
			t.Errorf("%s has %d bytes under a quota of %d", o.Name, o.Size, before)
		}
	}
}
