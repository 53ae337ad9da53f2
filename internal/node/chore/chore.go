// Package chore logs the commands that a node issues on its own, such as expiry sweeps and evictions.
package chore

import (
	"errors"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"redoubt/fsm"
	"redoubt/internal/resp"
)

// The pause after a refusal doubles from pauseMin to pauseMax.
const pauseMin, pauseMax = 100 * time.Millisecond, time.Minute

var (
	errRefused = errors.New("the log has refused the call")
	errPaused  = errors.New("the log has recently refused this command")
)

// Proposer logs internal commands. No client sees their errors, and the cause of a refusal usually persists. Without a
// backoff the node would log a refused command again at once, and keep all nodes busy.
type Proposer struct {
	write  func(*fsm.Request) error
	clock  func() time.Duration
	logger *zap.Logger

	mu     sync.Mutex
	pauses map[string]pause // by command name
}

type pause struct{ length, end time.Duration }

// NewProposer returns a proposer that executes its requests with write. clock must be monotonic.
func NewProposer(write func(*fsm.Request) error, clock func() time.Duration, logger *zap.Logger) *Proposer {
	return &Proposer{write: write, clock: clock, logger: logger, pauses: map[string]pause{}}
}

// Log logs calls of one command, and returns the reply to the last call. If the state machine refuses one of them, Log
// warns the operator, and does not log that command for a while.
func (p *Proposer) Log(calls ...fsm.Call) (reply resp.Reply, err error) {
	name := string(calls[0].Args[0])
	if p.isPaused(name) {
		return reply, errPaused
	}
	req := &fsm.Request{Calls: calls, Users: fsm.Unchecked}
	if err := p.write(req); err != nil {
		return reply, err
	}
	for _, reply = range req.Replies {
		if reply.IsError() {
			p.logger.Warn("the state machine has refused an internal command; retrying after a pause",
				zap.String("command", name), zap.String("reply", reply.Text), zap.Duration("pause", p.backOff(name)))
			return reply, errRefused
		}
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.pauses, name)
	return reply, nil
}

func (p *Proposer) isPaused(name string) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	last, found := p.pauses[name]
	return found && p.clock() < last.end
}

// backOff begins the next pause of a command, and returns its length.
func (p *Proposer) backOff(name string) time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	length := min(max(2*p.pauses[name].length, pauseMin), pauseMax)
	p.pauses[name] = pause{length, p.clock() + length}
	return length
}

// SweepMax limits the expired keys that one log entry deletes.
const SweepMax = 512

// SweepCall returns the call that deletes up to limit expired keys.
func SweepCall(limit int64) fsm.Call {
	return fsm.Call{Args: [][]byte{[]byte("SWEEPEXPIRED"), strconv.AppendInt(nil, limit, 10)}}
}

// Sweeper deletes expired keys through the log.
//
// Before gate.BoundedChores only the number of keys bounds a sweep, and the state machine refuses a sweep whose keys have too
// many bytes. After a refusal the sweeper asks for a single key, and doubles its limit with each success.
type Sweeper struct {
	Proposer  *Proposer
	reduction atomic.Int64 // how far the limit of the next sweep is below SweepMax
}

// Sweep deletes one batch of expired keys, and reports whether it found any.
func (s *Sweeper) Sweep() (found bool, err error) {
	limit := SweepMax - s.reduction.Load()
	reply, err := s.Proposer.Log(SweepCall(limit))
	if err == nil {
		s.reduction.Store(max(SweepMax-2*limit, 0))
	} else if errors.Is(err, errRefused) {
		s.reduction.Store(SweepMax - 1)
	}
	return err == nil && reply.Int > 0, err
}

// AdvanceTime logs an entry, which brings the time of the state up to the present. The entry is a sweep, or an empty one
// while sweeps are paused.
func (s *Sweeper) AdvanceTime() error {
	_, err := s.Sweep()
	switch {
	case errors.Is(err, errRefused):
		return nil
	case errors.Is(err, errPaused):
		return s.Proposer.write(&fsm.Request{Calls: []fsm.Call{SweepCall(0)}, Users: fsm.Unchecked})
	}
	return err
}
