package search

import (
	"iter"
	"runtime"
)

// pausable is a suspendable iterator, run in a goroutine that alternates with its caller. iter.Pull cannot be used: it
// crashes the process if a caller is locked to its OS thread, which an embedding application's goroutines may be.
type pausable[T any] struct {
	values iter.Seq[T]
	resume chan func(T) bool // nil until the first stretch
	paused chan any          // carries the cause of a panic, or nil
	ended  bool
}

// run passes the next values to take until that returns false, and reports whether more may follow. A panic of the
// iteration continues in the caller.
func (p *pausable[T]) run(take func(T) bool) (more bool) {
	switch {
	case p.ended:
		return false
	case p.resume == nil:
		p.resume = make(chan func(T) bool)
		p.paused = make(chan any)
		go p.iterate(take)
	default:
		p.resume <- take
	}
	if cause := <-p.paused; cause != nil {
		panic(cause)
	}
	return !p.ended
}

func (p *pausable[T]) iterate(take func(T) bool) {
	defer func() {
		p.ended = true
		p.paused <- recover()
	}()
	for v := range p.values {
		if take(v) {
			continue
		}
		p.paused <- nil
		take = <-p.resume
		if take == nil {
			runtime.Goexit() // after a return, the iteration might still read from a state that is gone
		}
	}
}

// stop ends the iteration. It may be called more than once.
func (p *pausable[T]) stop() {
	if p.resume != nil {
		p.run(nil)
	}
	p.ended = true
}
