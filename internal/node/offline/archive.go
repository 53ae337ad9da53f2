package offline

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"redoubt/fsm"
	"redoubt/internal/archive"
	"redoubt/internal/node/datadir"
	"redoubt/raftnode"
)

// Target selects a restore point in an archive. The zero value is the end of the only timeline.
type Target struct {
	Line   archive.ClusterID
	At     time.Time
	Before uint64
}

// Restored describes the result of RestoreArchive.
type Restored struct {
	Line      archive.ClusterID
	Moment    archive.Moment
	Newest    bool // the timeline has no later entry
	ClusterID uint64
	// BadBases explains why newer base snapshots were skipped. That does not affect the restored state.
	BadBases []error
	// Overruled counts the runs of hash mismatches that were followed by a matching hash.
	Overruled int
	// Members are the members' Raft addresses at the restore point.
	Members []string
}

// attemptsMax limits the attempts of a restore or verification that races with pruning.
const attemptsMax = 3

// baseError means that none of the listed base snapshots for a restore point is usable.
type baseError struct{ error }

func (e baseError) Unwrap() error { return e.error }

// RestoreArchive is like Restore, but restores a point in time from an archive. report may be nil.
func RestoreArchive(
	ctx context.Context, opts Options, from *archive.Reader, t Target, report func(done, total int64),
) (Restored, error) {
	h, err := t.history(ctx, from)
	if err != nil {
		return Restored{}, err
	}
	r, err := restoreFrom(ctx, opts, h, t, report)
	// A full listing may offer an earlier base snapshot to replace a bad one, or a later one to replace a pruned one.
	for attempt := 1; attempt < attemptsMax &&
		(errors.Is(err, archive.ErrExpired) || errors.As(err, new(baseError))); attempt++ {
		whole, listErr := h.Relist(ctx)
		if listErr != nil {
			return r, errors.Join(err, listErr)
		}
		if slices.Equal(whole.Bases, h.Bases) || !t.isIn(ctx, whole, opts.Now()) {
			break
		}
		h = whole
		r, err = restoreFrom(ctx, opts, h, t, report)
	}
	return r, err
}

// history lists only as much of the timeline as the target needs. A time needs a full listing, because it may occur
// twice if the clock was set back. So does an unreachable target, whose error lists all restorable ranges.
func (t Target) history(ctx context.Context, from *archive.Reader) (*archive.History, error) {
	if t.At.IsZero() {
		h, err := from.HistoryFor(ctx, t.Line, cmp.Or(t.Before, archive.Newest)-1)
		if err != nil || t.isIn(ctx, h, time.Time{}) {
			return h, err
		}
	}
	return from.History(ctx, t.Line)
}

// isIn reports whether the target is reachable from one of the history's base snapshots.
func (t Target) isIn(ctx context.Context, h *archive.History, now time.Time) bool {
	index, err := t.index(ctx, h, now)
	if err == nil {
		_, err = h.BasesFor(index)
	}
	return err == nil
}

func restoreFrom(
	ctx context.Context, opts Options, h *archive.History, t Target, report func(done, total int64),
) (r Restored, _ error) {
	index, err := t.index(ctx, h, opts.Now())
	if err != nil {
		return r, err
	}
	bases, err := h.BasesFor(index)
	if err != nil {
		return r, err
	}
	r.Line, r.Newest = h.Line.Cluster, index == h.End()
	r.ClusterID, err = create(opts, func(d *datadir.Dir) (o origin, err error) {
		var replay *replayer
		if replay, r.BadBases, err = openNewestBase(ctx, opts, h, bases, index, d.Path(datadir.FirstState),
			report); err != nil {
			return o, err
		}
		if index > replay.moment().Index {
			replay.warm()
		}
		err = replay.replay(ctx, index)
		r.Moment = replay.moment()
		r.Overruled = replay.overruled
		if t.Before != 0 && r.Moment.Index == index && archive.IsLoss(err) && !errors.As(err, new(*archive.ForkError)) {
			err = nil // the target was reached: the lost segment only overlaps it
		}
		members, membersErr := raftnode.Members(replay.machine.Meta())
		for _, m := range members {
			if m.RaftAddr != "" {
				r.Members = append(r.Members, m.RaftAddr)
			}
		}
		hash, _ := replay.machine.Hash(index)
		// The name omits the base snapshot, because the nodes of one cluster may restore from different ones.
		return origin{
			fmt.Sprintf("%d %d %d", h.Line.Cluster, index, hash), t.At,
		}, errors.Join(err, membersErr, replay.close())
	})
	return r, err
}

// index returns the last log entry of the target.
func (t Target) index(ctx context.Context, h *archive.History, now time.Time) (uint64, error) {
	switch {
	case !t.At.IsZero() && t.Before != 0:
		return 0, errors.New("a time and an index exclude each other")
	case t.Before == 0 && h.CheckLog() != nil:
		return 0, h.CheckLog()
	case !t.At.IsZero():
		return h.IndexAt(ctx, t.At, now)
	case t.Before != 0:
		return t.Before - 1, nil
	}
	return h.End(), nil
}

// openNewestBase opens the first intact base snapshot in bases, for replay up to index. It also returns the
// errors of those it skipped.
func openNewestBase(
	ctx context.Context, opts Options, h *archive.History, bases []archive.Base, index uint64, dir string,
	report func(done, total int64),
) (r *replayer, bad []error, _ error) {
	for _, b := range bases {
		m, err := h.Manifest(ctx, b)
		if err == nil {
			r, err = openBase(ctx, opts, h, m, dir, &progress{
				report: report,
				total:  m.Bytes() + h.LogBytes(b.Index+1, index),
			})
		}
		if !archive.IsLoss(err) {
			return r, bad, err
		}
		bad = append(bad, err)
	}
	err := baseError{fmt.Errorf("%w. No earlier base snapshot leads to index %d", errors.Join(bad...), index)}
	for _, earlier := range slices.Backward(h.Ranges()) {
		if earlier.To.Index < index {
			return nil, nil, archive.WithLastGood(err, earlier.To)
		}
	}
	return nil, nil, err
}

// Verified is a range of restore points that VerifyArchive has replayed.
type Verified struct {
	From, To      archive.Moment
	Bases, Hashes int
	Overruled     int // see Restored
}

// VerifyArchive replays a timeline in a temporary directory, and checks every base snapshot and state hash against the
// replay. After a fault or concurrent pruning, it continues from the next base snapshot. The error lists all faults.
// report may be nil.
func VerifyArchive(
	ctx context.Context, opts Options, h *archive.History, report func(done, total int64),
) ([]Verified, error) {
	if len(h.Bases) == 0 {
		_, err := h.BasesFor(h.End())
		return nil, errors.Join(h.Fault, err)
	}
	dir, err := os.MkdirTemp("", "redoubt-verify-*")
	if err != nil {
		return nil, fmt.Errorf("no room to replay the archive, set TMPDIR: %w", err)
	}
	defer os.RemoveAll(dir)
	v := verifier{opts: opts, history: h, dir: dir, progress: progress{report: report}}
	err = v.run(ctx)
	for attempt := 1; attempt < attemptsMax && err == nil && v.expired != nil; attempt++ {
		v.history, err = h.Relist(ctx)
		if err == nil {
			err = v.run(ctx)
		}
	}
	return v.good, errors.Join(append(v.faults, h.Fault, h.CheckLog(), v.expired, err, v.endRange())...)
}

type verifier struct {
	opts     Options
	history  *archive.History
	dir      string
	progress progress
	replay   *replayer // nil: the next intact base snapshot begins a range
	state    string    // the directory of replay
	good     []Verified
	faults   []error
	expired  error // pruning has overtaken the replay, and no base snapshot has begun another
}

func (v *verifier) run(ctx context.Context) error {
	h := v.history
	if len(h.Bases) == 0 {
		return nil
	}
	var manifests []archive.Manifest
	for _, b := range h.Bases {
		m, err := h.Manifest(ctx, b)
		if err == nil {
			manifests = append(manifests, m)
			v.progress.total += m.Bytes()
		} else if err = v.note(err); err != nil {
			return err
		}
	}
	v.progress.total += h.LogBytes(h.Bases[0].Index+1, h.End())
	for i, m := range manifests {
		if err := v.replayTo(ctx, m.Index, false); err != nil {
			return err
		}
		if err := v.note(v.checkBase(ctx, m, filepath.Join(v.dir, fmt.Sprint(i)))); err != nil {
			return err
		}
	}
	return v.replayTo(ctx, h.End(), true)
}

// note records a fault of the archive, and returns any other error.
func (v *verifier) note(err error) error {
	if errors.Is(err, archive.ErrExpired) {
		if v.replay == nil {
			v.expired = err
		}
		return nil
	}
	if archive.IsLoss(err) || errors.Is(err, errDiverged) {
		v.faults = append(v.faults, err)
		return nil
	}
	return err
}

// replayTo extends the current range, if any. Except at the end, the base snapshot at index settles any hash mismatch.
func (v *verifier) replayTo(ctx context.Context, index uint64, isEnd bool) error {
	if v.replay == nil {
		return nil
	}
	err := v.replay.advance(ctx, index)
	if v.replay.dispute != nil && (err == nil && isEnd || archive.IsLoss(err)) {
		err = v.replay.dispute
	}
	if good := &v.good[len(v.good)-1]; err == nil && index > good.To.Index {
		good.To = v.replay.moment()
	} else if err != nil {
		return v.breakRange(err)
	}
	return nil
}

// breakRange ends the current range at its last verified point.
func (v *verifier) breakRange(why error) error {
	v.good[len(v.good)-1].To = v.replay.checked
	err := v.endRange()
	return errors.Join(v.note(why), err)
}

// checkBase compares a base snapshot with the replay, which must have reached its index. If no replay is running, it
// starts one from the snapshot.
func (v *verifier) checkBase(ctx context.Context, m archive.Manifest, dir string) error {
	opts := v.opts
	if v.replay != nil {
		opts.Memory = fsm.Options{Sizes: opts.Memory.Sizes} // a second state needs no caches
	}
	base, err := openBase(ctx, opts, v.history, m, dir, &v.progress)
	if err != nil {
		return errors.Join(err, os.RemoveAll(dir))
	}
	if v.replay == nil {
		v.replay = base
		v.state = dir
		v.expired = nil
		v.good = append(v.good, Verified{From: archive.Moment(m.Base), To: archive.Moment(m.Base), Bases: 1})
		base.warm()
		return nil
	}
	hash, _ := base.machine.Hash(m.Index)
	if err = v.replay.check(archive.Hash{Index: m.Index, Sum: hash}, m.Name()); err == nil {
		v.good[len(v.good)-1].Bases++
	}
	closeErr := errors.Join(base.close(), os.RemoveAll(dir))
	if v.replay.dispute == nil || closeErr != nil {
		return errors.Join(err, closeErr)
	}
	if err := v.breakRange(v.replay.dispute); err != nil { // both the log and the base snapshot contradict the replay
		return err
	}
	return v.checkBase(ctx, m, dir)
}

func (v *verifier) endRange() error {
	if v.replay == nil {
		return nil
	}
	replay := v.replay
	v.replay = nil
	v.good[len(v.good)-1].Hashes = replay.hashes
	v.good[len(v.good)-1].Overruled = replay.overruled
	_ = replay.close() // the state is not needed, and a machine that has failed repeats its error
	return os.RemoveAll(v.state)
}
