package recorder

import "time"

// noteHotKeys passes a segment to HOTKEYS. Two shards record a routed call, but its cost counts once: the bytes at the
// shard of the client, and the time at the shard whose engine was busy.
func (rec *Recorder) noteHotKeys(seg *Segment) {
	for _, c := range seg.Ran {
		var bytes int64
		if !seg.Proxied {
			bytes = requestBytes(*c.Args) + c.ReplyBytes
		}
		if !c.Refused {
			rec.HotKeys.Add(c.Entry.Spec, *c.Args, seg.Busy/time.Duration(len(seg.Ran)), bytes)
		}
	}
}
