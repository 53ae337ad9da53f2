package archive

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"slices"
	"time"

	"redoubt/internal/archive/objectstore"
)

// Expired returns the number of base snapshots that are not needed to restore the given time or any later one.
func (v *Inventory) Expired(from time.Time) (n int) {
	// If clocks were set back, an old time may follow a recent one. The first recent time ends the search.
	for n+1 < len(v.bases) && !v.bases[n].Time.After(from) && !v.bases[n+1].Time.After(from) {
		n++
	}
	return n
}

// DropBases deletes the manifests of the n oldest base snapshots, and reports whether it did. It deletes nothing unless
// the next snapshot is complete, so the newest complete snapshot always survives.
func (v *Inventory) DropBases(ctx context.Context, n int) (bool, error) {
	if n >= len(v.bases) {
		return false, nil
	}
	whole, err := v.isWhole(ctx, v.bases[n])
	if err != nil || !whole {
		return false, err
	}
	for _, b := range v.bases[:n] {
		if err := v.remove(ctx, b.name(v.line), v.manifests.Bytes/v.manifests.Objects); err != nil {
			return false, err
		}
		delete(v.read, b)
		v.bases = v.bases[1:]
	}
	return true, v.ListBases(ctx) // see base_write.go for why they are listed again
}

// isWhole reports whether a base snapshot's manifest and files all exist. Only the newest must be out of cold storage,
// or an age-based lifecycle rule would stop all pruning.
func (v *Inventory) isWhole(ctx context.Context, b Base) (bool, error) {
	m, err := getBase(ctx, v.store, v.line, b)
	if isUnreadable(err) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	isNewest := b == v.bases[len(v.bases)-1]
	stored := map[string]storedFile{}
	for _, f := range v.files {
		stored[f.object] = f
	}
	return !slices.ContainsFunc(m.Files, func(f File) bool {
		s, found := stored[f.Object]
		return !found || s.cold && isNewest || s.bytes != f.ObjectBytes
	}), nil
}

func isUnreadable(err error) bool {
	return errors.Is(err, ErrDamaged) || errors.Is(err, objectstore.ErrCold)
}

// PruneFiles deletes the files that no base snapshot needs. It reads each manifest only once.
func (v *Inventory) PruneFiles(ctx context.Context) error {
	unused := func(f storedFile) bool { return max(f.index, v.lastUse[f.object]) < v.bases[0].Index }
	if len(v.bases) == 0 || !slices.ContainsFunc(v.files, unused) {
		return nil
	}
	for i, b := range v.bases {
		// An unreadable manifest must not block pruning until it expires. A snapshot inherits its old files from its
		// predecessor, so only the oldest manifest is indispensable.
		switch err := v.noteFiles(ctx, b); {
		case errors.Is(err, fs.ErrNotExist), isUnreadable(err) && i == 0:
			return nil
		case err != nil && !isUnreadable(err):
			return err
		}
	}
	return v.removeFiles(ctx, unused)
}

// PruneOrphans deletes files that were uploaded for an index below before and that no manifest lists. The rules in
// base_write.go do not protect them, so resting must report that no snapshot has been in progress since its first call.
// Should a snapshot lose a file anyway, it is incomplete and DropBases keeps its predecessor.
func (v *Inventory) PruneOrphans(ctx context.Context, before uint64, resting func() bool) error {
	isOrphan := func(f storedFile) bool { return f.index < before && v.lastUse[f.object] == 0 && resting() }
	if !slices.ContainsFunc(v.files, isOrphan) {
		return nil
	}
	if err := v.ListBases(ctx); err != nil {
		return err
	}
	for _, b := range v.bases {
		switch err := v.noteFiles(ctx, b); {
		case errors.Is(err, fs.ErrNotExist), isUnreadable(err):
			return nil
		case err != nil:
			return err
		}
	}
	return v.removeFiles(ctx, isOrphan)
}

func (v *Inventory) removeFiles(ctx context.Context, unused func(storedFile) bool) error {
	var kept []storedFile
	for _, f := range v.files {
		if !unused(f) {
			kept = append(kept, f)
			continue
		}
		if err := v.remove(ctx, filesDir(v.line)+f.object, f.bytes); err != nil {
			return err
		}
		delete(v.lastUse, f.object)
	}
	v.files = kept
	return nil
}

func (v *Inventory) noteFiles(ctx context.Context, b Base) error {
	if v.read[b] {
		return nil
	}
	m, err := getBase(ctx, v.store, v.line, b)
	if err != nil {
		return err
	}
	for _, f := range m.Files {
		v.lastUse[f.Object] = max(v.lastUse[f.Object], b.Index)
	}
	v.read[b] = true
	return nil
}

// PruneLog deletes the segments that end before the oldest base snapshot, except for the end of the log, which
// Writer.End must find.
func (v *Inventory) PruneLog(ctx context.Context) error {
	if len(v.bases) == 0 {
		return nil
	}
	bound := min(v.bases[0].Index, v.log.end)
	if bound <= v.log.floor {
		return nil
	}
	for _, s := range v.covered(func(s Segment, _ time.Duration) bool { return s.Last < bound }) {
		if err := v.removeSegment(ctx, s); err != nil {
			return err
		}
	}
	for s, err := range listSegments(ctx, v.store, v.line, logDir(v.line)+sortKey(bound-1)) {
		if err == nil && s.Last < bound {
			err = v.removeSegment(ctx, s)
		}
		if err != nil {
			return err
		}
		if s.First <= v.log.floor { // only the delete markers of a versioned bucket follow, and there may be millions
			break
		}
	}
	v.log.floor = bound
	return nil
}

// PruneCovered deletes segments that have been covered by a merged segment since the given time, after checking that it
// still exists.
func (v *Inventory) PruneCovered(ctx context.Context, since time.Duration) error {
	parts := v.covered(func(_ Segment, at time.Duration) bool { return at <= since })
	if len(parts) == 0 {
		return nil
	}
	for s, err := range listSegments(ctx, v.store, v.line, "") {
		if err != nil {
			return err
		}
		for len(parts) > 0 && s.covers(parts[0]) {
			if err := v.removeSegment(ctx, parts[0]); err != nil {
				return err
			}
			parts = parts[1:]
		}
		if len(parts) == 0 {
			return nil
		}
		if s.Last < parts[0].Last {
			break
		}
	}
	v.log = newLogTally() // a covering segment was lost, so its parts are needed again
	return errors.New("a merged segment has disappeared")
}

// covered returns the covered segments that match, in descending order.
func (v *Inventory) covered(match func(s Segment, since time.Duration) bool) []Segment {
	all := slices.SortedFunc(maps.Keys(v.log.covered), func(a, b Segment) int {
		return cmp.Or(cmp.Compare(b.Last, a.Last), cmp.Compare(b.First, a.First))
	})
	return slices.DeleteFunc(all, func(s Segment) bool { return !match(s, v.log.covered[s]) })
}

// Sweep removes what killed uploads have left in the timeline, and the versions of deleted objects.
func (v *Inventory) Sweep(ctx context.Context) error { return v.store.Sweep(ctx, v.line.String()+"/") }

func (v *Inventory) removeSegment(ctx context.Context, s Segment) error {
	err := v.remove(ctx, s.name(v.line), s.Bytes)
	if err == nil {
		v.log.forget(s)
	}
	return err
}

func (v *Inventory) remove(ctx context.Context, name string, bytes int64) error {
	if err := v.store.Delete(ctx, name); err != nil {
		return fmt.Errorf("delete %s: %w", name, err)
	}
	v.removed = v.removed.Plus(Size{bytes, 1})
	return nil
}
