package execute

import (
	"slices"
	"time"

	"redoubt/fsm"
	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/redis/resp"
	"redoubt/server/internal/memory/quota"
)

// DoFor executes an internal request on behalf of a client's call, such as the DUMP within a MIGRATE. ACL rules apply
// to call, not to the contents of the request.
func (c *Client) DoFor(call [][]byte, req *fsm.Request) error {
	if err := c.Config.Users.ProposeInitial(); err != nil {
		return err
	}
	return c.Do(req, func() error {
		if refusal := c.CheckAgain(call); refusal.IsError() {
			return nodeinfo.Refusal{Reply: refusal}
		}
		return c.Config.Users.ProposeInitial()
	})
}

// ReplyFor is like DoFor for a single-call request. It returns the call's reply, or the engine's error as a reply.
func (c *Client) ReplyFor(call [][]byte, req *fsm.Request) resp.Reply {
	if err := c.DoFor(call, req); err != nil {
		return c.Config.Failures.Reply(err)
	}
	return req.Replies[0]
}

// BarrierFor is Engine.Barrier on behalf of a call. Like any request it confirms the login of the client, which then
// outlasts a change of the password, as in Redis.
func (c *Client) BarrierFor(call [][]byte) error { return c.DoFor(call, barrier(true)) }

// CheckLatest brings the users up to date, and calls CheckAgain if they have changed. It is for calls that the engine
// does not see, and so cannot refuse. A timeout of 0 means none.
func (c *Client) CheckLatest(call [][]byte, timeout time.Duration) resp.Reply {
	if c.Who.Trusted() {
		return resp.Reply{}
	}
	c.Config.Users.CatchUp(timeout)
	if c.Who.Users() == c.Config.Users.Current() {
		return resp.Reply{}
	}
	return c.CheckAgain(call)
}

// CheckAgain checks a call against changed users, and returns the error if it is no longer permitted.
func (c *Client) CheckAgain(call [][]byte) resp.Reply {
	c.Config.Users.Refresh()
	c.Front.RenewIdentity()
	refusal := c.Config.Users.Permits(c.Who, c.Config.Table.Find(call), c.Front.SelectedDB(), call)
	c.Front.LogDenial(call)
	return refusal
}

// DoAll locally executes calls that a Backend derived from admitted ones, such as the parts of an MGET, and returns a
// reply for each. If cached is set, their keys are tracked.
func (c *Client) DoAll(calls []fsm.Call, cached bool) (replies []resp.Reply) {
	for len(replies) < len(calls) {
		replies = append(replies, c.repliesTo(calls[len(replies):], cached, true)...)
	}
	return replies
}

// DoSome is like DoAll, but may stop early to limit reply memory. It answers at least the first call. Calls without a
// reply were not executed.
func (c *Client) DoSome(calls []fsm.Call, cached bool) (replies []resp.Reply) {
	for len(replies) == 0 {
		replies = c.repliesTo(calls, cached, !c.Pipelines)
	}
	return replies
}

// repliesTo executes calls as one request, and returns the replies of those that ran. See attempt for whole.
func (c *Client) repliesTo(calls []fsm.Call, cached, whole bool) []resp.Reply {
	req := &fsm.Request{}
	if err := c.DoCalls(req, calls, cached, whole); err != nil {
		replies := slices.Repeat([]resp.Reply{c.Config.Failures.Reply(err)}, len(calls))
		for i := range calls {
			replies[i] = nodeinfo.UnitReply(calls[i].Unit, replies[i], err)
		}
		return replies
	}
	if !whole {
		c.Front.KeepReplies(req)
	}
	return executedReplies(req)
}

// DoCalls fills req with derived calls (see DoAll), and executes it if the user is authorized for all of them.
func (c *Client) DoCalls(req *fsm.Request, calls []fsm.Call, cached, whole bool) error {
	fill := func() error {
		c.Front.RenewIdentity()
		req.Calls = req.Calls[:0]
		for _, call := range calls {
			spec := c.Config.Table.Find(call.Args)
			if refusal := c.Config.Users.Permits(c.Who, spec, call.DB, call.Args); refusal.IsError() {
				c.Who.ForgetDenial()
				return ReplyError{Reply: refusal}
			}
			if spec.Run == nil {
				mark := call.Unit
				call = handledCall(spec, call.Args, true)
				call.Unit = mark
			}
			req.Calls = append(req.Calls, call)
			if req.Trace == nil && (call.Script || spec.Wrapped != nil) {
				req.Trace = c.Config.Recorder.NewScriptCalls() // for settle
			}
		}
		if !whole {
			c.Pacer.Pace(req)
			calls = calls[:len(req.Calls)] // a retry must not add reads, whose keys would not be tracked
		}
		return nil
	}
	if err := fill(); err != nil {
		return err
	}
	c.Front.Describe(req)
	if cached {
		c.Cache.register(req)
	}
	return c.do(req, target{whole: whole}, fill)
}

// executedReplies returns the replies to the calls that were executed. Even a whole request may end early if it takes
// several log entries: for lack of memory, or after a change of users.
func executedReplies(req *fsm.Request) []resp.Reply {
	executed, _ := quota.AnsweredCalls(req)
	if req.Outdated {
		executed = min(executed, len(req.Calls)-req.Unexecuted)
	}
	return req.Replies[:executed]
}
