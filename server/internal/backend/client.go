package backend

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"redoubt/fsm"
	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/command"
	"redoubt/internal/redis/resp"
	"redoubt/internal/redis/slots"
	"redoubt/internal/shard"
	"redoubt/internal/shard/link"
	"redoubt/internal/shard/router"
	"redoubt/server/internal/commands"
	"redoubt/server/internal/execute"
	"redoubt/server/internal/messaging/pubsub"
	"redoubt/server/internal/remote/relay"
	"redoubt/server/internal/remote/topology"
)

// Node is the part of server.Engine that backends need.
type Node interface {
	View() nodeinfo.View
	Version() uint32
}

// Config holds the dependencies shared by all backends.
type Config struct {
	Context  context.Context // done when the server closes
	Node     Node
	Engine   *execute.Engine
	Failures execute.Failures
	Entries  *commands.Table
	Shards   link.Cluster
	Topology *topology.Tracker
	Home     *Home
	Proxies  *router.Pool
	Timeout  time.Duration // how long a call waits for a shard or a slot

	Fence func(awaited pubsub.Fence) (pubsub.Stamp, error) // see broker.Broker.Fence

	ClusterMode, SplitKeys *atomic.Bool  // the settings cluster-face and split-keys
	ValueMax               *atomic.Int64 // the setting proto-max-bulk-len
	Removed                func() bool   // reports whether the node's shard has left its cluster
}

// Origin describes a client to the router.
type Origin interface {
	// Introduce describes the client to another shard.
	Introduce() relay.Client
	// RouterMode returns the options that the client also has at other shards.
	RouterMode() router.Mode
	// HasLeft reports whether the client has disconnected.
	HasLeft() bool
}

// Conn is what backends need of a client with a connection.
type Conn interface {
	Origin
	// IsReadOnly reports whether the client has called READONLY.
	IsReadOnly() bool
	// InMulti reports whether the client is between MULTI and the end of EXEC.
	InMulti() bool
	// Flush sends the buffered replies.
	Flush()
	// KeepReply is execute.Frontend.KeepReplies for a reply that is not from the engine.
	KeepReply(e *commands.Entry, reply *resp.Reply)
	// NewSleeper returns a Sleeper for a call that blocks on another shard, either on keys or, for WAIT, on replicas.
	NewSleeper(forKeys bool) router.Sleeper
	// Invalidate is router.Host.Invalidate.
	Invalidate(from shard.ID, keys []string)
	// OnKill sets the function that is called if the connection is ended by force. f must not block, and may be
	// called more than once.
	OnKill(f func())
	// OnGiveUp is like OnKill, for a client that has stopped waiting for its replies.
	OnGiveUp(f func())
}

// Traits are the properties of a connection that never change.
type Traits struct {
	ID      int64
	TLS     bool
	Plain   bool // it never speaks Redis Cluster
	Proxied bool // the router of another shard has opened it
}

// Client holds the backends' per-client state. It belongs to the goroutine that serves the client.
type Client struct {
	cfg    *Config
	ctx    context.Context // done when the client has disconnected
	exec   *execute.Client
	origin Origin
	conn   Conn // nil for a standalone client
	traits Traits

	plan     plan
	stage    asyncStage
	routable bool          // the router can execute all calls of the current segment together
	batch    router.Batch  // of the current segment
	router   *clientRouter // nil until it is needed
	scripts  sentScripts
	outlets  outlets
	refusal  *resp.Reply // see Refusal
	merged   bool        // see ExpectMerge
}

// plan says how the current segment is executed.
type plan uint8

const (
	routeEach   plan = iota // the calls may concern any shards
	routeBySlot             // each call is for one slot, and some are for other shards
	runHere                 // the calls go to the engine
	changeUsers             // the only call changes users
)

// NewClient returns the Client of a connection.
func NewClient(ctx context.Context, cfg *Config, exec *execute.Client, conn Conn, traits Traits) *Client {
	return &Client{
		cfg:    cfg,
		ctx:    ctx,
		exec:   exec,
		origin: conn,
		conn:   conn,
		traits: traits,
	}
}

// NewStandalone returns a Client for a single request from a connectionless client. Its segment may mix any keyspace
// calls without using Begin and Joins, and its replies are never resp.Encoded.
func NewStandalone(cfg *Config, s *execute.Standalone) *Client {
	return &Client{
		cfg:    cfg,
		ctx:    s.Context,
		exec:   &s.Client,
		origin: standalone{Standalone: s},
		traits: Traits{Plain: true},
	}
}

// Choose returns the backend for the next calls. It allocates nothing.
func (c *Client) Choose() Backend {
	base := local{Client: c}
	switch {
	case c.traits.Proxied:
		return proxied{local: base}
	case c.SpeaksCluster():
		return redirecting{local: base}
	case c.cfg.Shards.View() != nil:
		return routing{local: base}
	}
	return base
}

// SpeaksCluster reports whether the client is treated as a Cluster client.
func (c *Client) SpeaksCluster() bool { return c.cfg.ClusterMode.Load() && !c.traits.Plain }

// HasOneDatabase reports whether the client may use only database 0.
func (c *Client) HasOneDatabase() bool {
	v := c.cfg.Shards.View()
	return c.SpeaksCluster() || v != nil && v.Map.Placement == nil
}

// placement returns the rule of SHARD SPREAD, or nil.
func (c *Client) placement() *slots.Placement {
	if v := c.cfg.Shards.View(); v != nil {
		return v.Map.Placement
	}
	return nil
}

// Complete turns a command.Moved reply into a redirect that names the slot's owner. The owner may be this shard, if the
// slot arrived after the call was rejected.
func (c *Client) Complete(reply *resp.Reply) {
	if fsm.IsMoved(reply) {
		c.nameOwner(reply)
	}
}

func (c *Client) nameOwner(reply *resp.Reply) {
	slot, moved := command.MovedSlot(reply)
	v := c.cfg.Shards.View()
	if !moved || v == nil {
		return
	}
	switch b := c.Choose().(type) {
	case proxied:
		*reply = b.refuse(v, slot)
	case redirecting:
		*reply = b.toOwner(v, slot)
	}
}

// CheckServed returns command.Moved unless this shard serves the slot of a shard channel. It asks the engine, so it
// passes a read barrier, and waits for a slot that is arriving.
func (c *Client) CheckServed(channel []byte) resp.Reply {
	if c.cfg.Shards.View() == nil {
		return resp.Reply{}
	}
	reply := c.ReadVersions(command.ServesCall(channel), true)
	if reply.IsError() {
		return reply
	}
	return resp.Reply{}
}

// publishesAtHome reports whether a command is a PUBLISH that this node must forward to the home shard. The router
// normally gets such calls in bulk, as a segment or a transaction: see Admission.Forwards.
func (c *Client) publishesAtHome(e *commands.Entry) bool {
	if !e.Publishes || !callOf(e, 0, nil).IsPublish() {
		return false
	}
	v := c.cfg.Shards.View()
	return v != nil && v.ForwardsMessages()
}

// ForwardMessage forwards a PUBLISH that has reached its handler, because the node's map was stale or the call is part
// of a transaction with other commands. The reply is of kind None if the message is to be published here, where it then
// follows the client's earlier ones. That always holds for SPUBLISH.
func (c *Client) ForwardMessage(args [][]byte) resp.Reply {
	v := c.cfg.Shards.View()
	if v == nil {
		return resp.Reply{}
	}
	e := c.cfg.Entries.Lookup(args[0])
	call := callOf(e, 0, args)
	here := func() resp.Reply {
		c.order(call, v.Self)
		return resp.Reply{}
	}
	if c.publishesAtHome(e) {
		return c.openRouter().Forward(call, here)
	}
	return here()
}

// ReadVersions executes an internal read such as command.WatchCall, bypassing ACL rules. See fsm.Request for latest.
func (c *Client) ReadVersions(call fsm.Call, latest bool) resp.Reply {
	req := &fsm.Request{
		Calls:   []fsm.Call{call},
		Latest:  latest,
		NoTouch: true,
		Users:   fsm.Unchecked,
	}
	if err := c.cfg.Engine.ForNode(req); err != nil {
		return c.cfg.Failures.Reply(err)
	}
	return req.Replies[0]
}

// WritesHere reports whether all writes of the client go to the data set of this node.
func (c *Client) WritesHere() bool { return c.cfg.Shards.View() == nil || c.SpeaksCluster() }

// StoreSettings stores name-value pairs on behalf of call. Per-shard settings go to this shard, and the rest to all.
func (c *Client) StoreSettings(call [][]byte, pairs []string) resp.Reply {
	var own, common []string
	for pair := range slices.Chunk(pairs, 2) {
		if c.cfg.Shards.View() == nil || command.IsOfOneShard(pair[0]) {
			own = append(own, pair...)
		} else {
			common = append(common, pair...)
		}
	}
	if common != nil { // first, because it is the more likely to be rejected
		reply := c.Choose().ChangeUsers(call, command.SetConfigCall(false, common...))
		if reply.IsError() || own == nil {
			return reply
		}
	}
	return c.exec.ReplyFor(call, &fsm.Request{Calls: []fsm.Call{command.SetConfigCall(false, own...)}})
}

// Watches reports whether the client watches keys through the router.
func (c *Client) Watches() bool { return c.router != nil && c.router.Watches() }

// Unwatch forgets those keys.
func (c *Client) Unwatch() {
	if c.router != nil {
		c.router.Unwatch()
	}
}

// TrackPrefixes subscribes to invalidations for the prefixes on all other shards, including future ones. It does
// nothing for a Cluster client, which connects to each shard itself.
func (c *Client) TrackPrefixes(prefixes []string) {
	if !c.SpeaksCluster() {
		c.openRouter().Listen(prefixes)
	}
}

// EndTracking ends the invalidations from other shards.
func (c *Client) EndTracking() {
	if c.router != nil {
		c.router.EndTracking()
	}
}

// BeginPipeline is router.Client.BeginPipeline.
func (c *Client) BeginPipeline() {
	if c.router != nil {
		c.router.BeginPipeline()
	}
}

// Release ends a segment, after its replies were consumed.
func (c *Client) Release() {
	if c.router != nil {
		c.stage = notRouted
		c.router.async.Drop()
		c.router.Release()
	}
}

// Close ends the client's sessions at other shards.
func (c *Client) Close() {
	if c.router != nil {
		c.router.Close()
	}
}
