package execute

import (
	"slices"

	"redoubt/fsm"
	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/redis/resp"
)

// Async is the state of a request that an event loop executes without waiting. The loop calls Client.Prepare,
// Client.Advance until the request has ended, and Client.Finish. The client must not track keys.
type Async struct {
	// Done is called after Advance has returned nodeinfo.Later. It must not block.
	Done func(error)

	logged bool // the request goes through the log
	passed bool // it has passed the read barrier
}

// Prepare signs the request of a segment, and lets the engine charge its replies. It returns false if the client
// would first have to wait for memory. The loop charges the copies of writes together with its input.
func (c *Client) Prepare(a *Async, seg *Segment, writes bool) bool {
	req := seg.Request
	c.Who.Sign(req)
	req.Waits = &c.Waits
	req.Resumable = true
	c.describe(seg)
	c.Account.Offer(req, writes, false)
	a.logged = writes && !req.MayChangeNothing()
	a.passed = false
	return !writes || !c.Account.ExpectsReplies(req)
}

// ExpectChange sends a prepared write to the log without trying it as a read.
func (a *Async) ExpectChange() { a.logged = true }

// Advance starts or continues the request. After nodeinfo.MustWait nothing was executed, and the caller must use Run.
func (c *Client) Advance(a *Async, seg *Segment) nodeinfo.Progress {
	return c.Config.Engine.advance(a, seg.Request)
}

func (e *Engine) advance(a *Async, req *fsm.Request) nodeinfo.Progress {
	if !a.logged {
		progress := e.store.TryRead(req, a.passed, a.Done)
		if progress != nodeinfo.MustLog {
			return progress
		}
		a.logged = true
	}
	return e.store.BeginWrite(req, a.Done)
}

// Resume continues a request after Async.Done was called with err. If it returns nodeinfo.Done, err is the request's
// error.
func (c *Client) Resume(a *Async, seg *Segment, err error) nodeinfo.Progress {
	switch {
	case a.logged:
		return nodeinfo.Done
	case err != nil:
		return nodeinfo.MustWait
	}
	a.passed = true
	return c.Advance(a, seg)
}

// Finish emits the replies to a completed request, as Run does. err is the request's error.
func (c *Client) Finish(b Backend, seg *Segment, err error) error {
	err = c.settle(seg.Request, checked(seg.Request, err))
	c.answerAll(b, seg, err)
	return err
}

// FinishPart completes a request that holds only some of its segment's calls. Instead of emitting replies, it returns
// those of the executed calls, which may be none.
func (c *Client) FinishPart(seg *Segment, err error) []resp.Reply {
	count := len(seg.Request.Calls)
	err = c.settle(seg.Request, checked(seg.Request, err))
	if err == nil {
		return executedReplies(seg.Request)
	}
	seg.ResetRequest(err)
	if mustRepeat(err) {
		return nil
	}
	return slices.Repeat([]resp.Reply{c.Config.Failures.Reply(err)}, count)
}
