package archive

import (
	"context"
	"fmt"

	"redoubt/internal/archive/objectstore"
)

// AuditBase checks that the newest base snapshot is no older than known, and that all of its files exist. It reads only
// listings and the manifest. Use IsLoss to distinguish a broken snapshot from an object store failure.
func (w *Writer) AuditBase(ctx context.Context, known Base) error {
	m, err := w.NewestBase(ctx)
	if err != nil {
		return err
	}
	if m.compare(known) < 0 {
		return missingObject(known.name(w.line))
	}
	return checkFiles(ctx, w.store, m, func(name string) error {
		return fmt.Errorf("%s: %w", name, objectstore.ErrCold)
	})
}

// checkFiles checks that a listing shows all files of a base snapshot with their sizes. It calls checkCold for those in
// cold storage.
func checkFiles(ctx context.Context, store objectstore.Store, m Manifest, checkCold func(name string) error) error {
	files, err := listFiles(ctx, store, m.Cluster)
	if err != nil {
		return err
	}
	stored := map[string]storedFile{}
	for _, f := range files {
		stored[f.object] = f
	}
	for _, f := range m.Files {
		name := filesDir(m.Cluster) + f.Object
		switch s, found := stored[f.Object]; {
		case !found:
			return missingObject(name)
		case s.bytes != f.ObjectBytes:
			return fmt.Errorf("%s is %w: it has %d bytes instead of %d", name, ErrDamaged, s.bytes, f.ObjectBytes)
		case s.cold:
			if err := checkCold(name); err != nil {
				return err
			}
		}
	}
	return nil
}

// LogAudit describes the defects that a listing reveals in part of the log. The zero value means none.
type LogAudit struct {
	// FirstMissing and LastMissing bound the entries that are in no segment.
	FirstMissing, LastMissing uint64
	// LastUnreadable is the last entry of the segments that are empty or in cold storage.
	LastUnreadable uint64
}

// AuditLog checks the segments that a replay from index base up to last would read. The entry last must be in a segment
// even if the base snapshot covers it, because readers distrust a timeline without a log.
func (w *Writer) AuditLog(ctx context.Context, base, last uint64) (a LogAudit, _ error) {
	first := min(base+1, last)
	sought := last // the highest entry that is not accounted for
	noteMissing := func(from uint64) {
		if from <= sought {
			a.FirstMissing = from
			a.LastMissing = max(a.LastMissing, sought)
		}
	}
	for s, err := range w.Segments(ctx) {
		if err != nil {
			return LogAudit{}, err
		}
		if s.Last < first {
			break
		}
		if (s.cold || s.Bytes == 0) && s.Last > base {
			a.LastUnreadable = max(a.LastUnreadable, s.Last)
		}
		noteMissing(s.Last + 1)
		sought = min(sought, s.First-1)
	}
	noteMissing(first)
	return a, nil
}
