package daemon

import (
	"io"
	"sync/atomic"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"

	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/operator/advice"
)

// logJSON is the machine-readable log format.
const logJSON = "json"

// newLogger returns the logger of the process, and its sink, which the caller must close.
func (p *process) newLogger(level zap.AtomicLevel) (*zap.Logger, *sink) {
	enc := zap.NewProductionEncoderConfig()
	enc.EncodeTime = zapcore.ISO8601TimeEncoder
	enc.EncodeDuration = zapcore.StringDurationEncoder
	encoder := zapcore.NewJSONEncoder(enc)
	dropped := `{"level":"warn","msg":"` + linesDropped + `"}`
	if p.logFormat != logJSON {
		enc.EncodeLevel = zapcore.CapitalLevelEncoder
		encoder = zapcore.NewConsoleEncoder(enc)
		dropped = linesDropped
	}
	to := p.env.Stderr()
	if p.log != nil {
		to = p.log
	}
	out := newSink(to, dropped)
	return zap.New(zapcore.NewCore(encoder, out, level), zap.WithFatalHook(fatalHook(p.onFatal))), out
}

const (
	sinkLines   = 4096
	sinkTimeout = time.Second

	linesDropped = "log lines dropped because the log was not read in time"
)

// sink writes log lines from a goroutine of its own, so that logging never blocks: a pipe that nobody reads
// must not delay heartbeats. It drops lines while the queue is full.
type sink struct {
	lines   chan []byte
	flush   chan chan struct{}
	closed  chan struct{}
	dropped atomic.Int64
}

func newSink(out io.Writer, dropped string) *sink {
	s := &sink{lines: make(chan []byte, sinkLines), flush: make(chan chan struct{}), closed: make(chan struct{})}
	go func() {
		for {
			select {
			case <-s.closed:
				return
			case line := <-s.lines:
				_, _ = out.Write(line) // there is no place to report an error
			case done := <-s.flush:
				for len(s.lines) > 0 {
					_, _ = out.Write(<-s.lines)
				}
				close(done)
			}
			if n := s.dropped.Swap(0); n > 0 {
				_, _ = io.WriteString(out, dropped+"\n")
			}
		}
	}()
	return s
}

// Write implements zapcore.WriteSyncer.
func (s *sink) Write(line []byte) (int, error) {
	select {
	case s.lines <- []byte(nodeinfo.InFlags(string(line))):
	default:
		s.dropped.Add(1)
	}
	return len(line), nil
}

// Sync implements zapcore.WriteSyncer. It gives up after a second.
func (s *sink) Sync() error {
	done := make(chan struct{})
	limit := time.After(sinkTimeout)
	select {
	case s.flush <- done:
	case <-s.closed:
		return nil
	case <-limit:
		return nil
	}
	select {
	case <-done:
	case <-limit:
	}
	return nil
}

// close writes out the queued lines. Later ones are dropped.
func (s *sink) close() {
	_ = s.Sync()
	close(s.closed)
}

// logFailure logs the error with which the process ends.
func (p *process) logFailure(err error) {
	logger, out := p.newLogger(zap.NewAtomicLevel())
	logger.Error("failed", zap.String("error", advice.Explain(err)))
	out.close()
}
