package archive

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"redoubt/internal/archive/objectstore"
	"redoubt/internal/cluster/history"
)

// epochList identifies the branch of history that a timeline's log belongs to. It is never encrypted. Writers store it
// before the first segment of each epoch, so the newest list always covers the end of the log.
type epochList struct {
	Format int             `json:"format"`
	Epochs []history.Epoch `json:"epochs"`
}

func epochsDir(line ClusterID) string { return line.String() + "/epochs/" }

// ReadTimeline returns the epoch history of an archived log. It has no epochs if their list is missing, damaged or
// provably outdated.
func ReadTimeline(ctx context.Context, store objectstore.Store, line ClusterID) (t history.Timeline, _ error) {
	var end Segment
	for s, err := range listSegments(ctx, store, line, "") {
		if err != nil {
			return t, err
		}
		end = cmp.Or(end, s)
		if s.Latest != 0 {
			t.LastWrite = history.Write{Index: s.Last, Time: s.Latest}
			break
		}
	}
	t.Durable = end.Last
	list, err := newestEpochs(ctx, store, line)
	if err != nil || len(list.Epochs) == 0 {
		return t, unlessLoss(err)
	}
	last := list.Epochs[len(list.Epochs)-1]
	if last.First <= end.Last {
		h, err := readHead(ctx, store, end.name(line))
		switch {
		case errors.Is(err, ErrDamaged):
			// Ignore the header, which could hide a write.
		case err != nil:
			return t, unlessLoss(err)
		case h.term != last.Term:
			// An outdated list, as in a bucket that was itself restored, would attribute the last segment to an earlier
			// epoch, and make a sound cluster look forked.
			return t, nil
		case h.lastWrite < t.LastWrite.Index:
			t.LastWrite = t.LastWrite.UpTo(h.lastWrite)
		}
	}
	t.Epochs = list.Epochs
	t.Durable = max(t.Durable, last.First) // the list claims the timeline even before its segments arrive
	return t, nil
}

func newestEpochs(ctx context.Context, store objectstore.Store, line ClusterID) (list epochList, _ error) {
	for o, err := range store.List(ctx, epochsDir(line), "") {
		if err == nil {
			err = getManifest(ctx, store, o.Name, &list)
		}
		return list, err
	}
	return list, nil
}

func unlessLoss(err error) error {
	if IsLoss(err) {
		return nil
	}
	return err
}

// RecordEpochs stores the durable epochs of a timeline, and deletes the older lists.
func (w *Writer) RecordEpochs(ctx context.Context, t history.Timeline) error {
	name := fmt.Sprintf("%s%016x.json", epochsDir(w.line), ^t.Current().First)
	if err := putManifest(ctx, w.store, name, epochList{format, t.DurableEpochs()}); err != nil {
		return err
	}
	for o, err := range w.store.List(ctx, epochsDir(w.line), name) {
		if err != nil || w.store.Delete(ctx, o.Name) != nil { // a store may forbid deletions
			break
		}
	}
	return nil
}

// deadEndName names the marker that records that the cluster's log disagrees with the end of a segment. Without epochs,
// this is the only way for members that have truncated that entry to find out.
func deadEndName(line ClusterID, end Segment) string {
	return fmt.Sprintf("%s/dead-end-%d.mark", line, end.Last)
}

// MarkDeadEnd records that the log of the cluster does not continue a segment.
func (w *Writer) MarkDeadEnd(ctx context.Context, end Segment) error {
	return put(ctx, w.store, deadEndName(w.line, end), nil)
}

// IsDeadEnd reports whether any node has called MarkDeadEnd for a segment.
func (w *Writer) IsDeadEnd(ctx context.Context, end Segment) (bool, error) {
	return exists(ctx, w.store, deadEndName(w.line, end))
}
