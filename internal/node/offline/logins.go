package offline

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"

	pb "go.etcd.io/raft/v3/raftpb"

	"redoubt/fsm"
	"redoubt/internal/archive"
	"redoubt/internal/command"
	"redoubt/internal/node/datadir"
	"redoubt/internal/node/logins"
	"redoubt/internal/node/replica"
	"redoubt/internal/storage/engine"
	"redoubt/internal/system/fault"
	"redoubt/raftnode"
)

// Logins is what a data directory knows about logins.
type Logins struct {
	Changes logins.Changes // in its log
	First   uint64         // the index at which its log begins, or 0 if it has not been read
	Newest  *logins.Set    // or nil
}

// ReadLogins reads the directory of a stopped node. Logins.Newest may take a replay, and is only read on request. With
// an error, the result holds what could be read.
func ReadLogins(opts Options, wantsNewest bool) (l Logins, err error) {
	table, err := command.NewTable(opts.Commands...)
	if err != nil {
		return l, err
	}
	dir, err := datadir.Lock(opts.FS, opts.Rand, opts.Root)
	if err != nil {
		return l, err
	}
	s := &Survivor{opts: opts, dir: dir}
	defer func() { err = errors.Join(err, s.Close()) }()
	defer engine.Catch(&err)
	if err := s.open(); err != nil {
		return l, err
	}
	l.Changes, err = logins.InLog(table, s.log, 0)
	if err == nil {
		l.First, err = s.log.FirstIndex()
	}
	if !wantsNewest {
		return l, err
	}
	return l, errors.Join(err, s.onScratchState(func(m *fsm.Machine) error {
		// The log may end with an entry that no node can execute, so the replay goes no further than it must.
		replayErr := s.replayUpTo(m, l.Changes.LastIndex())
		newest, err := logins.Of(m)
		l.Newest = newest
		return errors.Join(replayErr, err)
	}))
}

func (s *Survivor) replayUpTo(m *fsm.Machine, last uint64) error {
	for m.Applied().Index < last {
		logged, err := s.log.Entries(m.Applied().Index+1, last+1, decodeBytes)
		entries := make([]raftnode.Entry, len(logged))
		for i := 0; i < len(logged) && err == nil; i++ {
			entries[i], err = raftnode.Effects(logged[i])
		}
		if err == nil {
			err = m.Apply(replica.Convert(entries))
		}
		if err != nil {
			return err
		}
	}
	return nil
}

var errPruned = errors.New("the log has been pruned")

// ArchivedChanges returns the changes to logins in a timeline, from an index on. With an error, it returns those that
// it has found.
func ArchivedChanges(ctx context.Context, opts Options, h *archive.History, first uint64) (logins.Changes, error) {
	all := logins.Changes{}
	table, err := command.NewTable(opts.Commands...)
	if err != nil {
		return all, err
	}
	err = scanLog(ctx, h, first, nil, func(e *pb.Entry) error { return all.AddEntry(table, e) })
	if len(h.Segments) > 0 && first < h.Segments[0].First {
		err = errors.Join(err, fmt.Errorf("%w before entry %d", errPruned, h.Segments[0].First))
	}
	return all, err
}

// ArchivedLogins returns the last logins that can be restored from a timeline. It replays below opts.Root. The result
// is nil if they have not changed since the entry known, which is 0 if the caller has no state of this timeline.
func ArchivedLogins(ctx context.Context, opts Options, h *archive.History, known uint64) (_ *logins.Set, err error) {
	ranges := h.Ranges()
	if len(ranges) == 0 {
		return nil, nil
	}
	end := ranges[len(ranges)-1].To.Index
	bases, err := h.BasesFor(end)
	if err != nil {
		return nil, err
	}
	after := known
	if known == 0 {
		after = bases[0].Index
	}
	changes, err := ArchivedChanges(ctx, opts, h, after+1)
	switch {
	case err != nil && !IsPermanent(err):
		return nil, err
	case err == nil && known != 0 && len(changes) == 0:
		return nil, nil
	}
	index := min(max(bases[0].Index, changes.LastIndex()), end)
	dir := filepath.Join(opts.Root, "logins")
	defer func() { err = errors.Join(err, opts.FS.RemoveAll(dir)) }()
	r, _, err := openNewestBase(ctx, opts, h, bases, index, dir, nil)
	if err != nil {
		return nil, err
	}
	replayErr := r.advance(ctx, index)
	newest, err := logins.Of(r.machine)
	return newest, errors.Join(replayErr, err, r.close())
}

// IsPermanent reports whether an error in reading an archive would occur again.
func IsPermanent(err error) bool {
	return archive.IsLoss(err) || errors.Is(err, errPruned) || errors.Is(err, archive.ErrIdentity) ||
		errors.Is(err, errCommands) || errors.Is(err, fault.ErrApply)
}

// addCalls makes an entry execute calls. The function that it returns reports whether they have succeeded.
func addCalls(e *fsm.Entry, calls []fsm.Call) (result func() error) {
	req := &fsm.Request{Calls: calls, Users: fsm.Unchecked}
	if len(calls) > 0 {
		e.Batches = []fsm.Batch{{Payload: fsm.AppendCalls(nil, calls), Local: req}}
	}
	return func() error {
		for i, reply := range req.Replies {
			if reply.IsError() {
				return fmt.Errorf("%s: %s", calls[i].Args[0], reply.Text)
			}
		}
		if len(req.Replies) < len(calls) {
			return fmt.Errorf("%s does not fit into the first entry", calls[len(req.Replies)].Args[0])
		}
		return nil
	}
}
