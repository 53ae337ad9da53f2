package backend

import (
	"context"
	"net"
	"slices"
	"sync/atomic"

	"redoubt/fsm"
	"redoubt/internal/cluster/phase"
	"redoubt/internal/redis/resp"
	"redoubt/internal/shard"
	"redoubt/internal/shard/router"
	"redoubt/server/internal/execute"
	"redoubt/server/internal/monitoring/recorder"
	"redoubt/server/internal/remote/relay"
)

// clientRouter is the router of a client, with its connections to other shards.
type clientRouter struct {
	*router.Client
	host  host
	async router.Async
}

func newRouter(cfg *Config, exec *execute.Client, invalidate func(from shard.ID, keys []string)) *clientRouter {
	r := &clientRouter{}
	r.host.shards = cfg.Shards
	r.host.invalidate = invalidate
	r.host.split = cfg.SplitKeys
	r.host.valueMax = cfg.ValueMax
	r.Client = router.NewClient(cfg.Shards, cfg.Proxies, &r.host, cfg.Timeout)
	r.OnTrace = exec.Traces.Add
	return r
}

// openRouter returns the client's router, ready for further calls.
func (c *Client) openRouter() *clientRouter {
	switch {
	case c.router != nil:
	case c.conn == nil:
		c.router = newRouter(c.cfg, c.exec, func(shard.ID, []string) {})
		c.router.HangUpAfter(c.origin.(standalone).Context)
	default:
		c.router = newRouter(c.cfg, c.exec, c.conn.Invalidate)
		c.conn.OnKill(c.router.Close) // a server that shuts down still answers what is being executed
		c.conn.OnGiveUp(c.router.HangUp)
	}
	c.exec.Routed = true
	c.router.host.client = c
	c.exec.Front.NoteWait(phase.Shard)
	c.router.host.serve(c.exec, c.origin)
	return c.router
}

// beginRouting prepares for calls that may go to other shards. cached is set if the client caches the results.
// Invalidations are deferred until execute.Cache.End, so that they cannot overtake the replies.
func (c *Client) beginRouting(cached bool) {
	c.openRouter().host.uncached = !cached
	c.exec.Cache.Defer()
}

// host implements router.Host. Other goroutines use only the first two fields, which never change.
type host struct {
	shards     relay.Shards
	invalidate func(from shard.ID, keys []string)

	split    *atomic.Bool
	valueMax *atomic.Int64
	client   *Client
	exec     *execute.Client
	origin   Origin
	uncached bool  // the client does not cache what the current calls read
	writes   bool  // the current calls do more than read and pop, so they are retried even if the client has left
	gathered int64 // reply bytes that the router holds for the current calls
}

// serve binds the host to a client for its next calls.
func (h *host) serve(exec *execute.Client, origin Origin) {
	h.exec = exec
	h.origin = origin
	h.writes = false
	h.gathered = 0
}

func (h *host) User() router.User {
	who := h.exec.Who
	return router.User{
		Name:          who.Name(),
		Born:          who.Generation(),
		Administrator: who.IsAdministrator(),
		Standalone:    !h.exec.Pipelines,
	}
}

func (h *host) Mode() router.Mode {
	mode := h.origin.RouterMode()
	if h.uncached {
		mode |= router.Uncached
	}
	if h.exec.Config.Recorder.Monitors.Count() > 0 {
		mode |= router.Traced
	}
	return mode
}

func (h *host) ShownAs() (addr, name string) { return h.exec.Front.ShownAs() }

func (h *host) Visitor() router.Visit {
	client := h.origin.Introduce()
	return func(ctx context.Context, to shard.ID) (net.Conn, int64, error) {
		return relay.Visit(ctx, h.shards, to, client)
	}
}

func (h *host) SplitsKeys() bool { return h.split.Load() }

func (h *host) Abandoned() bool { return !h.writes && h.origin.HasLeft() }

// noteCalls sets writes for the calls that are about to be routed.
func (h *host) noteCalls(calls []recorder.Call) {
	h.writes = slices.ContainsFunc(calls, func(c recorder.Call) bool { return !c.Entry.Spec.IsExpendable(*c.Args) })
}

func (h *host) Invalidate(from shard.ID, keys []string) { h.invalidate(from, keys) }

func (h *host) Reserve(bytes int64) bool {
	if !h.exec.Account.Gather(h.gathered+bytes, h.valueMax.Load()) {
		return false
	}
	h.gathered += bytes
	return true
}

func (h *host) ReserveMax() int64 { return h.exec.Account.GatherMax(h.valueMax.Load()) }

func (h *host) Do(calls []router.Call) []resp.Reply {
	return h.exec.DoAll(engineCalls(calls), h.caches(calls))
}

func (h *host) DoSome(calls []router.Call) []resp.Reply {
	return h.exec.DoSome(engineCalls(calls), h.caches(calls))
}

func (h *host) Transact(calls []router.Call) ([]resp.Reply, resp.Reply) {
	req := &fsm.Request{Atomic: true}
	if err := h.exec.DoCalls(req, engineCalls(calls), h.caches(calls), true); err != nil {
		return nil, h.exec.Config.Failures.ExecReply(err)
	}
	if i := fsm.FirstMoved(req.Replies); i >= 0 {
		defer req.Discard()
		return nil, req.Replies[i]
	}
	return req.Replies, resp.Reply{}
}

func (h *host) RecoverPop(id fsm.PopID) resp.Reply { return h.exec.RecoverPop(id) }

func (h *host) HasLeft() bool { return h.origin.HasLeft() }

// caches reports whether to track the keys of calls. Tracking too many only causes needless invalidations.
func (h *host) caches(calls []router.Call) bool {
	return !h.uncached || slices.ContainsFunc(calls, func(c router.Call) bool { return c.Cached })
}

func engineCalls(calls []router.Call) []fsm.Call {
	all := make([]fsm.Call, len(calls))
	for i, call := range calls {
		all[i] = call.Spec.CallOf(call.DB, call.Args)
		all[i].Unit = call.Unit
	}
	return all
}

// standalone is the Origin of a client without a connection.
type standalone struct{ *execute.Standalone }

func (standalone) RouterMode() router.Mode { return router.RESP3 }

func (s standalone) Introduce() relay.Client {
	addr := s.Addr.String()
	return relay.Client{
		Addr:      addr,
		LocalAddr: addr,
		Proto:     3,
		Proxied: &relay.Proxied{
			User:       s.Who.Name(),
			Generation: s.Who.Generation(),
			Farewell:   true,
		},
	}
}
