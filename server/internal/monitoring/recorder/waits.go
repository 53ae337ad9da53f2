package recorder

import (
	"slices"
	"time"

	"redoubt/internal/cluster/phase"
)

// longReply is the size at which replies start being streamed at the client's pace.
const longReply = 1 << 20

func isWrite(c Call) bool       { return c.Entry.Write }
func publishes(c Call) bool     { return c.Entry.Publishes }
func isSlowHandler(c Call) bool { return c.Entry.Handled && c.Entry.Slow }

func isForEngine(c Call) bool {
	return !c.Entry.Handled || c.Entry.Spec.Name == "EXEC" || c.Entry.Spec.Name == "WATCH"
}

// busyTime returns the time this node spent working on the segment. Handlers do not measure it, so their elapsed time
// is used instead.
func (e *Segment) busyTime() time.Duration {
	last := e.Ran[len(e.Ran)-1]
	if !last.Entry.Handled || isForEngine(last) && !slices.ContainsFunc(e.Ran, isSlowHandler) {
		return e.Busy
	}
	return e.Took
}

// noteWait records a slow wait in COMMANDLOG, under the segment's first write or, failing that, its first call.
func (rec *Recorder) noteWait(e *Segment) {
	waited := e.Took - e.Busy
	if waited < 0 || !rec.SlowWaits.Wants(waited.Microseconds()) || slices.ContainsFunc(e.Ran, isSlowHandler) {
		return
	}
	at, rest := slices.IndexFunc(e.Ran, isWrite), phase.Commit
	if at < 0 {
		at, rest = slices.IndexFunc(e.Ran, publishes), phase.Delivery
	}
	if at < 0 {
		at, rest = slices.IndexFunc(e.Ran, isForEngine), phase.Leader
	}
	if at < 0 {
		return
	}
	entry := e.Ran[at].entry(e.From, waited.Microseconds())
	entry.Phase = rec.longestPhase(e, rest).String()
	rec.SlowWaits.Add(entry)
}

// longestPhase returns the phase that dominated a segment's wait. rest is the phase expected on a healthy node.
func (rec *Recorder) longestPhase(e *Segment, rest phase.Phase) phase.Phase {
	var times phase.Times
	if !e.Routed || e.Busy > 0 {
		times = rec.Stalls(e.Took)
	}
	if rest == phase.Commit { // the applier has spent that long on the segment itself
		times[phase.Applier] = max(0, times[phase.Applier]-e.Busy)
	}
	for p, d := range e.Waits {
		times[p] += d
	}
	var replyBytes int64
	for i := range e.Ran {
		replyBytes += e.Ran[i].ReplyBytes
	}
	if replyBytes >= longReply {
		rest = phase.Reply
	} else if e.Routed {
		rest = phase.Shard
	}
	return times.Longest(e.Took-e.Busy, rest)
}
