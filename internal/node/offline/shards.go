package offline

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"redoubt/fsm"
	"redoubt/internal/archive"
	"redoubt/internal/shard"
	"redoubt/internal/shard/restorepoint"
)

// RestorePoint is the position to which one shard's archive is restored.
type RestorePoint struct {
	Line archive.ClusterID
	// Last is the last entry to restore. Start is the last one at the chosen time, or the first one in the archive.
	Last, Start uint64
}

// FindRestorePoints finds restore points at which all shards agree on slot ownership, near the given time or else near
// the ends of their archives. It replays each archive in a temporary directory. absent is restorepoint.Result.Absent.
func FindRestorePoints(
	ctx context.Context, opts Options, from map[shard.ID]*archive.Reader, at time.Time,
) (_ map[shard.ID]RestorePoint,
	absent []shard.ID, _ error) {
	dir, err := os.MkdirTemp("", "redoubt-shards-*")
	if err != nil {
		return nil, nil, fmt.Errorf("no room to replay the archives, set TMPDIR: %w", err)
	}
	defer os.RemoveAll(dir)
	return FindRestorePointsIn(ctx, opts, dir, from, at)
}

// FindRestorePointsIn is like FindRestorePoints, but replays in the given directory.
func FindRestorePointsIn(
	ctx context.Context, opts Options, dir string, from map[shard.ID]*archive.Reader, at time.Time,
) (_ map[shard.ID]RestorePoint,
	absent []shard.ID, err error) {
	state := filepath.Join(dir, "state")
	defer func() { err = errors.Join(err, opts.FS.RemoveAll(state)) }()
	logs := map[shard.ID]restorepoint.Log{}
	lines := map[shard.ID]archive.ClusterID{}
	for id, reader := range from {
		h, later, err := lineAt(ctx, reader, at)
		if h == nil && err == nil {
			continue
		}
		log := restorepoint.Log{Later: later}
		if err == nil && later {
			log.Start = h.Bases[0].Index
		} else if err == nil {
			log.Start, err = Target{At: at}.index(ctx, h, opts.Now())
		}
		if err != nil {
			return nil, nil, fmt.Errorf("shard %d: %w", id, err)
		}
		log.Replay = func(index uint64, enough func(*shard.Record) bool) ([]restorepoint.State, error) {
			return replayRecords(ctx, opts, h, state, index, enough)
		}
		if later && id == shard.Home { // its first base snapshot may be long after the time
			_, err := h.IndexAt(ctx, at, opts.Now())
			return nil, nil, fmt.Errorf("shard %d: %w", id, err)
		}
		logs[id], lines[id] = log, h.Line.Cluster
	}
	found, err := restorepoint.Find(logs)
	cuts := map[shard.ID]RestorePoint{}
	for id, last := range found.Last {
		cuts[id] = RestorePoint{lines[id], last, logs[id].Start}
	}
	return cuts, found.Absent, err
}

// lineAt returns the newest timeline with a base snapshot at or before the given time, since each timeline replaces its
// parent. If all begin later it returns the oldest, and if none has a base snapshot, nil.
func lineAt(ctx context.Context, from *archive.Reader, at time.Time) (oldest *archive.History, later bool, _ error) {
	for _, line := range slices.Backward(from.Lines()) {
		h, err := from.History(ctx, line.Cluster)
		switch {
		case err != nil:
			return nil, false, err
		case h.Fault != nil && len(from.Lines()) > 1:
			return nil, false, fmt.Errorf("the order of the timelines is unknown: %w", h.Fault)
		case len(h.Bases) == 0:
		case at.IsZero() || !h.Bases[0].Time.After(at):
			return h, false, nil
		default:
			oldest = h
		}
	}
	return oldest, true, nil
}

// replayRecords implements restorepoint.Log.Replay.
func replayRecords(ctx context.Context, opts Options, h *archive.History, dir string, index uint64,
	enough func(*shard.Record) bool) (states []restorepoint.State, _ error) {
	ranges := h.Ranges()
	i := slices.IndexFunc(ranges, func(r archive.Range) bool { return r.From.Index <= index && index <= r.To.Index })
	if i < 0 {
		return nil, nil
	}
	bases, err := h.BasesFor(index)
	if err != nil {
		return nil, err
	}
	r, _, err := openNewestBase(ctx, opts, h, bases, index, dir, nil)
	if err != nil {
		return nil, err
	}
	var seen *fsm.Ownership
	r.observe = func() error {
		at := r.machine.Applied().Index
		if o := r.machine.Ownership(); o != seen || states == nil {
			record, err := shard.Decode(o)
			if err != nil {
				return err
			}
			seen, states = o, append(states, restorepoint.State{Index: at, Record: record})
		}
		if at >= index && enough(states[len(states)-1].Record) {
			return errEnough
		}
		return nil
	}
	if err = r.observe(); err == nil {
		err = r.replay(ctx, ranges[i].To.Index)
	}
	if errors.Is(err, errEnough) {
		err = nil
	}
	return states, errors.Join(err, r.close())
}
