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
type Pipeline struct {
	pauses int
	fed    map[*queue]bool // the queues whose waiters are served before the next request
}

// Split returns how many of the calls can share one request. If it returns fewer than all, the caller must call Pause
// after executing them.
func (p *Pipeline) Split(q *Queues, calls []fsm.Call, specOf func(call int) *command.Spec) int {
	if len(calls) < 2 || q.keys.Load() == 0 || p.pauses == pausesMax {
		return len(calls)
	}
	removes := func(i int) bool { return specOf(i).MayRemoveNew(calls[i].Args, len(calls)) }
	last := len(calls) - 1
	for last > 0 && !removes(last) {
		last--
	}
	if last == 0 {
		return len(calls)
	}
	fed := map[*queue]bool{}
	for i, call := range calls[:last+1] {
		if call.Read {
			continue
		}
		keys := specOf(i).CallKeys(call.Args)
		isFed := func(key command.Key) bool { return fed[q.find(call.DB, call.Args[key.Index])] }
		if len(fed) > 0 && removes(i) && (keys == nil || slices.ContainsFunc(keys, isFed)) {
			p.fed = fed
			return i
		}
		for _, key := range keys {
			if k := q.find(call.DB, call.Args[key.Index]); k != nil &&
				key.Flags&(command.KeyInsert|command.KeyUpdate) != 0 {
				fed[k] = true
			}
		}
	}
	return len(calls)
}

// find returns the queue of a key, or nil.
func (q *Queues) find(db int, key []byte) *queue {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.queues[db][string(key)]
}

// Pause waits until the waiters that caused the last Split have taken what they can.
func (p *Pipeline) Pause(ctx context.Context, q *Queues) {
	if p.fed == nil {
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
	p.fed = nil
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
