package execute

import (
	"errors"
	"slices"
	"time"

	"redoubt/fsm"
	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/cluster/phase"
	"redoubt/internal/command"
	"redoubt/internal/redis/resp"
	"redoubt/internal/system/failpoint"
	"redoubt/server/internal/commands"
	"redoubt/server/internal/memory/quota"
	"redoubt/server/internal/monitoring/recorder"
)

// keptCalls bounds the memory that a Segment keeps for its next request.
const keptCalls = 1024

// Segment is a run of one client's calls that are executed and recorded together. It is reused for the next run.
type Segment struct {
	Request *fsm.Request // holds the keyspace calls
	Queue   []Queued     // the queued calls from which Request was built, for a transaction
	InExec  bool         // MULTI has accepted the calls in Queue, so their errors count as failures, not rejections
	Calls   []recorder.Call
	Scripts *recorder.ScriptCalls // what its scripts have called; nil if it has none
	Begun   time.Duration         // by Config.Clock, plus the time for which the client was blocked

	// Interleave is set if the client's commands include more than the request's calls, such as MULTI or PING. It
	// receives each call's reply, and passes it on to Client.Emit at its place among the others.
	Interleave  func(call int, reply *resp.Reply)
	Messages    []int // the first calls of the units that only publish
	LeftMessage bool  // one of them has failed: see leaveMessages. Only the client resets this.
	Cached      []int // the first calls of the units that follow CLIENT CACHING

	reply resp.Reply // saves AddAnswered an allocation
}

// Add appends a keyspace call to a segment.
func (c *Client) Add(seg *Segment, e *commands.Entry, db int, args *[][]byte) {
	c.addCall(seg, e, db, args)
	seg.Request.Calls = append(seg.Request.Calls, e.Spec.CallOf(db, *args))
}

// AddHandled is Add for a message or TIME, which have handlers but can also run in the engine.
func (c *Client) AddHandled(seg *Segment, e *commands.Entry, db int, args *[][]byte, amongWrites bool) {
	c.addCall(seg, e, db, args)
	seg.Request.Calls = append(seg.Request.Calls, handledCall(e.Spec, *args, amongWrites))
}

func (c *Client) addCall(seg *Segment, e *commands.Entry, db int, args *[][]byte) {
	seg.Calls = append(seg.Calls, recorder.Call{})
	call := &seg.Calls[len(seg.Calls)-1] // filled in place, since copying fields that were just written stalls
	call.Entry = e
	call.Args = args
	call.DB = int32(db)
	call.Index = int32(len(seg.Request.Calls))
	if e.MayRunScript() {
		seg.Trace(c.Config.Recorder)
	}
}

// Trace asks the engine to report the commands called by the request's scripts.
func (seg *Segment) Trace(r *recorder.Recorder) {
	if seg.Scripts == nil {
		seg.Scripts = r.NewScriptCalls()
	}
	seg.Request.Trace = seg.Scripts
}

// Truncate keeps the first n of the calls that Client.Add has appended, and their replies.
func (seg *Segment) Truncate(n int) {
	if n == len(seg.Calls) {
		return
	}
	req := seg.Request
	seg.Calls = truncate(seg.Calls, n)
	req.Calls = truncate(req.Calls, n)
	req.Replies = truncate(req.Replies, min(n, len(req.Replies)))
}

func truncate[T any](list []T, n int) []T {
	clear(list[n:])
	return list[:n]
}

// answerAll emits the replies to a completed request. err is the request's error.
func (c *Client) answerAll(b Backend, seg *Segment, err error) {
	failpoint.ReplyBefore.Hit()
	switch req := seg.Request; {
	case err == nil && req.Stale:
		c.auditUnanswered(req, err)
	case err == nil:
		seg.leaveMessages(len(req.Calls) - req.Failed)
		if n, lacking := quota.AnsweredCalls(req); lacking > 0 && c.Pipelines {
			seg.Truncate(n)
		}
		c.Front.KeepReplies(req)
		b.Answer(seg)
	case mustRepeat(err):
		seg.Truncate(0)
	default:
		failure := c.Config.Failures.Reply(err)
		seg.Scripts = nil // see ResetRequest
		uncertain := errors.Is(err, nodeinfo.ErrUncertain)
		if !uncertain {
			seg.leaveMessages(0)
		}
		for i := range seg.Calls {
			reply := failure
			if seg.Interleave != nil {
				reply = nodeinfo.UnitReply(req.Calls[i].Unit, failure, err)
			}
			seg.Calls[i].Refused = !uncertain
			c.Answer(seg, i, &reply)
		}
	}
}

// leaveMessages ends the segment at the first message that was not executed, given how many calls were. The client
// then broadcasts it, which does not depend on the writes around it.
func (seg *Segment) leaveMessages(executed int) {
	if i, _ := slices.BinarySearch(seg.Messages, executed); i < len(seg.Messages) && seg.Messages[i] < len(seg.Calls) {
		seg.Truncate(seg.Messages[i])
		seg.LeftMessage = true
	}
}

// AddAnswered appends a call that has already been executed to a segment, and passes its reply to Emit.
func (c *Client) AddAnswered(seg *Segment, call recorder.Call, reply resp.Reply) {
	call.DB = int32(c.Front.SelectedDB())
	seg.Calls = append(seg.Calls, call)
	seg.reply = reply
	c.Emit(seg, &seg.Calls[len(seg.Calls)-1], &seg.reply)
	seg.reply = resp.Reply{}
}

// Answer passes on the reply to call i of a segment. Calls must be answered in order.
func (c *Client) Answer(seg *Segment, i int, reply *resp.Reply) {
	if seg.Interleave != nil {
		seg.Interleave(i, reply)
	} else {
		c.Emit(seg, &seg.Calls[i], reply)
	}
}

// Emit counts, audits and emits the reply to a call of a segment.
//
// This is the reply path for executed calls, whether they come from a pipeline, EXEC, an event loop, a handler, a
// blocking call or HTTP. The reply is empty if the command has none, or writes its own: PUBLISH and SUBSCRIBE, for
// example, delay theirs until the other nodes have acknowledged the call. EXEC passes each element separately.
func (c *Client) Emit(seg *Segment, call *recorder.Call, reply *resp.Reply) {
	if reply.Stream != nil {
		c.Config.Cursors.Open(c.Who.Name(), reply)
	}
	// A router unblocks its proxied calls with an error, and only the router knows whether the client will see it.
	if reply.IsError() && !(c.IsProxied && reply.Cause == resp.CauseUnblocked) {
		call.Failed = true
		call.Refused = call.Refused || call.Index != recorder.NoIndex && !seg.InExec && isRefusal(reply)
		c.Config.Recorder.CountFailure(seg.Scripts, int(call.Index), reply.Text)
	}
	if reply.Cause == resp.CauseAbandoned {
		c.Front.Dismiss() // later calls must not be executed without this one
	}
	if len(c.intents) > 0 {
		c.AuditOutcome(*call.Args, reply)
	}
	call.ReplyBytes = c.Front.Emit(reply)
}

// ResetRequest prepares the request for reuse. err is the error with which it has ended.
func (seg *Segment) ResetRequest(err error) {
	seg.Queue = nil
	seg.InExec = false
	seg.Interleave = nil
	seg.Messages = seg.Messages[:0]
	seg.Cached = seg.Cached[:0]
	if err != nil {
		seg.Scripts = nil // their calls do not count, and after ErrUncertain the engine may still write to it
	}
	req := seg.Request
	if errors.Is(err, nodeinfo.ErrUncertain) || cap(req.Calls) > keptCalls {
		seg.Request = &fsm.Request{} // after ErrUncertain the engine may still use the old one
		return
	}
	*req = fsm.Request{
		Calls:   truncate(req.Calls, 0),
		Replies: truncate(req.Replies, 0),
	}
}

// ShowBlocking shows a blocking call to MONITOR before it is executed, since it may wait forever.
func (c *Client) ShowBlocking(e *commands.Entry, args [][]byte) {
	if rec := c.Config.Recorder; rec.Monitors.Count() > 0 {
		call := recorder.Call{Entry: e, Args: new(args), DB: int32(c.Front.SelectedDB())}
		rec.Show(&recorder.Segment{From: c.Front, Ran: []recorder.Call{call}, Traces: &c.Traces, Proxied: c.IsProxied})
	}
}

// Record adds the calls of a segment to the statistics, SLOWLOG and MONITOR, and begins the next segment.
func (c *Client) Record(seg *Segment) {
	now := time.Duration(c.Config.Clock())
	c.Config.Recorder.Record(&recorder.Segment{
		From:    c.Front,
		Ran:     seg.Calls,
		Scripts: seg.Scripts,
		Traces:  &c.Traces,
		Waits:   &c.Waits,
		Routed:  c.Routed,
		Took:    now - seg.Begun,
		Busy:    c.busy,
		ForPeer: c.IsPeer,
		Proxied: c.IsProxied,
	})
	if c.Routed {
		c.Traces.Reset()
	}
	c.Waits = phase.Times{}
	c.Routed = false
	c.busy = 0
	seg.Restart(now)
}

// Restart forgets the calls. The next segment begins at now.
func (seg *Segment) Restart(now time.Duration) {
	seg.Calls = truncate(seg.Calls, 0)
	seg.Scripts.Release()
	seg.Scripts = nil
	seg.Begun = now
}

// isRefusal reports whether the engine has refused a call for lack of memory or disk space, or because the cluster
// follows another server.
func isRefusal(reply *resp.Reply) bool {
	switch reply.Cause {
	case resp.CauseMaxMemory, resp.CauseDiskFull, resp.CauseReadOnly:
		return true
	}
	return false
}

// Queued is a call queued by MULTI.
type Queued struct {
	Entry *commands.Entry
	Args  [][]byte
	DB    int // the database that is selected when the call is executed

	// The rest is set by EXEC.
	Denied    resp.Reply // the reply, if the call is not allowed any more
	Login     *fsm.Call  // the call with which the log checks the password of this AUTH or HELLO, or nil
	Logged    bool       // it publishes a message through the log
	Receivers int        // of a logged message, before it is proposed
	Timed     bool       // it is a TIME that the engine answers
	ActAs     string     // the user from this call on; empty if the user stays the same
}

// IsForEngine reports whether the call is part of the request that EXEC makes.
func (q *Queued) IsForEngine() bool { return !q.Entry.Handled || q.Logged || q.Timed }

// OnlyPublishes reports whether a transaction has messages for the log, but no writes.
func OnlyPublishes(queue []Queued) bool {
	return slices.ContainsFunc(queue, func(q Queued) bool { return q.Logged }) &&
		!slices.ContainsFunc(queue, func(q Queued) bool { return q.Entry.Spec.MayWrite(q.Args) })
}

// EngineCall returns the call to put in EXEC's request.
func (q *Queued) EngineCall(amongWrites bool) fsm.Call {
	if q.Entry.Handled {
		return handledCall(q.Entry.Spec, q.Args, amongWrites)
	}
	return q.Entry.Spec.CallOf(q.DB, q.Args)
}

// handledCall returns the call with which the engine executes TIME, PUBLISH or SPUBLISH.
func handledCall(spec *command.Spec, args [][]byte, amongWrites bool) fsm.Call {
	if spec.Name == "TIME" {
		return command.TimeCall(!amongWrites)
	}
	return command.PublishCall(MessageOf(spec, args))
}

// MessageOf returns what a call of PUBLISH or SPUBLISH publishes.
func MessageOf(spec *command.Spec, args [][]byte) fsm.Message {
	return fsm.Message{
		Channel: args[1],
		Text:    args[2],
		Shard:   spec.Name == "SPUBLISH",
	}
}
