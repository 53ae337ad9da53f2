package backend

import (
	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/redis/resp"
	"redoubt/internal/shard/router"
	"redoubt/server/internal/execute"
)

// The methods in this file wrap the execute.Async steps of an event loop, and add routing to other shards.

// asyncStage identifies what an event loop's segment is waiting for.
type asyncStage uint8

const (
	notRouted asyncStage = iota
	awaitsOwnShard
	awaitsOtherShards
)

// IsDirect reports whether the current segment will only be passed to the engine.
func (c *Client) IsDirect() bool { return c.plan == runHere }

// WasDirect reports whether the last segment ran without involving the router.
func (c *Client) WasDirect() bool { return !c.exec.Routed }

// PlanAsync reports whether an event loop can execute a segment. If so, it leaves only the calls for the node's own
// shard in the request.
func (c *Client) PlanAsync(seg *execute.Segment) bool {
	if c.plan != routeBySlot {
		return c.IsDirect() && c.tryOrderHere(seg)
	}
	c.beginRouting(false)
	c.router.host.noteCalls(seg.Calls)
	own, ok := c.router.async.Plan(c.router.Client, len(seg.Calls), func(i int) router.Call {
		return segmentCall(seg, i)
	})
	if !ok {
		return false
	}
	req := seg.Request
	for i, at := range own {
		req.Calls[i] = req.Calls[at]
	}
	clear(req.Calls[len(own):])
	req.Calls = req.Calls[:len(own)]
	seg.Scripts = nil // the call indexes have changed, so MONITOR uses recorder.Traces
	c.stage = awaitsOwnShard
	return true
}

// Advance is execute.Client.Advance.
func (c *Client) Advance(a *execute.Async, seg *execute.Segment) nodeinfo.Progress {
	if c.stage == notRouted {
		return c.exec.Advance(a, seg)
	}
	c.router.async.Send()
	progress := nodeinfo.MustWait
	if len(seg.Request.Calls) > 0 {
		progress = c.exec.Advance(a, seg)
	}
	c.afterOwnShard(a, seg, progress, nil)
	return nodeinfo.Later
}

// Resume is execute.Client.Resume.
func (c *Client) Resume(a *execute.Async, seg *execute.Segment, err error) nodeinfo.Progress {
	switch c.stage {
	case notRouted:
		return c.exec.Resume(a, seg, err)
	case awaitsOwnShard:
		c.afterOwnShard(a, seg, c.exec.Resume(a, seg, err), err)
		return nodeinfo.Later
	}
	return nodeinfo.Done
}

// afterOwnShard starts waiting for the other shards once the local request is no longer pending. Calls that the engine
// declined are left to Finish.
func (c *Client) afterOwnShard(a *execute.Async, seg *execute.Segment, progress nodeinfo.Progress, err error) {
	if progress == nodeinfo.Later {
		return
	}
	if progress == nodeinfo.Done {
		c.router.async.AnswerOwn(c.exec.FinishPart(seg, err))
	}
	c.stage = awaitsOtherShards
	c.router.async.Notify(a.Done)
}

// HasAllReplies reports whether Finish can run without blocking, and the other shards' replies fit in bytesMax.
func (c *Client) HasAllReplies(seg *execute.Segment, bytesMax int) bool {
	if c.stage == notRouted {
		return IsFinal(seg.Request.Replies)
	}
	return c.router.async.Collect(bytesMax)
}

// Finish is execute.Client.Finish.
func (c *Client) Finish(b Backend, seg *execute.Segment, err error) error {
	if c.stage == notRouted {
		return c.exec.Finish(b, seg, err)
	}
	c.exec.Front.KeepReplies(seg.Request)
	c.router.async.Finish(func(i int, reply *resp.Reply) { c.answerRouted(seg, i, reply) })
	return nil
}
