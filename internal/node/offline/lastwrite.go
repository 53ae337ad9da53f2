package offline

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
	"redoubt/internal/storage/engine"
	"redoubt/raftnode"
)

// LastWrite returns an index at or after the last write in a directory. If the directory is damaged, the result covers
// what could be read.
func LastWrite(d *datadir.Dir, boot string) (index uint64, err error) {
	defer engine.Catch(&err)
	s := &Survivor{opts: Options{Boot: boot}, dir: d}
	damage := s.open()
	if errors.Is(damage, errBlank) {
		damage = nil
	}
	if s.log == nil {
		return 0, damage
	}
	defer func() { err = errors.Join(damage, err, s.log.Close()) }()
	first, _ := s.log.FirstIndex() // both are in memory
	last, _ := s.log.LastIndex()
	for index = last; index >= first; index-- {
		entries, err := s.log.Entries(index, index+1, 0)
		if err != nil || writeIn(entries[0]).Index != 0 {
			return index, err
		}
	}
	return index, nil
}

// LastArchived returns the time of a timeline's last write up to index, which must not be later than at. If that write
// cannot be read, it returns an upper bound. Both times are in Unix milliseconds.
func LastArchived(ctx context.Context, h *archive.History, index uint64, at int64) int64 {
	for _, s := range slices.Backward(h.Segments) {
		if s.First > index {
			continue
		}
		var entries []*pb.Entry
		for chunk, err := range h.Read(ctx, s.First, index) {
			if err != nil {
				return at
			}
			entries = append(entries, chunk.Entries...)
		}
		for _, e := range slices.Backward(entries) {
			if last := writeIn(e); last.Index != 0 {
				return last.Time
			}
			at = cmp.Or(raftnode.TimeOfDay(e), at)
		}
		index = s.First - 1
	}
	return at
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
