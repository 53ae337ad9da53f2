package connection

import (
	"runtime"
	"slices"
	"sync"
)

// writers are a few goroutines that write pushed messages. They go from one client with a queue to the next, and
// write what its socket accepts without blocking. A message to many clients therefore does not cost a goroutine for
// each, and messages that accumulate for a client go out in one write. A client whose socket is full gets a
// goroutine of its own, and delays no other client.
type writers struct {
	mu      sync.Mutex
	waiting []*Output // Expedite may have emptied the queues of some
	running int
}

// batchClients is how many clients a writer takes at a time. One writer suffices for up to that many.
const batchClients = 16

// add schedules an Output's queue for writing.
func (w *writers) add(o *Output) {
	w.mu.Lock()
	w.waiting = append(w.waiting, o)
	more := w.running == 0 || len(w.waiting) > batchClients && w.running < runtime.GOMAXPROCS(0)
	if more {
		w.running++
	}
	w.mu.Unlock()
	if more {
		go w.run()
	}
}

// run writes until no client waits.
func (w *writers) run() {
	var batch [batchClients]*Output
	for {
		n := w.take(batch[:])
		if n == 0 {
			return
		}
		for i, o := range batch[:n] {
			batch[i] = nil
			if o.writeSome() {
				w.add(o)
			}
		}
	}
}

// take takes clients from the front of the list. If there are none, the writer has to end.
func (w *writers) take(batch []*Output) int {
	w.mu.Lock()
	defer w.mu.Unlock()
	n := copy(batch, w.waiting)
	w.waiting = slices.Delete(w.waiting, 0, n)
	if n == 0 {
		w.running--
	}
	return n
}

// writeSome performs one non-blocking write, and reports whether output remains. If the socket would block, it hands
// the client to a drain goroutine.
func (o *Output) writeSome() (more bool) {
	o.turn.Lock()
	defer o.turn.Unlock()
	if !o.pooled.Load() {
		return false
	}
	piece, ok := o.nextPiece()
	if !ok {
		return false
	}
	n, unflushed := o.try(piece)
	if n > 0 {
		o.wrote(n)
	}
	if piece == nil || unflushed || n < len(piece) { // the socket is full or broken
		o.pooled.Store(false)
		go o.drain()
		return false
	}
	_, more = o.nextPiece()
	return more
}

// expeditedPieces bounds the work of Expedite for a client that is receiving a long reply.
const expeditedPieces = 8

// Expedite writes what was pushed, instead of leaving that to the writers. It does not wait for a client that has a
// backlog. Any goroutine may call it.
func (o *Output) Expedite() {
	for range expeditedPieces {
		if !o.writeSome() {
			return
		}
	}
}
