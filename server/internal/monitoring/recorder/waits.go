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
func (seg *Segment) busyTime() time.Duration {
	last := seg.Ran[len(seg.Ran)-1]
	if !last.Entry.Handled || isForEngine(last) && !slices.ContainsFunc(seg.Ran, isSlowHandler) {
		return seg.Busy
	}
	return seg.Took
}

// noteWait records a slow wait in COMMANDLOG, under the call that most likely caused it.
func (rec *Recorder) noteWait(seg *Segment) {
	waited := seg.Took - seg.Busy
	if waited < 0 || !rec.SlowWaits.Wants(waited.Microseconds()) || slices.ContainsFunc(seg.Ran, isSlowHandler) {
		return
	}
	for _, kind := range waitKinds {
		if i := slices.IndexFunc(seg.Ran, kind.matches); i >= 0 {
			entry := seg.Ran[i].entry(seg.From, waited.Microseconds())
			entry.Phase = rec.longestPhase(seg, kind.usual).String()
			rec.SlowWaits.Add(entry)
			return
		}
	}
}

// waitKinds lists the kinds of call that wait, the likeliest cause of a slow wait first, with what each usually waits
// for.
var waitKinds = []struct {
	matches func(Call) bool
	usual   phase.Phase
}{
	{isWrite, phase.Commit},
	{publishes, phase.Delivery},
	{isForEngine, phase.Leader},
}

// longestPhase returns the phase that dominated a segment's wait. Time that no stall explains is attributed to the
// usual phase.
func (rec *Recorder) longestPhase(seg *Segment, usual phase.Phase) phase.Phase {
	var times phase.Times
	if !seg.Routed || seg.Busy > 0 { // this node's stalls do not delay calls that ran entirely on other shards
		times = rec.Stalls(seg.Took)
	}
	if usual == phase.Commit { // the applier has spent that long on the segment itself
		times[phase.Applier] = max(0, times[phase.Applier]-seg.Busy)
	}
	for p, d := range seg.Waits {
		times[p] += d
	}
	var replyBytes int64
	for i := range seg.Ran {
		replyBytes += seg.Ran[i].ReplyBytes
	}
	if replyBytes >= longReply {
		usual = phase.Reply
	} else if seg.Routed {
		usual = phase.Shard
	}
	return times.Longest(seg.Took-seg.Busy, usual)
}
