package console

import (
	"context"
	"errors"
	"io"
	"os"
	"os/signal"
	"sync"
	"syscall"

	"redoubt/internal/system/process"
)

// ErrInterrupted is the error of work that a signal has ended.
var ErrInterrupted = errors.New("interrupted")

// UntilSignal returns a context that is canceled by SIGINT, SIGTERM and SIGHUP, so that commands can remove partial
// files. SIGHUP remains ignored under nohup.
func UntilSignal(p process.Process) context.Context {
	signals := []os.Signal{syscall.SIGINT, syscall.SIGTERM}
	if !signal.Ignored(syscall.SIGHUP) {
		signals = append(signals, syscall.SIGHUP)
	}
	ctx, stop := NotifyContext(p, make(chan os.Signal, 1), signals...)
	p.Own(stop) // it is needed until the process ends
	return ctx
}

// NotifyContext is like signal.NotifyContext, but for a Process. It receives from c until stop has returned.
func NotifyContext(p process.Process, c chan os.Signal, signals ...os.Signal) (_ context.Context, stop func()) {
	ctx, cancel := context.WithCancelCause(context.Background())
	p.Notify(c, signals...)
	var receiver sync.WaitGroup
	receiver.Go(func() {
		select {
		case sig := <-c:
			cancel(signalError(sig.String()))
		case <-ctx.Done():
		}
	})
	return ctx, func() {
		p.StopNotify(c)
		cancel(nil)
		receiver.Wait()
	}
}

// signalError is the name of the signal that has canceled a context.
type signalError string

func (e signalError) Error() string { return string(e) + " signal received" }
func (signalError) Unwrap() error   { return context.Canceled }

// Interruptible returns a reader of r that fails with ErrInterrupted once ctx is done.
func Interruptible(ctx context.Context, r io.Reader) io.Reader {
	return interruptible{ctx: ctx, r: r}
}

type interruptible struct {
	ctx context.Context
	r   io.Reader
}

func (i interruptible) Read(b []byte) (int, error) {
	if i.ctx.Err() != nil {
		return 0, ErrInterrupted
	}
	return i.r.Read(b)
}
