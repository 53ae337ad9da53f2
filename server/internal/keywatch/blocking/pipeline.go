package blocking

import (
	"bytes"
	"context"
	"maps"
	"slices"
	"time"
	"unicode"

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
	fed    []*queue // the queues whose waiters are served before the next request
}

// Split returns how many of the calls can share one request. If it returns fewer than all, the caller must call Pause
// after executing them. It never splits a transaction, which may take back its own elements.
func (p *Pipeline) Split(q *Queues, calls []fsm.Call, specOf func(call int) *command.Spec) int {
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
	fed := map[*queue]*fsm.Call{} // see noteFed
	for first := 0; first <= last; {
		end := first + len(command.FirstUnit(calls[first:]))
		for i := first; i < end && len(fed) > 0; i++ {
			if removes(i) && q.takesFrom(fed, &calls[i], specOf(i)) {
				p.fed = slices.Collect(maps.Keys(fed))
				return first
			}
		}
		for ; first < end; first++ {
			q.noteFed(fed, &calls[first], specOf(first))
		}
	}
	return len(calls)
}

// mayRemove is Spec.MayRemoveNew, but assumes the worst of a script.
func mayRemove(spec *command.Spec, args [][]byte, n int) bool {
	spec, args = spec.Unwrap(args)
	return spec.Flags&command.RunsScript != 0 || spec.MayRemoveNew(args, n)
}

// takesFrom reports whether a call that may remove elements concerns one of the queues that were fed. Job queues add
// each job with a script, so a run of like calls to one script counts as a producer.
func (q *Queues) takesFrom(fed map[*queue]*fsm.Call, call *fsm.Call, spec *command.Spec) bool {
	if spec.Name == "FLUSHALL" || spec.Name == "FLUSHDB" {
		return true
	}
	return slices.ContainsFunc(spec.CallKeys(call.Args), func(key command.Key) bool {
		by, isFed := fed[q.find(call.DB, call.Args[key.Index])]
		return isFed && !areLikeScripts(by, call)
	})
}

// noteFed maps the queues to which a call may add elements to that call, or to nil if unlike calls have fed them.
func (q *Queues) noteFed(fed map[*queue]*fsm.Call, call *fsm.Call, spec *command.Spec) {
	if call.Read || spec.Run == nil {
		return
	}
	for _, key := range spec.CallKeys(call.Args) {
		k := q.find(call.DB, call.Args[key.Index])
		switch by, isFed := fed[k]; {
		case k == nil, key.Flags&(command.KeyInsert|command.KeyUpdate) == 0:
		case !isFed:
			fed[k] = call
		case !areLikeScripts(by, call):
			fed[k] = nil
		}
	}
}

// areLikeScripts reports whether two calls run the same script, and their arguments differ only in data. A word of
// letters alone may select an operation. a may be nil.
func areLikeScripts(a, b *fsm.Call) bool {
	isWord := func(arg []byte) bool {
		return len(arg) > 0 && !bytes.ContainsFunc(arg, func(r rune) bool { return !unicode.IsLetter(r) && r != '_' })
	}
	isLike := func(x, y []byte) bool { return bytes.Equal(x, y) || !isWord(x) && !isWord(y) }
	return a != nil && a.Script && b.Script && bytes.Equal(a.Args[1], b.Args[1]) &&
		slices.EqualFunc(a.Args[2:], b.Args[2:], isLike)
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
	for _, k := range p.fed {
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
