package blocking

import (
	"time"

	"redoubt/fsm"
	"redoubt/internal/command"
	"redoubt/internal/system/await"
)

// announcedBytesMax limits the size of a call that is announced by broadcast. Larger calls go through the log, because
// overflowing the broadcast queue would disconnect subscribers.
const announcedBytesMax = 8 << 10

// looksIdle reports whether the call finds nothing in the local, possibly stale, state. Checking locally first avoids a
// round trip to the leader when an element is available.
func (w *Waiter) looksIdle(call fsm.Call) bool {
	if call.Read || callBytes(&call) > announcedBytesMax {
		return false
	}
	replies, err := w.queues.readLocally(command.WouldWaitCall(call))
	if err != nil {
		return false
	}
	_, empty := command.ReadEmptiness(replies[0])
	return empty
}

// announce assigns a position to a waiter without writing to the log, and broadcasts it. The waiter sorts after all
// calls logged up to the state in which it found its keys empty. Wall-clock time breaks ties. That time is raised above
// every turn heard so far, so clock skew can only reorder waiters whose broadcasts cross.
func (q *Queues) announce(w *Waiter, at command.Emptiness) {
	c := &q.cluster
	c.index, c.turn = max(c.index, at.Index), max(c.turn+1, uint64(q.node.TimeOfDay().UnixMicro()))
	w.position = position{at.Index, c.turn}
	q.moveIntoPlace(w)
	q.broadcast(message{New: true, Wait: []listed{w.describe()}})
	if w.what.Group != nil {
		q.noteSeen(w, at.Time)
	}
}

// seenInterval is the minimum interval between writes of consumer seen-times, and so roughly how stale they can be.
const seenInterval = 2 * time.Second

// noteSeen queues an update of the consumer's seen-time, the only effect that an empty XREADGROUP would have had.
func (q *Queues) noteSeen(w *Waiter, at int64) {
	if q.seen == nil {
		q.seen = map[command.Consumer]int64{}
		go q.logSeen()
	}
	for _, p := range w.places {
		q.seen[command.Consumer{
			DB:    p.queue.db,
			Key:   p.queue.key,
			Group: string(w.what.Group),
			Name:  string(w.what.Consumer),
		}] = at
	}
}

// logSeen writes the queued seen-times in batches until none are left. It ignores failures, since the consumer's next
// call supplies a newer time.
func (q *Queues) logSeen() {
	for q.ctx.Err() == nil {
		q.node.AwaitUnpaused()
		calls := q.takeSeen()
		if calls == nil {
			return
		}
		for len(calls) > 0 {
			n := 0
			for bytes := 0; n < min(len(calls), batchCallsMax) && bytes < batchBytesMax; n++ {
				bytes += callBytes(&calls[n])
			}
			_, _ = q.node.Execute(&fsm.Request{Calls: calls[:n], Users: fsm.Unchecked, NoTouch: true, SkipHeld: true})
			calls = calls[n:]
		}
		await.Sleep(q.ctx, seenInterval)
	}
}

// takeSeen returns the calls for the seen-times that were noted. A nil result ends logSeen.
func (q *Queues) takeSeen() (calls []fsm.Call) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for c, at := range q.seen {
		calls = append(calls, command.SeenCall(c, at))
	}
	clear(q.seen)
	if calls == nil {
		q.seen = nil
	}
	return calls
}
