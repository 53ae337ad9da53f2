package blocking

import (
	"context"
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
//  3. NoteYield makes the pipeline pause. From then on Split assumes the worst of its scripts, which ensures progress.
type Pipeline struct {
	pauses  int
	yielded bool            // a script has been rolled back
	fed     map[*queue]bool // the queues to which the last request may add elements
	due     bool            // their waiters are served before the next request
}

// Split returns how many of a request's calls can stay in it. The caller must call Pause after executing them. It never
// splits a transaction, which may take back its own elements. mayYield reports whether scripts can run optimistically.
func (p *Pipeline) Split(q *Queues, req *fsm.Request, specOf func(call int) *command.Spec, mayYield bool) int {
	calls := req.Calls
	if len(calls) < 2 || q.keys.Load() == 0 || p.pauses == pausesMax {
		return len(calls)
	}
	removes := func(i int) bool {
		return !calls[i].Read && specOf(i).Run != nil && mayRemove(specOf(i), calls[i].Args, len(calls))
	}
	last := len(calls) - 1
	for last > 0 && !removes(last) {
		last--
	}
	if last == 0 {
		return len(calls)
	}
	p.fed = map[*queue]bool{}
	n, optimistic := len(calls), false
	for first := 0; first <= last && !p.due; {
		end := first + len(command.FirstUnit(calls[first:]))
		for i := first; i < end && len(p.fed) > 0; i++ {
			switch {
			case !removes(i) || !q.takesFrom(p.fed, &calls[i], specOf(i)):
			case mayYield && !p.yielded && runsScript(specOf(i), calls[i].Args):
				optimistic = true
			default:
				n = first
				p.due = true
			}
		}
		for ; first < end && !p.due; first++ {
			q.noteFed(p.fed, &calls[first], specOf(first))
		}
	}
	if optimistic {
		req.Internal.Awaited = p.encodeFed(n)
	}
	return n
}

func (p *Pipeline) encodeFed(calls int) []byte {
	hashes := make([]uint64, 0, len(p.fed))
	for k := range p.fed {
		hashes = append(hashes, command.AwaitedHash(k.db, []byte(k.key)))
	}
	return command.EncodeAwaited(calls, hashes)
}

// NoteYield records that a script of the last request was rolled back, after the given number of calls had run.
func (p *Pipeline) NoteYield(executed int) {
	p.yielded = true
	p.due = executed > 0
}

func runsScript(spec *command.Spec, args [][]byte) bool {
	spec, _ = spec.Unwrap(args)
	return spec.Flags&command.RunsScript != 0
}

// mayRemove is Spec.MayRemoveNew, but assumes the worst of a script.
func mayRemove(spec *command.Spec, args [][]byte, n int) bool {
	spec, args = spec.Unwrap(args)
	return runsScript(spec, args) || spec.MayRemoveNew(args, n)
}

// takesFrom reports whether a call that may remove elements concerns one of the queues that were fed.
func (q *Queues) takesFrom(fed map[*queue]bool, call *fsm.Call, spec *command.Spec) bool {
	if spec.Name == "FLUSHALL" || spec.Name == "FLUSHDB" {
		return true
	}
	return slices.ContainsFunc(spec.CallKeys(call.Args), func(key command.Key) bool {
		return fed[q.find(call.DB, call.Args[key.Index])]
	})
}

// noteFed records the queues to which a call may add elements.
func (q *Queues) noteFed(fed map[*queue]bool, call *fsm.Call, spec *command.Spec) {
	if call.Read || spec.Run == nil {
		return
	}
	for _, key := range spec.CallKeys(call.Args) {
		k := q.find(call.DB, call.Args[key.Index])
		if k != nil && key.Flags&(command.KeyInsert|command.KeyUpdate) != 0 {
			fed[k] = true
		}
	}
}

// find returns the queue of a key, or nil.
func (q *Queues) find(db int, key []byte) *queue {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.queues[db][string(key)]
}

// Pause waits until the waiters that caused the last Split have taken what they can.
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
		}
	}
	p.due = false
	p.pauses++
	if ctx.Err() != nil {
		p.pauses = pausesMax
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
		if w.state == starting || w.what.Kind != found[0].kind {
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
