package recovery

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	pb "go.etcd.io/raft/v3/raftpb"

	"redoubt/internal/archive"
	"redoubt/internal/cluster/history"
	"redoubt/internal/command"
	"redoubt/internal/node/datadir"
	"redoubt/internal/node/start"
	"redoubt/internal/storage/engine"
	"redoubt/raftnode"
)

// LastWrite returns a directory's last write at or before at, in Unix milliseconds, and the last entry truncated from
// its log. If the directory is damaged, the results cover what could be read.
func LastWrite(d *datadir.Dir, boot string, at int64) (w start.Mark, truncated uint64, err error) {
	defer engine.Catch(&err)
	s := &Survivor{opts: Options{Boot: boot}, dir: d}
	damage := s.open()
	if errors.Is(damage, errBlank) {
		damage = nil
	}
	if s.log == nil {
		return w, 0, damage
	}
	defer func() { err = errors.Join(damage, err, s.log.Close()) }()
	first, _ := s.log.FirstIndex() // both are in memory
	last, _ := s.log.LastIndex()
	truncated = first - 1
	timed := false
	for index := last; index > truncated; index-- {
		entries, err := s.log.Entries(index, index+1, 0)
		if err != nil {
			return w, truncated, err
		}
		t := raftnode.TimeOfDay(entries[0])
		timed = timed || t != 0
		if t <= at && writeIn(entries[0]).Index != 0 {
			return start.MarkAt(s.ClusterID, index, t), truncated, nil
		}
	}
	w = start.MarkAt(s.ClusterID, truncated, at).AsBound()
	m, err := s.openState()
	if err != nil {
		return w, truncated, err
	}
	now, ahead := m.Time()
	w.Time = min(now-ahead, at)
	if w.Time < at && !timed { // the state has the time of the last truncated write
		w = start.MarkAt(s.ClusterID, 0, w.Time)
	}
	return w, truncated, m.Close()
}

// LastArchived returns a timeline's last write up to index, which must not be later than at. If that write cannot be
// read, it returns an upper bound.
func LastArchived(ctx context.Context, h *archive.History, index uint64, at int64) start.Mark {
	w := start.MarkAt(uint64(h.Line.Cluster), index, at).AsBound()
	for _, s := range slices.Backward(h.Segments) {
		if s.First > w.Index {
			continue
		}
		var entries []*pb.Entry
		for chunk, err := range h.Read(ctx, s.First, w.Index) {
			if err != nil {
				return w
			}
			entries = append(entries, chunk.Entries...)
		}
		for _, e := range slices.Backward(entries) {
			if last := writeIn(e); last.Index != 0 {
				return start.MarkAt(w.Cluster, last.Index, last.Time)
			}
			w.Time = cmp.Or(raftnode.TimeOfDay(e), w.Time)
		}
		w.Index = s.First - 1
	}
	return w
}

// CheckReplay reads the log between an index and the base snapshot before it, unless that is more than limit bytes.
// Damage yields an archive.LastGoodError.
func CheckReplay(ctx context.Context, h *archive.History, index uint64, limit int64) error {
	bases, err := h.BasesFor(index)
	if err != nil || bases[0].Index == index || h.LogBytes(bases[0].Index+1, index) > limit {
		return err
	}
	good := archive.Moment(bases[0])
	for chunk, err := range h.Read(ctx, good.Index+1, index) {
		if archive.IsLoss(err) {
			return archive.WithLastGood(err, good)
		} else if err != nil {
			return err
		}
		for _, e := range chunk.Entries {
			good.Index = e.GetIndex()
			if ms := raftnode.TimeOfDay(e); ms != 0 {
				good.Time = time.UnixMilli(ms)
			}
		}
	}
	return nil
}

// writeIn returns zero if an entry holds only upkeep commands. An entry that cannot be decoded counts as a write.
func writeIn(e *pb.Entry) history.Write {
	entry, err := raftnode.Effects(e)
	isWrite := func(p raftnode.Committed) bool { return !command.IsUpkeep(p.Payload) }
	if err == nil && !slices.ContainsFunc(entry.Proposals, isWrite) {
		return history.Write{}
	}
	return history.Write{Index: e.GetIndex(), Time: raftnode.TimeOfDay(e)}
}
