package node

import (
	"context"
	"errors"
	"fmt"
	"time"

	"go.uber.org/zap"

	"redoubt/fsm"
	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/redis/resp"
	"redoubt/internal/storage/bulk"
	"redoubt/internal/system/await"
)

// checkStepBytes is roughly how much fsm.Machine.Check reads between two pauses.
const checkStepBytes = 1 << 20

// scrubber verifies the checksums of all rows, once after startup and on RAFT VERIFY. The state hashes that replicas
// compare are updated incrementally, so they do not reveal rows that were later damaged on disk.
type scrubber struct {
	check func(pause func() error) (fsm.Position, error)
	group interface {
		MarkCorrupt(why string)
		Fail(err error)
	}
	isShort  func() bool // of disk space
	restored func() bool // see replica.Replica.Restored
	bulk     *bulk.Budget
	closing  context.Context
	logger   *zap.Logger
}

// runOnce verifies the state in the background, unless it was verified as a snapshot. A verification keeps deleted rows
// on disk, so it starts over after a shortage of space.
func (s *scrubber) runOnce() {
	start := time.Now()
	var pos fsm.Position
	var err error
	await.Until(s.closing, time.Second, func() bool {
		err = context.Canceled
		if !s.restored() && !s.isShort() {
			pos, err = s.verifySlowly()
		}
		return s.restored() || !errors.Is(err, context.Canceled)
	})
	if err == nil {
		s.logger.Info("state checked", zap.Uint64("index", pos.Index), zap.Duration("took", time.Since(start)))
	} else if s.restored() {
		s.logger.Info("state checked on receipt of its snapshot")
	}
}

// verifySlowly sleeps for as long as it works, and so uses at most half a CPU.
func (s *scrubber) verifySlowly() (fsm.Position, error) {
	worked := time.Now()
	return s.verify(func() error {
		if !await.Sleep(s.closing, time.Since(worked)) || s.isShort() {
			return context.Canceled
		}
		s.bulk.Take(checkStepBytes)
		worked = time.Now()
		return nil
	})
}

// verify checks all rows against their checksums. A mismatch marks the node as corrupt, and a read error stops it.
// verify returns early if a snapshot replaces the state, since snapshots are verified on receipt.
func (s *scrubber) verify(pause func() error) (fsm.Position, error) {
	pos, err := s.check(pause)
	var corrupt *fsm.CorruptError
	switch {
	case errors.As(err, &corrupt):
		s.group.MarkCorrupt(fmt.Sprintf("at log index %d, %v", pos.Index, corrupt))
	case err == nil, errors.Is(err, fsm.ErrClosed), errors.Is(err, context.Canceled),
		errors.Is(err, context.DeadlineExceeded):
	default:
		s.group.Fail(fmt.Errorf("check the state: %w", err))
	}
	return pos, err
}

// command implements RAFT VERIFY, which only yields to the log.
func (s *scrubber) command(ctx context.Context) resp.Reply {
	pos, err := s.verify(func() error {
		s.bulk.Take(checkStepBytes)
		return errors.Join(ctx.Err(), s.closing.Err())
	})
	var corrupt *fsm.CorruptError
	switch {
	case errors.As(err, &corrupt):
		return nodeinfo.ErrorReply(nodeinfo.ErrCorrupt)
	case err != nil:
		return resp.NewError("ERR check failed: " + err.Error())
	}
	return resp.NewInt(int64(pos.Index))
}
