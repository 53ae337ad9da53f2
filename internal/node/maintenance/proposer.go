// Package maintenance proposes the commands that a node issues on its own, such as expiry sweeps and evictions.
package maintenance

import (
	"errors"
	"sync"
	"time"

	"go.uber.org/zap"

	"redoubt/fsm"
	"redoubt/internal/redis/resp"
	"redoubt/internal/system/await"
)

// backoffMin and backoffMax bound the backoff after a rejected command.
const backoffMin, backoffMax = 100 * time.Millisecond, time.Minute

var (
	errRefused    = errors.New("the log has refused the command")
	errNoRoom     = errors.New("the command has to wait for disk space")
	errBackingOff = errors.New("the log has recently refused this command")
)

// Proposer proposes internal commands, backing off when one is rejected. No client sees these errors and their cause
// usually persists, so immediate retries would only keep every node busy.
type Proposer struct {
	write  func(*fsm.Request) error
	clock  func() time.Duration
	logger *zap.Logger

	mu       sync.Mutex
	backoffs map[string]await.Backoff // by command name
}

// NewProposer returns a proposer that executes its requests with write. clock must be monotonic.
func NewProposer(write func(*fsm.Request) error, clock func() time.Duration, logger *zap.Logger) *Proposer {
	return &Proposer{write: write, clock: clock, logger: logger, backoffs: map[string]await.Backoff{}}
}

// Log proposes calls of a single command and returns the last reply. If the state machine rejects any of them, Log logs
// a warning and backs off for that command.
func (p *Proposer) Log(calls ...fsm.Call) (resp.Reply, error) { return p.logWithin(0, calls) }

// logWithin is Log with an allowance: see fsm.Request.
func (p *Proposer) logWithin(allowance int64, calls []fsm.Call) (reply resp.Reply, err error) {
	name := string(calls[0].Args[0])
	if p.isBackingOff(name) {
		return reply, errBackingOff
	}
	req := &fsm.Request{Calls: calls, Users: fsm.Unchecked}
	req.Allowance = allowance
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
	delete(p.backoffs, name)
	return reply, nil
}

func (p *Proposer) isBackingOff(name string) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	last, found := p.backoffs[name]
	return found && p.clock() < last.RetryAt
}

// backOff starts the next backoff period for a command and returns its length.
func (p *Proposer) backOff(name string) time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	backoff := p.backoffs[name]
	backoff.Fail(p.clock(), backoffMin, backoffMax)
	p.backoffs[name] = backoff
	return backoff.Delay
}
