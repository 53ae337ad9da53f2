package daemon

import (
	"errors"
	"fmt"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"

	"redoubt"
	"redoubt/internal/operator/advice"
	"redoubt/internal/storage/damage"
	"redoubt/internal/system/await"
)

// A self-healing node that has found damage replaces its process by a new one with the same arguments. That needs no
// supervisor, and leaves nothing behind of a storage engine that hangs or has panicked.

const (
	// backoffVariable passes the backoff to the next process.
	backoffVariable = "_REDOUBT_RESTART_BACKOFF"
	// restartGapMin and restartGapMax bound the backoff, which is the time from one start to the next. A process that
	// has lived longer resets it.
	restartGapMin, restartGapMax = time.Second, 16 * time.Second
	// closeTimeout bounds the wait for a damaged node to close.
	closeTimeout = 3 * time.Second
)

func needsRestart(err error) bool {
	return errors.As(err, new(*damage.Marked)) || errors.Is(err, damage.ErrSuperseded)
}

func isRemoval(err error) bool { return errors.As(err, new(*redoubt.RemovedError)) }

// restartPause advances the backoff, and returns how long a process of the given age waits before it restarts. The
// first restart is immediate.
func restartPause(backoff *await.Backoff, age time.Duration) time.Duration {
	if backoff.Delay == 0 || age > restartGapMax {
		backoff.Delay = restartGapMin
		return 0
	}
	return max(backoff.Next(restartGapMin, restartGapMax)-age, 0)
}

// restart replaces the process. It returns only if that fails.
func (p *process) restart(cause error) error {
	p.resetSignals()
	var backoff await.Backoff
	inherited, _ := p.env.LookupEnv(backoffVariable)
	backoff.Delay, _ = time.ParseDuration(inherited) // the first process has none
	pause := restartPause(&backoff, time.Since(p.started))
	logger, out := p.newLogger(zap.NewAtomicLevel())
	switch {
	case isRemoval(cause):
		logger.Warn("this node was removed, and restarts in order to ask whether it was added again",
			zap.Duration("after", pause))
	case errors.Is(cause, damage.ErrSuperseded):
		logger.Error("restarting in order to stop serving", zap.Error(cause), zap.Duration("after", pause))
	default:
		logger.Error("restarting in order to heal", zap.Error(cause), zap.Duration("after", pause))
	}
	out.close()
	time.Sleep(pause)
	err := p.env.Restart(backoffVariable, backoff.Delay.String())
	return fmt.Errorf("%w; the restart has failed: %v", cause, err)
}

// closeForRestart closes the node, which ties the damage marker to the current files, and disconnects its clients.
func (r *running) closeForRestart() {
	if isRemoval(r.node.Err()) { // the files are sound, so the node stops gracefully
		return
	}
	r.resetSignals()
	closed := make(chan any, 1)
	go func() {
		defer func() { closed <- recover() }() // Pebble panics if its directory is gone
		_ = r.node.Close()                     // the error only repeats the known damage
		_ = r.server.Close()
	}()
	select {
	case <-closed:
	case <-time.After(closeTimeout):
	}
}

// fatalHook is called with the fields of a fatal log entry.
type fatalHook func([]zapcore.Field)

// OnWrite implements zapcore.CheckWriteHook.
func (h fatalHook) OnWrite(_ *zapcore.CheckedEntry, fields []zapcore.Field) { h(fields) }

// onFatal ends the process after a fatal error of the storage engine, or restarts it.
func (p *process) onFatal(fields []zapcore.Field) {
	for _, field := range fields {
		if err, ok := field.Interface.(error); ok && needsRestart(err) {
			p.env.Exit(advice.Report(p.env.Stderr(), p.restart(err)))
		}
	}
	p.env.Exit(1)
}
