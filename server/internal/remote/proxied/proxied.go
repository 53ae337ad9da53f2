// Package proxied implements the receiving end of routing between shards.
//
// A standalone client may use keys of any shard. Its node's router forwards such calls over a proxied connection, which
// gets an ordinary session on the shard that owns the key. Routers pool these connections, so one session represents
// many clients of the same user in turn. The router therefore starts each request with router.VerbBegin, which installs
// the current client's database, protocol, name and tracking mode. Other verbs of router.Command carry what RESP cannot
// express, such as the expected version of a watched key or the position in the Pub/Sub feed.
//
// A call is never routed twice. If its slot has moved, the session rejects it and all later client calls up to the next
// VerbBegin, so that the router can retry them elsewhere in their original order.
package proxied

import (
	"context"
	"strconv"

	"redoubt/fsm"
	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/redis/resp"
	"redoubt/internal/shard/link"
	"redoubt/internal/shard/router"
	"redoubt/server/internal/admission/emulation"
	"redoubt/server/internal/backend"
	"redoubt/server/internal/clientstate"
	"redoubt/server/internal/execute"
	"redoubt/server/internal/keywatch/blocking"
	"redoubt/server/internal/keywatch/tracking"
	"redoubt/server/internal/messaging/broker"
	"redoubt/server/internal/messaging/mirror"
	"redoubt/server/internal/messaging/pubsub"
	"redoubt/server/internal/monitoring/clientlist"
	"redoubt/server/internal/syntax"
)

// Config holds the dependencies that all proxied connections share.
type Config struct {
	Node interface {
		Members() []nodeinfo.Member
		Settings() fsm.Settings
	}
	Shards link.Cluster
	Broker *broker.Broker
}

// Control executes the control verbs of one proxied connection. It belongs to the goroutine that owns the client state.
type Control struct {
	cfg      *Config
	client   *clientstate.State
	exec     *execute.Client
	routerID uint64 // router.Begin.Router of the current request
}

// New logs a new connection in as the client that it represents.
func New(cfg *Config, client *clientstate.State, exec *execute.Client) *Control {
	c := &Control{cfg: cfg, client: client, exec: exec}
	c.impersonate()
	return c
}

// Action tells the caller of Intercept what remains to be done.
type Action uint8

// The values of Action. Exec and Unblock bypass admission, because the router issues them on its own authority.
const (
	Answered Action = iota // nothing
	Dispatch               // admit and execute the call as usual
	Exec                   // execute EXEC
	Unblock                // execute CLIENT UNBLOCK with the arguments after the verb
)

// Intercept handles control verbs, and rejects any call that would overtake one that the router has to retry.
func (c *Control) Intercept(args [][]byte) Action {
	reply := c.client.Backends.Refusal()
	switch {
	case string(args[0]) != router.Command || len(args) < 2:
	case string(args[1]) == router.VerbExec:
		return Exec
	case string(args[1]) == router.VerbUnblock && len(args) == 4:
		return Unblock
	default:
		result := c.execute(string(args[1]), args[2:])
		reply = &result
	}
	if reply == nil {
		return Dispatch
	}
	c.client.Out.Emit(reply)
	return Answered
}

// TransactionCommand returns MULTI or EXEC if a call is the corresponding verb, and otherwise nil.
func TransactionCommand(args [][]byte) [][]byte {
	if len(args) == 2 && string(args[0]) == router.Command &&
		(string(args[1]) == router.VerbMulti || string(args[1]) == router.VerbExec) {
		return args[1:]
	}
	return nil
}

// TryBegin executes a router.VerbBegin for an event loop. It returns false if args is another call, or might block.
// The verb is idempotent, so the loop may still leave the whole pipeline to the connection's goroutine afterwards.
func (c *Control) TryBegin(args [][]byte) bool {
	if !isBegin(args) {
		return false
	}
	begin, ok := router.ParseBegin(args[2:])
	if !ok || begin.Mode&router.Tracking != 0 {
		return false
	}
	c.begin(begin)
	return true
}

// ForQueues returns c as the wait queues see it, or nil if c is nil.
func (c *Control) ForQueues() blocking.Router {
	if c == nil {
		return nil
	}
	return c
}

// ID is part of blocking.Router.
func (c *Control) ID() uint64 { return c.routerID }

// impersonate gives a new session the user, the protocol and the name of the client that it stands for.
func (c *Control) impersonate() {
	about, users := c.client.Relayed.Proxied, c.exec.Config.Users.Current()
	if about.Trusted {
		c.client.Who.Trust()
	} else if user := backend.FindUser(users, about.User, about.Generation); user != nil {
		c.client.Who.LogIn(users, user, nil, true)
	} else { // deleted since takeProxied
		c.client.Who.LockOut()
		c.client.Leaving = true
	}
	c.client.Out.SetProtocol(min(max(int(c.client.Relayed.Proto), 2), 3))
	c.client.Options.Kind = emulation.Data
	c.client.Profile.Labels.Name = about.Name
	if about.Mirror {
		c.cfg.Broker.Feeds.Store(true)
		c.client.Subs.All = c.cfg.Broker.Feed.Mirrors
	}
}

// execute executes a call of router.Command.
func (c *Control) execute(verb string, args [][]byte) resp.Reply {
	switch {
	case verb == "ID":
		return resp.NewInt(c.client.ID)
	case verb == mirror.VerbPosition, verb == mirror.VerbBarrier:
		return c.feedPosition(verb == mirror.VerbBarrier)
	case verb == mirror.VerbComplete:
		return c.isFeedComplete(args)
	case verb == router.VerbBegin:
		if begin, ok := router.ParseBegin(args); ok {
			c.begin(begin)
		} else {
			c.client.Leaving = true // the other node expects no reply
		}
		return resp.Reply{}
	case verb == router.VerbSlots && c.cfg.Shards.View() != nil:
		c.client.Backends.ExpectMerge()
		return resp.NewBulkString(c.cfg.Shards.View().Owned.String())
	case verb == router.VerbUnwatch:
		c.client.Multi.Unwatch()
		return resp.Reply{}
	case verb == router.VerbExpect && len(args) == 2:
		return c.expectVersion(args[0], args[1])
	case verb == router.VerbRecover && len(args) == 1:
		return c.recoverPop(args[0])
	case verb == router.VerbFence && len(args) == 1:
		return c.fence(args[0])
	case verb == router.VerbMulti:
		return c.client.Multi.Begin(c.client.SelectedDB())
	case verb == router.VerbListen:
		prefixes := make([]string, len(args))
		for i := range args {
			prefixes[i] = string(args[i])
		}
		c.track(tracking.Mode{Broadcast: true, NoLoop: true}, prefixes)
		return resp.OK
	}
	return syntax.ErrSyntax
}

// begin installs the options of the client that the router is now serving.
func (c *Control) begin(begin router.Begin) {
	c.client.Backends.EndRefusal()
	c.client.Author = begin.Author
	c.client.Options.DB.Store(int32(begin.DB))
	c.client.RemainingWait = begin.Wait
	c.routerID = begin.Router
	if begin.Router != 0 { // the session's own streak is that of many clients
		c.client.JobStreak = 0
		if begin.Mode&router.Busy != 0 {
			c.client.JobStreak = clientstate.BusyJobs
		}
	}
	if begin.Addr != "" {
		c.client.ShowAs(begin.Addr)
		if begin.Name != c.client.Profile.Labels.Name {
			c.client.Profile.Update(func(l *clientlist.Labels) { l.Name = begin.Name })
		}
	}
	mode := begin.Mode
	c.client.Conn.Silent.Store(mode&router.Silent != 0)
	c.exec.SendTrace = nil
	if mode&router.Traced != 0 {
		c.exec.SendTrace = func(call, trace string) {
			c.client.Out.Buffer = append(c.client.Out.Buffer, router.TraceNotice(call, trace)...)
		}
	}
	c.client.Out.SetProtocol(2 + syntax.OneIf(mode&router.RESP3 != 0))
	if noTouch := mode&router.NoTouch != 0; noTouch != c.client.Profile.Labels.NoTouch {
		c.client.Profile.Update(func(l *clientlist.Labels) { l.NoTouch = noTouch })
	}
	// With OptIn, and without CLIENT CACHING, nothing is registered.
	tracks := tracking.Mode{NoLoop: mode&router.NoLoop != 0, OptIn: mode&router.Uncached != 0, Proxied: true}
	switch {
	case mode&router.Tracking == 0:
		c.client.StopTracking()
	case !c.client.Cache.Tracker.On() || c.client.Cache.Tracker.Mode() != tracks:
		c.track(tracks, nil)
	}
}

// notify sends the buffered replies, followed by a notice for the router.
func (c *Control) notify(notice []byte) {
	c.client.Out.Buffer = append(c.client.Out.Buffer, notice...)
	c.client.Flush()
}

// Waits is part of blocking.Router.
func (c *Control) Waits(args [][]byte, sawEmpty bool) {
	c.notify(router.WaitingNotice(args, sawEmpty && c.routerID != 0))
}

// Offer is part of blocking.Router.
func (c *Control) Offer() bool {
	defer context.AfterFunc(c.client.Life.Ctx, c.client.Life.Kill)() // a frozen router must not hold up a stop
	for {
		c.notify(router.OfferNotice())
		switch answer, err := c.client.Conn.ReadByte(); {
		case err != nil:
			c.client.Dismiss()
			return false
		case answer == router.AcceptOffer:
			return true
		}
	}
}

// invalidations receives a proxied client's invalidations. It always encodes them as RESP3 pushes, so that the router
// can distinguish them from replies.
type invalidations struct{ *broker.Client }

// Protocol is part of tracking.Client.
func (invalidations) Protocol() int { return 3 }

func (c *Control) track(mode tracking.Mode, prefixes []string) {
	c.client.Out.Flush()
	c.client.Conn.Out.EnablePush()
	c.client.Cache.Enable(c.client.ID, invalidations{&c.client.Subs}, mode, prefixes)
	c.client.Out.Cache = &c.client.Cache
}

// expectVersion implements router.VerbExpect. An error also fails the transaction that follows.
func (c *Control) expectVersion(key, version []byte) resp.Reply {
	n, err := strconv.ParseUint(string(version), 10, 64)
	if err != nil {
		return syntax.ErrNotInteger
	}
	reply := c.client.Multi.Watch(c.client.SelectedDB(), [][]byte{key}, func(req *fsm.Request) resp.Reply {
		return c.client.Backends.ReadVersions(req.Calls[0], false) // only the present version counts
	})
	if reply.IsError() {
		c.client.Multi.Failed = true
		c.client.Backends.Complete(&reply)
	} else {
		c.client.Multi.Watched[len(c.client.Multi.Watched)-1].Version = n
	}
	return reply
}

// feedPosition implements mirror.VerbPosition and mirror.VerbBarrier.
func (c *Control) feedPosition(barrier bool) resp.Reply {
	b := c.cfg.Broker
	if barrier {
		if _, err := b.Deliveries.Attend(); err != nil {
			return c.exec.Config.Failures.Reply(err)
		}
	}
	var nodes []uint64
	for _, m := range c.cfg.Node.Members() {
		nodes = append(nodes, m.ID)
	}
	return resp.NewBulk(b.Feed.EncodePosition(nodes))
}

// fence implements router.VerbFence.
func (c *Control) fence(encoded []byte) resp.Reply {
	awaited, ok := pubsub.DecodeFence(encoded)
	if !ok {
		return syntax.ErrSyntax
	}
	stamp, err := c.cfg.Broker.Fence(awaited)
	if err != nil {
		return c.exec.Config.Failures.Reply(err)
	}
	return resp.NewBulk(pubsub.Fence{Stamp: stamp}.Append(nil))
}

// isFeedComplete implements mirror.VerbComplete.
func (c *Control) isFeedComplete(args [][]byte) resp.Reply {
	if _, err := c.cfg.Broker.Deliveries.Attend(); err != nil {
		return c.exec.Config.Failures.Reply(err)
	}
	if len(args) > 0 {
		last := strconv.FormatUint(c.cfg.Node.Settings().LastMessage, 10)
		return resp.NewInt(int64(syntax.OneIf(string(args[0]) == last)))
	}
	names := c.client.Subs.All.Of(&c.client.Subs.Subscriber)
	return resp.NewInt(int64(syntax.OneIf(c.cfg.Broker.Feed.NoneMatched(names))))
}
