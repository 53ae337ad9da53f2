package scenario

import (
	"context"
	"errors"
	"io"
	"os"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"redoubt/internal/system/await"
	"redoubt/test/internal/simdisk"
	"redoubt/test/internal/simnet"
	"redoubt/test/nodetest"
)

// killed is the exit code after a fatal signal.
const killed = -1

// run is a nodetest.Run. It lasts across the restarts of its process, as a pid does.
type run struct {
	machine *machine
	in      nodetest.Invocation
	current *process // guarded by machine.mu
	code    chan int
	writing await.Mutex // both streams may have the same writer
}

func (r *run) Wait() int { return <-r.code }

func (r *run) Signal(sig syscall.Signal) error {
	r.machine.mu.Lock()
	defer r.machine.mu.Unlock()
	switch {
	case r.current.dead.Load():
		return os.ErrProcessDone
	case sig == syscall.SIGSTOP || sig == syscall.SIGCONT:
		return errors.New("only a real process can be paused")
	case !r.current.deliver(sig):
		r.machine.exit(r.current, killed)
	}
	return nil
}

// process is a process.Process that consists of goroutines.
//
// Goroutines cannot be killed, yet a dead process must have no effect: it must not acknowledge a write that its files
// lack, nor touch the files of its successor. A process therefore ends in two steps.
//
//  1. isolate cuts off its output, its archive and its sockets, and only then moves it to a private copy of its files.
//     For everybody else, the process has ended.
//  2. reap stops it gracefully in that isolation, to reclaim its goroutines and memory.
type process struct {
	run       *run
	variables []string
	sockets   *simnet.Stack
	files     *simdisk.Mount
	returned  chan struct{} // closed when the main goroutine has ended
	dead      atomic.Bool

	mu       sync.Mutex
	handlers map[chan<- os.Signal][]os.Signal
	owned    []func()
}

func (p *process) isolate() {
	p.dead.Store(true)
	p.sockets.Close()
	p.files.Detach()
}

// reap reports whether the process could be stopped.
func (p *process) reap() (clean bool) {
	p.deliver(syscall.SIGTERM)
	awaitBriefly(p.returned)
	p.mu.Lock()
	owned := p.owned
	p.owned = nil
	p.mu.Unlock()
	clean = true
	for _, release := range slices.Backward(owned) {
		released := make(chan struct{})
		go func() {
			defer func() { _ = recover() }() // a damaged engine may panic, and a real process would never close it
			release()
			close(released)
		}()
		clean = awaitBriefly(released) && clean
	}
	if clean { // otherwise an engine may still be using the files
		p.files.Release()
	}
	return clean
}

func awaitBriefly(done <-chan struct{}) bool {
	ctx, cancel := context.WithTimeout(context.Background(), lingerMax)
	defer cancel()
	return await.Receive(ctx, done)
}

// deliver reports whether the process handles a signal.
func (p *process) deliver(sig os.Signal) (handled bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for c, signals := range p.handlers {
		if slices.Contains(signals, sig) {
			handled = true
			select {
			case c <- sig:
			default:
			}
		}
	}
	return handled
}

func (p *process) Notify(c chan<- os.Signal, signals ...os.Signal) {
	p.mu.Lock()
	p.handlers[c] = signals
	p.mu.Unlock()
	if p.dead.Load() {
		p.deliver(syscall.SIGTERM)
	}
}

func (p *process) StopNotify(c chan<- os.Signal) {
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.handlers, c)
}

func (p *process) Own(release func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.owned = append(p.owned, release)
}

func (p *process) Exit(code int) {
	m := p.run.machine
	m.mu.Lock()
	defer m.mu.Unlock()
	m.exit(p, code)
	runtime.Goexit()
}

func (p *process) Restart(variable, value string) error {
	time.Sleep(time.Millisecond) // a loop of restarts must not stop the clock
	m := p.run.machine
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.end(p) {
		p.run.in.Env = append(p.run.in.Env, variable+"="+value)
		m.exec(p.run)
	}
	runtime.Goexit()
	return nil
}

func (p *process) Environ() []string { return slices.Clone(p.variables) }

func (p *process) LookupEnv(name string) (string, bool) {
	for _, variable := range slices.Backward(p.variables) {
		if value, found := strings.CutPrefix(variable, name+"="); found {
			return value, true
		}
	}
	return "", false
}

// The Go runtime belongs to the test.
func (*process) TuneScheduler(context.Context) {}
func (*process) TuneGC(context.Context, int64) {}

func (p *process) Stdin() io.Reader {
	if p.run.in.Stdin == nil {
		return strings.NewReader("")
	}
	return p.run.in.Stdin
}

func (p *process) Stdout() io.Writer { return output{process: p, to: p.run.in.Stdout} }
func (p *process) Stderr() io.Writer { return output{process: p, to: p.run.in.Stderr} }

// output is a standard stream, which ends with its process.
type output struct {
	process *process
	to      io.Writer
}

func (o output) Write(b []byte) (int, error) {
	o.process.run.writing.Lock()
	defer o.process.run.writing.Unlock()
	if o.to == nil || o.process.dead.Load() {
		return len(b), nil
	}
	defer o.process.run.machine.announce(string(b))
	return o.to.Write(b)
}
