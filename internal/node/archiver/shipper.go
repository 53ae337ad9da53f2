package archiver

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
	"go.uber.org/zap"

	"redoubt/internal/archive/objectstore"
	"redoubt/internal/system/await"
	"redoubt/raftnode"
	"redoubt/raftnode/raftlog"
)

const (
	// segmentInterval is the minimum time between segments when there is no backlog.
	segmentInterval = 500 * time.Millisecond
	// hashWait is how long shipping waits for a confirmed state hash, so that even a lone write is archived with one.
	hashWait = 3 * StepInterval
	// takeOverAfter is how long other nodes wait for the preferred shipper before shipping a write themselves.
	takeOverAfter = 3 * time.Second
	// gapAfter is how long a node that lacks the next entry waits for a node that may have it.
	gapAfter = 30 * time.Second
	// retryMin and retryMax bound the backoff after a failure.
	retryMin, retryMax = 200 * time.Millisecond, 5 * time.Second

	// segmentBytes limits the size of a segment, and thereby the shipper's memory. The last entry may exceed it.
	segmentBytes = 8 << 20
	// readBytes limits the size of one log read, because reads delay appends.
	readBytes = 512 << 10
	// segmentCost expresses the latency of fetching a segment as the log size that takes equally long to replay.
	segmentCost = 64 << 10
)

// shipper uploads the applied entries that no node has reported as archived. It is not safe for concurrent use.
type shipper struct {
	cfg     *Config
	tracker *tracker
	backlog *backlog
	opener  opener

	retry     await.Backoff
	next      time.Duration // when the next segment may begin
	shippedAt time.Duration
	stuckAt   uint64        // the archived index, if the local log no longer holds the next entry; otherwise 0
	stuckFrom time.Duration // when stuckAt was set
}

// step implements Archiver.Ship.
func (s *shipper) step(ctx context.Context) bool {
	if s.cfg.Clock() < s.retry.RetryAt {
		return false
	}
	status := s.cfg.Group.Status()
	more, err := s.opener.step(ctx, status, s.backlog.oldest().index != 0)
	if !more && err == nil {
		more, err = s.shipIfDue(ctx, status)
		s.noteOutcome(ctx, err)
	} else if err != nil {
		s.noteOutcome(ctx, err)
	}
	return more && err == nil
}

// noteOutcome updates the backoff and the status after an attempt, and logs transitions between failing and healthy.
func (s *shipper) noteOutcome(ctx context.Context, err error) {
	if errors.Is(ctx.Err(), context.Canceled) {
		return
	}
	if errors.Is(err, objectstore.ErrAway) {
		s.opener.wasAway = true
		err = fmt.Errorf("%w. Bring it back, or start a node once with --archive-new-line to begin a new archive there",
			err)
	}
	text := ""
	switch failing := s.retry.Delay != 0; {
	case err != nil && !failing:
		s.cfg.Logger.Warn("the archive is failing: keeping the log, and retrying",
			zap.Stringer("archive", s.cfg.Store), zap.Error(err))
	case err == nil && failing:
		s.cfg.Logger.Info("the archive answers again", zap.Stringer("archive", s.cfg.Store))
	}
	if err == nil {
		s.retry = await.Backoff{}
	} else {
		text = err.Error()
		s.stuckAt = 0
		s.opener.listed = 0 // recheck for a fork: another branch may reach the object store first
		s.retry.Fail(s.cfg.Clock(), retryMin, retryMax)
	}
	s.tracker.update(func(_ *report, t *problemSet) {
		t.ship = text
		t.shipFull = errors.Is(err, objectstore.ErrFull)
		t.putFailed = errors.As(err, new(putError))
	})
}

func (s *shipper) shipIfDue(ctx context.Context, status raftnode.Status) (more bool, err error) {
	own, writer, problems := s.tracker.state()
	switch {
	case writer == nil, s.cfg.isHalted():
		return false, nil
	case own.Index != 0 && status.FirstIndex > own.Index+1:
		return s.awaitGap(ctx, status, own.Index, problems.ship != "")
	}
	oldest := s.backlog.update(status, own.Index)
	now := s.cfg.Clock()
	// Entries without writes normally wait for the next write. They are shipped anyway if the timeline has no segment
	// yet, if a base snapshot is waiting for them, or if a peer skipped them via a Raft snapshot and cannot tell that
	// they held no writes.
	if own.Index == 0 || oldest.index == 0 && (own.WritingBase || s.tracker.someoneLacks(status)) {
		oldest = write{index: max(own.Index+1, status.FirstIndex), noticed: s.opener.surveyedAt}
	}
	// Takeovers are staggered by node ID. A failing node does not wait its turn, so that it notices a recovery.
	overdue := now-oldest.noticed >= takeOverAfter+time.Duration(s.opener.id.NodeID%3)*segmentInterval
	confirmed := s.backlog.sampleHash(status, own.Index)
	due := now >= s.next && (confirmed >= oldest.index || now-oldest.noticed >= hashWait)
	switch ready := oldest.index != 0 && oldest.index <= s.cfg.Group.Durable(); {
	case ready && (problems.ship != "" || due && (overdue || s.tracker.shipsFirst(status))):
		return s.ship(ctx, status)
	case problems.ship != "":
		return false, s.opener.probe(ctx)
	}
	return false, nil
}

// ship uploads the next segment, and reports whether more entries are waiting.
func (s *shipper) ship(ctx context.Context, status raftnode.Status) (more bool, err error) {
	own, writer, _ := s.tracker.state()
	began := s.cfg.Clock()
	first := own.Index + 1
	durable, err := s.opener.shippable(ctx, status, began-s.shippedAt > clonePause)
	if durable == 0 {
		return false, err
	}
	var since uint64
	if own.Index == 0 { // check whether another node has started the timeline in the meantime
		if err := s.reread(ctx); err != nil || s.tracker.report().Index != 0 {
			return true, err
		}
		first = status.FirstIndex
		since = status.FirstIndex - 1
	}
	s.backlog.sampleHash(status, own.Index)
	limit := min(s.cfg.segmentLimit(), cmp.Or(own.Usage.Quota/shares, Unlimited)) // it has to fit what pruning frees
	entries, size, err := readLog(s.cfg.Log, first, durable, limit)
	if len(entries) == 0 || err != nil {
		return false, err
	}
	last := entries[len(entries)-1].GetIndex()
	hashes := s.backlog.hashesOf(first, last)
	if status.Corrupt != "" {
		hashes = nil
	}
	if _, err := writer.Append(ctx, entries, hashes); err != nil {
		return false, err
	}
	s.shippedAt = s.cfg.Clock()
	s.tracker.update(func(own *report, t *problemSet) {
		if !s.cfg.deletes() || t.prune != "" { // otherwise small segments are merged
			size += segmentCost
		}
		if last > own.Index {
			own.Index = last
			own.Since = max(own.Since, since)
			own.Replay += size
		}
	})
	if last == durable {
		s.next = began + segmentInterval
	}
	return last < durable, nil
}

// readLog returns the entries in [first, last], stopping after about limit bytes. It returns fewer, or none, if the log
// has just been truncated.
func readLog(log Log, first, last uint64, limit int64) (entries []*pb.Entry, size int64, _ error) {
	for next := first; next <= last && size < limit; next = first + uint64(len(entries)) {
		part, err := log.Entries(next, last+1, uint64(min(readBytes, limit)))
		if errors.Is(err, raft.ErrCompacted) {
			break
		}
		if err != nil {
			return nil, 0, err
		}
		for _, e := range part {
			size += raftlog.EntrySize(e)
		}
		entries = append(entries, part...)
	}
	return entries, size, nil
}

// awaitGap handles a local log that no longer holds the next entry to archive. It gives other nodes time to ship that
// entry, and otherwise declares a gap. It reports whether the archive has advanced.
func (s *shipper) awaitGap(
	ctx context.Context, status raftnode.Status, archived uint64, failing bool,
) (more bool, _ error) {
	now, resume := s.cfg.Clock(), status.FirstIndex-1
	if s.stuckAt != archived {
		s.stuckAt = archived
		s.stuckFrom = now
	}
	due := s.cfg.Group.Durable() >= resume && (now-s.stuckFrom >= gapAfter || !s.tracker.othersMayShip(status))
	if !due && !failing {
		return false, nil
	}
	if err := s.opener.probe(ctx); err != nil || !due {
		// Never declare a gap during an outage: the other nodes have had no chance to ship.
		return false, err
	}
	if err := s.reread(ctx); err != nil {
		return false, err
	}
	if s.tracker.report().Index == archived {
		s.cfg.Logger.Error("the archive has a gap: these entries left the log before they were archived. Times "+
			"from there to the next base snapshot cannot be restored", zap.Uint64("first", archived+1),
			zap.Uint64("last", resume))
		s.tracker.advance(progress{Index: resume, Since: resume})
	}
	return true, nil
}

// reread reloads the progress from the object store, in case a report was lost.
func (s *shipper) reread(ctx context.Context) error {
	stored, err := s.opener.storedProgress(ctx)
	if err == nil {
		s.tracker.advance(stored)
	}
	return err
}

// flush ships the remaining writes at shutdown, unless the object store is already failing.
func (s *shipper) flush(ctx context.Context) {
	brief, cancel := context.WithTimeout(ctx, stopWait)
	defer cancel()
	if s.retry.Delay == 0 && s.opener.stage == stageOpen && s.backlog.oldest().index == 0 { // otherwise ship checks
		_ = s.opener.checkClone(brief) // best effort
	}
	for s.retry.Delay == 0 {
		status := s.cfg.Group.Status()
		more, err := s.opener.step(ctx, status, s.backlog.oldest().index != 0)
		if own, writer, _ := s.tracker.state(); !more && err == nil {
			oldest := s.backlog.update(status, own.Index)
			if writer == nil || s.cfg.isHalted() || oldest.index < status.FirstIndex {
				return
			}
			if oldest.index <= s.cfg.Group.Timeline().End() {
				_, err = s.ship(ctx, status)
			} else if !await.Sleep(brief, StepInterval/4) {
				err = errors.New("a majority has not synced them")
			}
		}
		if err != nil || ctx.Err() != nil {
			s.cfg.Logger.Warn("failed to archive the last writes before stopping", zap.Error(cmp.Or(err, ctx.Err())))
			return
		}
	}
}
