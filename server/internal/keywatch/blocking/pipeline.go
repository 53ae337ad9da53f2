package blocking

import (
	"context"
	"errors"
	"slices"
	"time"

	"redoubt/fsm"
	"redoubt/internal/command"
	"redoubt/internal/system/await"
)

const (
	// pausesMax limits the pauses per pipeline. Each costs two commit rounds, so workers that block again immediately
	// would otherwise make a pipeline as slow as separate calls.
	pausesMax = 8
	// pauseMax bounds a pause. Only the client of a node that is frozen, or under CLIENT PAUSE, takes that long.
	pauseMax = time.Second
	// pauseInterval is how often a pipeline checks whether it may continue.
	pauseInterval = time.Millisecond
	// elementsPerCall is how many elements a script is assumed to add. A trim that keeps them all takes nothing.
	elementsPerCall = 4
)

// Pipeline tracks the points at which a client's pipeline must pause for waiters. Redis serves waiters after each
// command, so they receive the element of an RPUSH even if a DEL follows. If both commands shared a log entry, waiters
// would never see it. The zero value is ready for a new pipeline.
//
// Whether a script takes elements only shows when it runs. Job queues add each job with a script, so pausing before
// every one would cost their producers most of their batching. Scripts therefore run optimistically:
//
//  1. Split lists the keys that the request may feed in the request itself, and so in the log.
//  2. All nodes roll back a script that is about to take from a listed key, and end the request before its unit.
//  3. After NoteYield, the pipeline pauses. The unit then runs alone and without a list, which ensures progress.
type Pipeline struct {
	pauses  int
	yielded bool            // the next unit has been rolled back
	fed     map[*queue]bool // the queues to which the last request may add elements
	due     bool            // their waiters are served before the next request
}

// Planned is a request that is about to be executed.
type Planned struct {
	*fsm.Request
	MayYield bool // its scripts can run optimistically
	Followed bool // the pipeline may continue with commands that Split does not see
}

// Split returns how many of a request's calls can stay in it. The caller must call Pause before the next request. It
// never splits a transaction, which may take back its own elements.
func (p *Pipeline) Split(q *Queues, r Planned, specOf func(call int) *command.Spec) int {
	repeated := p.yielded
	*p = Pipeline{pauses: p.pauses}
	r.Awaited = nil
	n := len(r.Calls)
	if q.keys.Load() == 0 || p.pauses == pausesMax {
		return n
	}
	if repeated {
		n = len(command.FirstUnit(r.Calls))
	}
	followed, last := r.Followed || n < len(r.Calls), n-1
	for !followed && last > 0 && !r.mayRemove(last, specOf(last)) {
		last--
	}
	if !followed && last == 0 {
		return n
	}
	optimistic := false
	for first := 0; first <= last && first < n; {
		end := first + len(command.FirstUnit(r.Calls[first:]))
		for i := first; i < end && len(p.fed) > 0; i++ {
			if r.MayYield && r.runsScript(i, specOf(i)) {
				optimistic = true
			} else if r.mayRemove(i, specOf(i)) && p.concernsFed(q, &r.Calls[i], specOf(i)) {
				n = first
			}
		}
		for ; first < min(end, n); first++ {
			p.NoteCall(q, specOf(first), r.Calls[first].DB, r.Calls[first].Args)
		}
	}
	p.due = p.due && (r.Followed || n < len(r.Calls))
	if repeated && p.due {
		p.pauses-- // the pauses before and after a repeated unit count as one
	}
	if optimistic {
		r.Awaited = p.encodeFed(n)
	}
	return n
}

func (r *Planned) runsScript(call int, spec *command.Spec) bool {
	spec, _ = spec.Unwrap(r.Calls[call].Args)
	return !r.Calls[call].Read && spec.Flags&command.RunsScript != 0
}

// mayRemove is Spec.MayRemoveNew, but assumes the worst of a script.
func (r *Planned) mayRemove(call int, spec *command.Spec) bool {
	if r.Calls[call].Read {
		return false
	}
	spec, args := spec.Unwrap(r.Calls[call].Args)
	return spec.Flags&command.RunsScript != 0 || spec.MayRemoveNew(args, len(r.Calls))
}

// concernsFed reports whether a call concerns one of the queues that were fed.
func (p *Pipeline) concernsFed(q *Queues, call *fsm.Call, spec *command.Spec) bool {
	if spec.Name == "FLUSHALL" || spec.Name == "FLUSHDB" {
		return true
	}
	return slices.ContainsFunc(spec.CallKeys(call.Args), func(key command.Key) bool {
		return p.fed[q.find(call.DB, call.Args[key.Index])]
	})
}

// NoteCall makes the pipeline pause after the current request if one of its calls may add elements for a waiter.
func (p *Pipeline) NoteCall(q *Queues, spec *command.Spec, db int, args [][]byte) {
	if q.keys.Load() == 0 || p.pauses == pausesMax || spec.Run == nil || !spec.MayWrite(args) {
		return
	}
	for _, key := range spec.CallKeys(args) {
		k := q.find(db, args[key.Index])
		if k == nil || key.Flags&(command.KeyInsert|command.KeyUpdate) == 0 {
			continue
		}
		if p.fed == nil {
			p.fed = map[*queue]bool{}
		}
		p.fed[k] = true
		p.due = true
	}
}

func (p *Pipeline) encodeFed(calls int) []byte {
	hashes := make([]uint64, 0, len(p.fed))
	for k := range p.fed {
		hashes = append(hashes, command.AwaitedHash(k.db, []byte(k.key)))
	}
	return command.EncodeAwaited(calls*elementsPerCall, hashes)
}

// NoteYield records that a script of the last request was rolled back.
func (p *Pipeline) NoteYield() {
	p.yielded = true
	p.due = true
}

// find returns the queue of a key, or nil.
func (q *Queues) find(db int, key []byte) *queue {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.queues[db][string(key)]
}

// Pause waits, if necessary, until the waiters that the last request has fed have taken what they can.
func (p *Pipeline) Pause(ctx context.Context, q *Queues) {
	if !p.due {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, pauseMax)
	defer cancel()
	for k := range p.fed {
		waiters := q.alert(k)
		for ctx.Err() == nil && q.hasDue(k, waiters) {
			await.Sleep(ctx, pauseInterval)
			if errors.Is(ctx.Err(), context.DeadlineExceeded) {
				q.markStalled(waiters)
			}
		}
	}
	p.due = false
	p.pauses++
	if ctx.Err() != nil {
		p.pauses = pausesMax
	}
}

// markStalled keeps a frozen or paused node from delaying every pipeline by pauseMax.
func (q *Queues) markStalled(waiters []*Waiter) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, w := range waiters {
		if w.state == remote && !w.stalled {
			for _, neighbour := range w.node.waiters {
				neighbour.stalled = true
			}
		}
		w.stalled = true
	}
}

// alert returns the waiters that match the key's current type, and wakes the XREAD clients among them.
func (q *Queues) alert(k *queue) (waiters []*Waiter) {
	found, err := q.peek([]*queue{k}, [][]string{nil})
	if err != nil {
		return nil
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	for at := k.waiters.Front(); at != nil; at = at.Next() {
		w := at.Value.(*Waiter)
		if w.state == starting || w.stalled || w.what.Kind != found[0].kind {
			continue
		}
		if w.what.Takes == 0 {
			w.newEntries = true
			w.parking.Wake()
		}
		waiters = append(waiters, w)
	}
	return waiters
}

// hasDue reports whether the queue's key holds data that is still due to any of the waiters.
func (q *Queues) hasDue(k *queue, waiters []*Waiter) bool {
	var groups []string
	for _, w := range waiters {
		if w.what.Group != nil {
			groups = append(groups, string(w.what.Group))
		}
	}
	slices.Sort(groups)
	found, err := q.peek([]*queue{k}, [][]string{slices.Compact(groups)})
	if err != nil {
		return false
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	return slices.ContainsFunc(waiters, func(w *Waiter) bool {
		switch {
		case w.state == done, q.isUnresponsive(w):
			return false
		case w.what.Takes == 0:
			return w.newEntries || w.reading
		}
		return found[0].has(w, found[0].count)
	})
}
