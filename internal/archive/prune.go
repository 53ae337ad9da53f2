package archive

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"
)

// Prune removes what no moment from the given time of day on needs: the bases before the newest base that is at least as
// old, with their log and their files. It therefore never removes the newest base or the log after it. It also removes
// what killed uploads have left. It touches no other line, and returns the number of objects that it has removed.
func (w *Writer) Prune(ctx context.Context, from time.Time) (removed int, err error) {
	remove := func(name string) error {
		if err := w.store.Delete(ctx, name); err != nil {
			return fmt.Errorf("delete %s: %w", name, err)
		}
		removed++
		return nil
	}
	if err := w.pruneBases(ctx, from, remove); err != nil {
		return removed, err
	}
	bases, err := w.Bases(ctx) // see base_write.go for why they are listed again
	if err != nil || len(bases) == 0 {
		return removed, err
	}
	if err := w.pruneLog(ctx, bases[0], remove); err != nil {
		return removed, err
	}
	if err := w.pruneFiles(ctx, bases, remove); err != nil {
		return removed, err
	}
	return removed, w.store.Sweep(ctx, w.line.String()+"/")
}

func (w *Writer) pruneBases(ctx context.Context, from time.Time, remove func(name string) error) error {
	bases, err := w.Bases(ctx)
	if err != nil {
		return err
	}
	// If clocks were set back, an old time may follow a recent one. The first recent time ends the search.
	oldest := 0
	for oldest+1 < len(bases) && !bases[oldest].Time.After(from) && !bases[oldest+1].Time.After(from) {
		oldest++
	}
	for ; oldest > 0; oldest-- { // a base that has lost files can't take the place of its predecessors
		whole, err := w.hasFiles(ctx, bases[oldest])
		if err != nil {
			return err
		}
		if whole {
			break
		}
	}
	for _, b := range bases[:oldest] {
		if err := remove(b.name(w.line)); err != nil {
			return err
		}
	}
	return nil
}

// hasFiles reports whether the manifest of a base can be read, and all of its files exist.
func (w *Writer) hasFiles(ctx context.Context, b Base) (bool, error) {
	m, err := getBase(ctx, w.store, w.line, b)
	if errors.Is(err, ErrDamaged) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	files, err := listFiles(ctx, w.store, w.line)
	sizes := map[string]int64{}
	for _, f := range files {
		sizes[f.object] = f.bytes
	}
	return !slices.ContainsFunc(m.Files, func(f File) bool {
		size, found := sizes[f.Object]
		return !found || size != f.ObjectBytes
	}), err
}

// pruneLog removes the segments that end before the oldest base, except for the end of the log, which End must find.
func (w *Writer) pruneLog(ctx context.Context, oldest Base, remove func(name string) error) error {
	end, err := w.End(ctx)
	if err != nil {
		return err
	}
	for s, err := range listSegments(ctx, w.store, w.line, logDir(w.line)+sortKey(oldest.Index-1)) {
		if err == nil && s.Last < min(oldest.Index, end.Last) {
			err = remove(s.name(w.line))
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (w *Writer) pruneFiles(ctx context.Context, bases []Base, remove func(name string) error) error {
	used := map[string]bool{}
	for _, b := range bases {
		m, err := getBase(ctx, w.store, w.line, b)
		if err != nil { // any file may belong to this base
			return err
		}
		for _, f := range m.Files {
			used[f.Object] = true
		}
	}
	files, err := listFiles(ctx, w.store, w.line)
	for _, f := range files {
		if err == nil && !used[f.object] && f.index < bases[0].Index {
			err = remove(filesDir(w.line) + f.object)
		}
	}
	return err
}
