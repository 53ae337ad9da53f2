package recorder

import "time"

// noteHotKeys passes a segment to HOTKEYS. Two shards record a routed call, but its cost counts once: the bytes at the
// shard of the client, and the time at the shard whose engine was busy.
func (rec *Recorder) noteHotKeys(e *Segment) {
	for _, c := range e.Ran {
		var bytes int64
		if !e.Proxied {
			bytes = requestBytes(*c.Args) + c.ReplyBytes
		}
		if !c.Refused {
			rec.HotKeys.Add(c.Entry.Spec, *c.Args, e.Busy/time.Duration(len(e.Ran)), bytes)
		}
	}
}
