package store

import (
	"strconv"
	"testing"

	"redoubt/fsm/internal/changeset"
)

// isWritten reports whether the store has written a buffer by itself.
func (f *fixture) isWritten() bool {
	f.must(f.s.awaitFull())
	return f.s.Writes() > 0
}

func TestOnlyColdRowsFillABufferEarly(t *testing.T) {
	const batch = 1000
	for _, hot := range []bool{false, true} {
		f := newFixture(t, Options{CacheBytes: 1 << 30, BufferBytes: 1 << 30})
		for first := 0; first < coldRowsMax; first += batch {
			var pairs []string
			for i := range batch {
				pairs = append(pairs, strconv.Itoa(first+i), "v")
			}
			f.write(pairs...)
			if hot {
				f.write(pairs[:len(pairs)/4]...)
			}
		}
		if f.isWritten() == hot {
			t.Errorf("hot rows: %v, buffer written: %v", hot, hot)
		}
	}
}

func TestRangeDeletionsFillABuffer(t *testing.T) {
	f := newFixture(t, Options{CacheBytes: 1 << 20, BufferBytes: 1 << 30})
	f.s.LockWriter()
	defer f.s.UnlockWriter()
	changes, next := changeset.New(), *f.s.State()
	next.Applied.Index++
	for collection := range uint64(rangeDeletionsMax) {
		changes.DropPages(0, collection+1)
	}
	f.must(f.s.Publish(changes, &next, func() {}))
	if !f.isWritten() {
		t.Error("the buffer was not written")
	}
}
