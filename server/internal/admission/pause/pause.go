// Package pause implements CLIENT PAUSE, which delays all calls, or only writes, until a deadline.
package pause

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"redoubt/internal/cluster/load"
	"redoubt/server/internal/socket/connection"
)

// State is the pause of one server. The zero value pauses nothing. It is safe for concurrent use.
type State struct {
	mode     atomic.Int32 // a Mode; every request reads it, so it is not under the lock
	oneShard atomic.Bool  // the other shards are not paused
	writing  atomic.Int64 // write requests between Enter and their leave function

	mu      sync.Mutex
	until   time.Time
	by      load.Client                      // that has last begun or extended the pause
	held    time.Time                        // when the pause first delayed a call; zero if it has not
	changed chan struct{}                    // closed when mode or until changes
	parked  map[*connection.Parking]struct{} // clients in Park; they are woken when changed is closed
}

// Mode says which calls are paused.
type Mode int32

// The modes, from the weakest to the strongest.
const (
	None Mode = iota
	Writes
	All
)

// Holds reports whether the pause blocks a call. write is set if the call is a write.
func (p *State) Holds(write bool) bool {
	mode := p.Mode()
	return mode == All || mode == Writes && write
}

// HoldsRouted reports whether the pause also applies to calls that other shards have routed here. It does not if those
// shards are paused too: they hold their own clients, and wait for the calls that they have already passed on.
func (p *State) HoldsRouted() bool { return p.oneShard.Load() }

// Set begins or extends a pause, which covers all shards unless oneShard is set. As in Redis, the mode never becomes
// weaker and the deadline never earlier.
func (p *State) Set(mode Mode, until time.Time, by load.Client, oneShard bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !time.Now().Before(p.until) {
		p.mode.Store(int32(None))
		p.held = time.Time{}
	}
	if p.Mode() == None || until.After(p.until) {
		p.until = until
		p.by = by
		p.oneShard.Store(oneShard)
	}
	p.mode.Store(int32(max(mode, p.Mode())))
	p.signal()
}

// End ends the pause. It clears the deadline too, for clients that have seen the pause and are about to wait.
func (p *State) End() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.mode.Store(int32(None))
	p.until = time.Time{}
	p.signal()
}

// Holding returns how long ago the current pause first delayed a call, or 0, and who has asked for the pause. The
// clients may have timed out since.
func (p *State) Holding() (time.Duration, load.Client) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.held.IsZero() || !time.Now().Before(p.until) {
		return 0, load.Client{}
	}
	return time.Since(p.held), p.by
}

func (p *State) noteHeld() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.held.IsZero() {
		p.held = time.Now()
	}
}

func (p *State) signal() {
	if p.changed != nil {
		close(p.changed)
		p.changed = nil
	}
	for client := range p.parked {
		client.Wake()
	}
}

// remaining returns how long the pause lasts, and a channel that is closed when the pause changes.
func (p *State) remaining() (time.Duration, <-chan struct{}) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.changed == nil {
		p.changed = make(chan struct{})
	}
	return time.Until(p.until), p.changed
}

// expire ends the pause if its time is over.
func (p *State) expire() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !time.Now().Before(p.until) {
		p.mode.Store(int32(None))
		p.signal()
	}
}

// AwaitEnd waits until nothing is paused, or the context is done.
func (p *State) AwaitEnd(ctx context.Context) {
	for p.Mode() != None && ctx.Err() == nil {
		left, changed := p.remaining()
		select {
		case <-changed:
		case <-time.After(left):
			p.expire()
		case <-ctx.Done():
		}
	}
}

// Enter waits until a request without a connection, such as one over HTTP, may be executed. If ok is set, the caller
// must call leave when the request has finished. Otherwise the context is done, and the request is still paused.
func (p *State) Enter(ctx context.Context, write bool) (leave func(), ok bool) {
	var writes int64
	if write {
		writes = 1
	}
	for {
		p.writing.Add(writes) // before the check, so that a pause that begins now waits for the request
		if !p.Holds(write) {
			return func() { p.writing.Add(-writes) }, true
		}
		p.writing.Add(-writes)
		p.noteHeld()
		p.AwaitEnd(ctx)
		p.expire() // AwaitEnd ignores the deadline once the context is done
		if ctx.Err() != nil && p.Holds(write) {
			return nil, false
		}
	}
}

// Park blocks a connection until the pause changes or ends, or the context is done. It returns false if the client has
// disconnected.
func (p *State) Park(ctx context.Context, client *connection.Parking) bool {
	p.noteHeld()
	p.mu.Lock()
	if !time.Now().Before(p.until) { // the pause has ended since the client checked
		p.mu.Unlock()
		p.expire()
		return true
	}
	if p.parked == nil {
		p.parked = map[*connection.Parking]struct{}{}
	}
	p.parked[client] = struct{}{}
	until := p.until
	p.mu.Unlock()
	defer context.AfterFunc(ctx, client.Wake)()
	reason := client.Park(until)
	p.mu.Lock()
	delete(p.parked, client)
	p.mu.Unlock()
	if reason == connection.TimedOut {
		p.expire()
	}
	return reason != connection.ClientGone
}

// Mode returns which calls are paused.
func (p *State) Mode() Mode { return Mode(p.mode.Load()) }

// drainInterval is how often Drain polls.
const drainInterval = time.Millisecond

// Drain waits until busy returns false, or the pause ends. CLIENT PAUSE uses it to wait for the calls that began before
// the pause. A stop of the server does not end the wait, because those calls still take effect.
func (p *State) Drain(busy func() bool) {
	for busy() && p.Mode() != None {
		time.Sleep(drainInterval)
		p.expire()
	}
}

// Writing reports whether a write request that has passed Enter is still in progress.
func (p *State) Writing() bool { return p.writing.Load() > 0 }
