package archive

import (
	"context"
	"errors"
	"testing"

	"filippo.io/age"
	"github.com/cockroachdb/pebble/v2/vfs"

	"redoubt/internal/archive/objectstore"
)

func (f *fixture) readWith(h *History, first, last uint64) (entries int, _ error) {
	for chunk, err := range h.Read(f.Context(), first, last) {
		if err != nil {
			return entries, err
		}
		entries += len(chunk.Entries)
	}
	return entries, nil
}

func TestSegmentVanishesAfterListing(t *testing.T) {
	f := newFixture(t)
	f.base(1, "a")
	f.log(1, 3)
	part := f.log(4, 6)
	f.log(7, 9)
	h := f.history()
	must(0, f.store.Delete(t.Context(), part))
	if n, err := f.readWith(h, 2, 9); n != 2 || !IsLoss(err) {
		t.Errorf("after a loss: %d entries, %v", n, err)
	}
	f.log(1, 12)
	if n, err := f.readWith(h, 2, 9); n != 8 || err != nil {
		t.Errorf("after a merge: %d entries, %v", n, err)
	}
}

func TestCancelledReadSkipsNothing(t *testing.T) {
	const last = 20
	f := newFixture(t)
	for index := range uint64(last) {
		f.log(index+1, index+1)
	}
	h := f.history()
	for range 100 {
		ctx, cancel := context.WithCancel(t.Context())
		next := uint64(1)
		for chunk := range h.Read(ctx, 1, last) {
			cancel()
			for _, e := range chunk.Entries {
				if e.GetIndex() != next {
					t.Fatalf("got entry %d, want %d", e.GetIndex(), next)
				}
				next++
			}
		}
		cancel()
	}
}

func TestGapIsListedAgain(t *testing.T) {
	f := newFixture(t)
	f.base(1, "a")
	f.wantError(f.history().CheckLog(), "log/ is missing", "--before 2")
	f.log(7, 9)
	listings := 0
	f.store.SetFault(func(op objectstore.Op, name string) error {
		if op == objectstore.OpList && name == logDir(testLine) {
			listings++
			if listings == 2 {
				f.log(1, 9)
			}
		}
		return nil
	})
	if r := f.history().Ranges(); r[0].To.Index != 9 {
		t.Errorf("the ranges are %v", r)
	}
}

func TestPrunedIsNotDamaged(t *testing.T) {
	f := newFixture(t)
	f.fill()
	h := f.history()
	m := must(h.Manifest(t.Context(), h.Bases[0]))
	for _, name := range []string{m.Name(), filesDir(testLine) + m.Files[0].Object, h.Segments[0].name(testLine)} {
		must(0, f.store.Delete(t.Context(), name))
	}
	_, manifestErr := h.Manifest(t.Context(), h.Bases[0])
	_, logErr := f.readWith(h, 11, 40)
	for _, err := range []error{
		manifestErr, logErr, h.Download(t.Context(), m, vfs.NewMem(), "/state", func(int64) {}),
	} {
		if !errors.Is(err, ErrExpired) || IsLoss(err) {
			t.Errorf("got %v", err)
		}
	}
}

func TestHistoryStopsAtBase(t *testing.T) {
	f := newFixture(t)
	f.fill()
	must(0, f.store.Delete(t.Context(), rootName))
	r := must(OpenReader(t.Context(), f.store, f.ids))
	for index, first := range map[uint64]uint64{Newest: 26, 29: 16, 5: 11} {
		h := must(r.HistoryFor(t.Context(), testLine, index))
		if h.Segments[0].First != first || len(h.Ranges()) != 1 || h.End() != 40 {
			t.Errorf("for index %d: %v and %v", index, h.Bases, h.Segments)
		}
	}
}

func TestSample(t *testing.T) {
	f := newFixture(t)
	old, next := must(age.GenerateHybridIdentity()), must(age.GenerateHybridIdentity())
	f.encryptTo(old.Recipient().String())
	f.base(1, "a")
	f.log(1, 2)
	f.encryptTo(next.Recipient().String())
	f.base(2, "a", "table")
	f.log(3, 4)
	f.ids = must(ParseIdentities([]string{next.String()}))
	for index, want := range map[uint64]error{1: ErrIdentity, 2: nil, 4: nil} {
		if _, err := f.history().Sample(t.Context(), index); !errors.Is(err, want) {
			t.Errorf("index %d: %v", index, err)
		}
	}
	f.store.Freeze(filesDir(testLine) + must(f.w.NewestBase(t.Context())).Files[1].Object)
	must(0, f.store.Delete(t.Context(), f.history().Bases[0].name(testLine)))
	_, err := f.history().Sample(t.Context(), 4)
	f.wantError(err, "cold storage")
}
