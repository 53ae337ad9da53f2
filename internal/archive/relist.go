package archive

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
)

// The cluster keeps merging and pruning while its archive is being read. A listing may therefore miss both a merged
// segment and its parts, and a listed object may vanish. Readers report a loss only after a second listing confirms it.

// ErrExpired means that a restore point was pruned while it was being read. It does not indicate damage.
var ErrExpired = errors.New("the restore point has expired: the cluster has just pruned it")

// listingsMax limits how many times a timeline is listed while its gaps keep changing.
const listingsMax = 4

// Relist returns a fresh listing of the whole timeline.
func (h *History) Relist(ctx context.Context) (*History, error) { return h.list(ctx, 0) }

// list lists the timeline from the last base snapshot at or before an index, or all of it if there is no such base
// snapshot.
func (h *History) list(ctx context.Context, index uint64) (*History, error) {
	fresh := *h
	var before []error
	for range listingsMax {
		if err := fresh.listOnce(ctx, index); err != nil {
			return nil, err
		}
		gaps := fresh.gaps()
		if len(gaps) == 0 || slices.EqualFunc(gaps, before, func(a, b error) bool { return a.Error() == b.Error() }) {
			break
		}
		before = gaps
	}
	return &fresh, nil
}

func (h *History) listOnce(ctx context.Context, index uint64) error {
	// List the base snapshots first. Otherwise one written in between would appear to follow a gap.
	bases, err := listBases(ctx, h.store, h.Line.Cluster)
	if err != nil {
		return err
	}
	h.Bases = bases
	var from uint64
	for i, b := range bases {
		if b.Index <= index {
			h.Bases = bases[i:]
			from = b.Index
		}
	}
	h.Segments, err = h.listFrom(ctx, from)
	return err
}

// listFrom returns the last segment and those that end at or after an entry, in the order of their first indexes.
func (h *History) listFrom(ctx context.Context, index uint64) (segments []Segment, _ error) {
	for s, err := range listSegments(ctx, h.store, h.Line.Cluster, "") {
		if err != nil {
			return nil, err
		}
		if s.Last < index && len(segments) > 0 {
			break
		}
		segments = append(segments, s)
	}
	slices.SortStableFunc(segments, func(a, b Segment) int { return cmp.Compare(a.First, b.First) })
	return segments, nil
}

func (h *History) gaps() (gaps []error) {
	if err := h.CheckLog(); err != nil {
		return []error{err}
	}
	for _, r := range h.Ranges() {
		if err := r.Gap(); err != nil {
			gaps = append(gaps, err)
		}
	}
	return gaps
}

// CheckLog returns an error if the timeline has a base snapshot but no segment. A timeline begins with a segment, and
// pruning keeps the last one, so the end of such a timeline is unknown.
func (h *History) CheckLog() error {
	if len(h.Segments) > 0 || len(h.Bases) == 0 {
		return nil
	}
	return WithLastGood(missingObject(logDir(h.Line.Cluster)), Moment(h.Bases[len(h.Bases)-1]))
}

// Read yields the log entries from first to last, and ends with the first error. It downloads and decodes segments
// ahead of its caller. It reads all segments that have any of the entries, and checks that they agree.
func (h *History) Read(ctx context.Context, first, last uint64) iter.Seq2[Chunk, error] {
	return func(yield func(Chunk, error) bool) {
		view, next := h, first
		for {
			var failure error
			for chunk, err := range view.readListed(ctx, next, last) {
				failure = err
				next += uint64(len(chunk.Entries))
				if err == nil && !yield(chunk, nil) {
					return
				}
			}
			if failure == nil || isAbsence(failure) && next > last {
				return
			}
			view, failure = view.relistAfterMiss(ctx, failure, next, last)
			if failure != nil {
				yield(Chunk{}, failure)
				return
			}
		}
	}
}

// relistAfterMiss relists the log after a failed read. It returns the new history if different segments now hold the
// entries, and otherwise the error to report.
func (h *History) relistAfterMiss(ctx context.Context, failure error, first, last uint64) (*History, error) {
	if !isAbsence(failure) {
		return nil, failure
	}
	segments, err := h.listFrom(ctx, first)
	if err != nil {
		return nil, err
	}
	fresh := *h
	fresh.Segments = segments
	if slices.Equal(fresh.overlapping(first, last), h.overlapping(first, last)) {
		return nil, h.unlessExpired(ctx, failure, Base{Index: first})
	}
	return &fresh, nil
}

func isAbsence(err error) bool {
	return errors.As(err, new(missingObject)) || errors.As(err, new(*GapError))
}

// unlessExpired turns a missing object into ErrExpired if it precedes the oldest remaining base snapshot.
func (h *History) unlessExpired(ctx context.Context, failure error, at Base) error {
	if !isAbsence(failure) {
		return failure
	}
	bases, err := listBases(ctx, h.store, h.Line.Cluster)
	if err != nil {
		return err
	}
	if len(bases) == 0 || bases[0].compare(at) <= 0 {
		return failure
	}
	return fmt.Errorf("%w, and the archive now begins at %s", ErrExpired, Moment(bases[0]))
}
