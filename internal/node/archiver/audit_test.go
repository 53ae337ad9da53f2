package archiver

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"filippo.io/age"
	"github.com/cockroachdb/pebble/v2/vfs"

	"redoubt/internal/archive"
	"redoubt/internal/archive/objectstore"
	"redoubt/internal/cluster/nodeinfo"
	"redoubt/raftnode"
)

// start adds three nodes, and lets them archive a base and three more segments. It returns their key.
func (c *cluster) start() *age.HybridIdentity {
	key := must(age.GenerateHybridIdentity())
	for range 3 {
		c.add(key.Recipient().String()).cfg.Installation = "test" // which needs a roster
	}
	c.settle()
	for range 3 {
		c.write()
		c.settle()
	}
	return key
}

func (c *cluster) namesWith(part string) (names []string) {
	for o, err := range c.store.List(c.t.Context(), "", "") {
		if strings.Contains(must(o, err).Name, part) {
			names = append(names, o.Name)
		}
	}
	return names
}

// restore reads the newest base and the log up to the last entry, and returns the hashes in that log.
func (c *cluster) restore(key *age.HybridIdentity) (hashes []archive.Hash, _ error) {
	ctx := c.t.Context()
	h := must(must(archive.OpenReader(ctx, c.store, must(archive.ParseIdentities([]string{key.String()})))).History(ctx,
		0))
	bases, err := h.BasesFor(c.Durable())
	if err != nil {
		return nil, err
	}
	m, err := h.Manifest(ctx, bases[0])
	if err != nil {
		return nil, err
	}
	for chunk, err := range h.Read(ctx, m.Index+1, c.Durable()) {
		if err != nil {
			return nil, err
		}
		hashes = append(hashes, chunk.Hashes...)
	}
	return hashes, errors.Join(h.Fault, h.CheckLog(), h.Download(ctx, m, vfs.NewMem(), "/state", func(int64) {}))
}

// wantRepair checks that the archive becomes restorable, and that the leader does not show "shipping" before.
func (c *cluster) wantRepair(key *age.HybridIdentity) {
	c.t.Helper()
	for range 100 {
		c.step()
		if c.nodes[0].Status().State != nodeinfo.ArchiveShipping {
			continue
		}
		if _, err := c.restore(key); err != nil {
			c.t.Fatalf("the state is shipping, but a restore fails: %v", err)
		}
		return
	}
	c.t.Fatalf("the status stays %+v", c.nodes[0].Status())
}

// skip lets time pass without a step, after which the reports are fresh.
func (c *cluster) skip(d time.Duration) {
	c.now += d
	for _, a := range c.nodes {
		a.Tick()
	}
}

func TestLostObjectsAreReplaced(t *testing.T) {
	harms := map[string]func(c *cluster, name string){
		"deleted": func(c *cluster, name string) { must(0, c.store.Delete(c.t.Context(), name)) },
		"emptied": func(c *cluster, name string) {
			must(0, c.store.Put(c.t.Context(), name, strings.NewReader(""), 0))
		},
		"cold": func(c *cluster, name string) { c.store.(*objectstore.Memory).Freeze(name) },
	}
	for _, part := range []string{
		"redoubt-archive.json", "lines/", "/line.json", ".encrypted", "/members/", "/writers/", "/bases/", "/files/",
		"/log/", "_3-3_", "_4-4_",
	} {
		for how, harm := range harms {
			t.Run(part+" "+how, func(t *testing.T) {
				c := newCluster(t)
				key := c.start()
				created, names := c.history().Line.Created, c.namesWith(part)
				for _, name := range names {
					harm(c, name)
				}
				c.skip(idleSurveyInterval)
				c.wantRepair(key)
				c.settle()
				if now := c.namesWith(part); len(names) == 0 || len(now) == 0 ||
					!c.history().Line.Created.Equal(created) {
					t.Errorf("in the place of %v, the line %+v has %v", names, c.history().Line, now)
				}
			})
		}
	}
}

func TestDirectoryLosesItsManifest(t *testing.T) {
	c := newCluster(t)
	c.store = objectstore.Dir(t.TempDir())
	key := c.start()
	must(0, c.store.Delete(t.Context(), "redoubt-archive.json"))
	c.write()
	c.skip(surveyInterval)
	c.settle()
	c.wantRepair(key)
	must(objectstore.ReadAll(t.Context(), c.store, "redoubt-archive.json"))
}

// TestStoreSpoilsEveryBase: the bases become rare, and the state tells why.
func TestStoreSpoilsEveryBase(t *testing.T) {
	c := newCluster(t)
	c.start()
	c.skip(idleSurveyInterval)
	for range 2000 {
		for _, name := range c.namesWith("/files/") {
			c.store.(*objectstore.Memory).Freeze(name)
		}
		c.step()
	}
	s := c.nodes[0].Status()
	if n := len(c.history().Bases); n > 10 || s.State != nodeinfo.ArchiveIncomplete ||
		!strings.Contains(s.Error, "cold storage") {
		t.Errorf("after %d bases, the status is %+v", n, s)
	}
}

// TestNewKey: the leader ships with the old key until it restarts last, even after a base with the new key.
func TestNewKey(t *testing.T) {
	for _, early := range []bool{false, true} {
		t.Run(fmt.Sprint("early base ", early), func(t *testing.T) {
			c := newCluster(t)
			c.start()
			key := must(age.GenerateHybridIdentity())
			for i := 2; i >= 0; i-- {
				if early && i == 0 {
					c.nodes[0].RequestBase()
					c.settle()
				}
				c.write()
				c.settle()
				c.nodes[i].cfg.Recipients = must(archive.ParseRecipients([]string{key.Recipient().String()}))
				c.restart(i, false)
			}
			before := len(c.history().Bases)
			c.step() // for the reports
			c.wantRepair(key)
			c.settle()
			if n := len(c.history().Bases); before > 2 || n != before+1 {
				t.Errorf("there were %d bases during the change, and are %d now", before, n)
			}
		})
	}
}

func TestBaseOnRequest(t *testing.T) {
	c := newCluster(t)
	c.start()
	for i, a := range c.nodes {
		done := a.RequestBase()
		early := done()
		c.settle()
		if n := len(c.history().Bases); early || !done() || n != i+2 {
			t.Fatalf("request %d: done at once %v, later %v, with %d bases", i+1, early, done(), n)
		}
	}
}

// TestStoreRefusesOverwrites: the store also loses the reply to each first write.
func TestStoreRefusesOverwrites(t *testing.T) {
	c := newCluster(t)
	down := false
	c.store.(*objectstore.Memory).SetFault(func(op objectstore.Op, name string) error {
		switch {
		case down, op == objectstore.OpDelete, op == objectstore.OpPut && len(c.namesWith(name)) > 0:
			return errors.New("denied")
		case op == objectstore.OpPut:
			return objectstore.ErrReplyLost
		}
		return nil
	})
	key := c.start()
	c.restart(0, false)
	c.settle()
	c.write()
	for _, down = range []bool{true, false} {
		c.settle()
	}
	c.wantRepair(key)
	for _, a := range c.nodes {
		if s := a.Status(); s.State == nodeinfo.ArchiveFailing {
			t.Errorf("a node has the status %+v", s)
		}
	}
}

// deviant is a node whose state is wrong from an entry on.
type deviant struct {
	node
	from    uint64
	verdict string
}

func (d *deviant) Hash(index uint64) (uint64, bool) {
	if index >= d.from {
		return ^index, true
	}
	return d.node.Hash(index)
}

func (d *deviant) Status() raftnode.Status {
	s := d.node.Status()
	s.Corrupt = d.verdict
	return s
}

func (c *cluster) deviate(i int) *deviant {
	cfg := c.nodes[i].cfg
	d := &deviant{node: cfg.State.(node), from: c.Durable() + 1}
	cfg.State, cfg.Group = d, d
	c.restart(i, false)
	c.settle()
	c.write()
	c.settle()
	return d
}

func TestWrongHashIsNotShipped(t *testing.T) {
	c := newCluster(t)
	key := c.start()
	d := c.deviate(0)
	hashes := must(c.restore(key))
	if len(hashes) != 3 || slices.ContainsFunc(hashes, func(h archive.Hash) bool { return h.Sum != h.Index }) {
		t.Errorf("the log has the hashes %v", hashes)
	}
	d.verdict = "outvoted"
	c.settle()
	if bases := c.history().Bases; len(bases) != 2 {
		t.Errorf("after the verdict, the bases are %v", bases)
	}
}

func TestWrongStateMakesNoBase(t *testing.T) {
	c := newCluster(t)
	c.start()
	d := c.deviate(1)
	c.nodes[0].RequestBase()
	c.settle()
	c.settle()
	d.verdict = "outvoted"
	c.settle()
	h := c.history()
	if len(h.Bases) != 2 || must(h.Manifest(t.Context(), h.Bases[1])).Node != 3 {
		t.Errorf("the bases are %v, and the second is not that of node 3", h.Bases)
	}
}
