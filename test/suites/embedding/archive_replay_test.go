package embedding_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"redoubt"
	"redoubt/internal/archive"
	"redoubt/internal/archive/objectstore"
	"redoubt/test/tier"
)

// storedLine is a copy of an archive with two bases, each of which is followed by at least two segments.
type storedLine struct {
	*testing.T
	dir string
}

func (l storedLine) check(err error) {
	l.Helper()
	if err != nil {
		l.Fatal(err)
	}
}

func (l storedLine) objects(pattern string) []string {
	names, _ := filepath.Glob(filepath.Join(l.dir, "*", pattern))
	return names
}

func (l storedLine) open(progress func(done, total int64)) *redoubt.Archive {
	a, err := redoubt.OpenArchive(background, redoubt.ArchiveSource{Location: l.dir, Progress: progress})
	l.check(err)
	return a
}

func (l storedLine) history() *archive.History {
	r, err := archive.OpenReader(background, objectstore.Dir(l.dir), archive.Identities{})
	l.check(err)
	h, err := r.History(background, 0)
	l.check(err)
	return h
}

func (l storedLine) fill() {
	cfg := configure(l.T, 1)[0]
	cfg.Archive, cfg.ArchiveKeep = l.dir, -1
	l.addBase(cfg)
	// The node makes another base while the first is hidden. The first stays hidden until the node has stopped, because
	// a node withdraws its new base if it finds an unexpected one.
	first := l.objects("bases/*.json")[0]
	l.check(os.Rename(first, first+".hidden"))
	cfg.Cluster, cfg.RaftListener = nil, configure(l.T, 1)[0].RaftListener
	l.addBase(cfg)
	l.check(os.Rename(first+".hidden", first))
}

// addBase runs a node until an archive without a base has one, and two segments after it.
func (l storedLine) addBase(cfg redoubt.Config) {
	n := open(l.T, cfg)
	eventually(l.T, "the archive has a base", func() bool { return len(l.objects("bases/*.json")) == 1 })
	for range 2 {
		end := l.history().End()
		text(n, "INCR", "n")
		eventually(l.T, "the write is archived", func() bool { return l.history().End() > end })
	}
	l.check(n.Close())
}

// spoilHash gives a segment, counted from the end, a wrong hash.
func (l storedLine) spoilHash(back int) {
	h := l.history()
	w, err := archive.OpenWriter(background, objectstore.Dir(l.dir), h.Line, archive.Recipients{})
	l.check(err)
	s := h.Segments[len(h.Segments)-back]
	for chunk, err := range h.Read(background, s.First, s.Last) {
		l.check(err)
		_, err = w.Append(background, chunk.Entries, []archive.Hash{{Index: s.Last, Sum: 1}})
		l.check(err)
	}
}

// pruneFirst removes the first base and its log. It has the type of a progress function.
func (l storedLine) pruneFirst(_, _ int64) {
	h := l.history()
	if len(h.Bases) < 2 {
		return
	}
	l.check(os.Remove(l.objects("bases/*.json")[0]))
	for _, s := range h.Segments {
		if s.Last < h.Bases[1].Index {
			l.check(os.Remove(l.objects(fmt.Sprintf("log/*/*_%d-%d_*", s.First, s.Last))[0]))
		}
	}
}

func (l storedLine) restore(a *redoubt.Archive, before uint64) (redoubt.Restored, error) {
	return a.Restore(background, redoubt.Config{DataDir: l.TempDir()}, redoubt.RestoreTarget{Before: before})
}

func (l storedLine) wantFault(part string) {
	_, restoreErr := l.restore(l.open(nil), 0)
	_, verifyErr := l.open(nil).Verify(background, redoubt.Config{}, 0)
	if !strings.Contains(fmt.Sprint(restoreErr), part) || !strings.Contains(fmt.Sprint(verifyErr), part) {
		l.Errorf("restore: %v; verify: %v", restoreErr, verifyErr)
	}
}

func TestArchiveReplay(t *testing.T) {
	tier.E2E(t)
	t.Parallel()
	original := storedLine{t, t.TempDir()}
	original.fill()
	run := func(name string, test func(l storedLine)) {
		t.Run(name, func(t *testing.T) {
			l := storedLine{t, t.TempDir()}
			l.check(os.CopyFS(l.dir, os.DirFS(original.dir)))
			test(l)
		})
	}
	run("a later hash overrules a wrong one", func(l storedLine) {
		l.spoilHash(2)
		restored, restoreErr := l.restore(l.open(nil), 0)
		intact, verifyErr := l.open(nil).Verify(background, redoubt.Config{}, 0)
		l.check(errors.Join(restoreErr, verifyErr))
		if restored.Overruled != 1 || intact[0].Overruled != 1 {
			l.Errorf("restored %+v, verified %+v", restored, intact)
		}
	})
	run("the last hash is wrong", func(l storedLine) {
		l.spoilHash(1)
		l.wantFault("does not lead to the state")
	})
	run("the log is not listed", func(l storedLine) {
		l.check(os.RemoveAll(l.objects("log")[0]))
		l.wantFault("log/ is missing")
	})
	run("pruning overtakes verify", func(l storedLine) {
		intact, err := l.open(l.pruneFirst).Verify(background, redoubt.Config{}, 0)
		if err != nil || len(intact) != 2 || intact[1].To.Index != l.history().End() {
			l.Errorf("verified %+v, %v", intact, err)
		}
	})
	run("pruning overtakes restore", func(l storedLine) {
		if _, err := l.restore(l.open(l.pruneFirst), l.history().Bases[1].Index); !errors.Is(err, archive.ErrExpired) {
			l.Errorf("got %v", err)
		}
	})
}
