// Package mirror replicates a client's subscriptions to the other shards, and merges their messages into the client's
// connection. The comment on Mirror describes the protocol.
package mirror

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"sync"
	"time"

	"redoubt/fsm"
	"redoubt/internal/cluster/gate"
	"redoubt/internal/redis/resp"
	"redoubt/internal/shard"
	"redoubt/internal/system/await"
	"redoubt/server/internal/messaging/pubsub"
	"redoubt/server/internal/remote/relay"
)

const (
	// timeout bounds the opening of a proxied session, and each of its answers.
	timeout = 10 * time.Second
	// failoverDelay is how long to wait for a slow node when another could take its place.
	failoverDelay = time.Second
	// namesPerCall limits the names in each subscribe call sent to a new proxy.
	namesPerCall = 1024
)

// Verbs of relay.ControlCommand. Both return pubsub.Feed.EncodePosition; VerbBarrier first passes a read barrier.
const (
	VerbPosition = "POSITION"
	VerbBarrier  = "BARRIER"
)

// Protocol keywords, indexed by pubsub.Kind.
var (
	subscribeWords   = []string{"subscribe", "psubscribe", "ssubscribe"}
	unsubscribeWords = []string{"unsubscribe", "punsubscribe", "sunsubscribe"}
	messageWords     = []string{"message", "pmessage", "smessage"}
)

var errReportChanged = errors.New("its members were not known yet")

// Shards is the part of link.Cluster that a Mirror needs.
type Shards interface {
	relay.Shards
	ConnectAt(ctx context.Context, to shard.ID, addr string, about []byte) (net.Conn, error)
	View() *shard.View
	Changed() <-chan struct{}
}

// Client is the subscriber. Any goroutine may call its methods, which must not wait.
type Client interface {
	Protocol() int
	Send(messages []byte)
	Disconnect()
	// Position returns how far the messages of the client's own shard have got.
	Position() pubsub.Position
	// Reserve charges spare copies of messages to the client, and reports whether they fit. Release returns the charge.
	Reserve(bytes int) bool
	Release(bytes int)
	// Defer counts held messages like queued ones, until Undefer. It fails if the client gets no more output.
	Defer(bytes, overhead int) bool
	Undefer(bytes, overhead int)
}

// Events returns the setting notify-keyspace-events. It is nil for a client that gets no events of other shards.
type Events func() fsm.EventClass

// Mirror maintains one client's subscriptions on all other shards.
//
// # Problem
//
// A subscriber must receive messages published on any shard. Sending every message everywhere would make each PUBLISH
// depend on all shards, so the subscriptions travel instead: the client's node opens proxied sessions (proxies) on the
// other shards and subscribes there. Each shard can then deliver a message and count its receivers by itself.
//
// With one proxy per shard, a restart of the node behind it would lose messages. A Mirror therefore keeps a proxyGroup
// for each shard, with a proxy on every live voter. All of them receive the same messages, each identified by a
// pubsub.Stamp. The primary proxy delivers to the client, and the others buffer what it has not delivered yet.
//
// # Invariants
//
//   - No message is delivered twice. Stamps increase per source, and proxyGroup.seen records the last one delivered.
//   - A proxy that is not on probation has buffered, or will receive, every message that the client still needs. Only
//     such a proxy can become primary.
//   - A client that may have missed a message is disconnected, because RESP has no other way to report the loss.
//
// # Steps
//
//  1. Open dials the voters of each other shard. The first proxy to connect becomes the group's primary.
//  2. Subscribe and Unsubscribe send the change to all groups in parallel, and wait for it: see proxyGroup.change.
//  3. Messages from the primary go to the client through the merger (order.go). The standbys trim their buffers as seen
//     advances.
//  4. If the primary disconnects, or lags by failoverDelay or queueMax, a standby takes over and flushes its buffer.
//  5. proxyGroup.maintain redials missing voters. A new proxy lacks earlier messages, so it stays on probation until
//     the primary has delivered everything that precedes its subscription.
//  6. When a shard joins, Extend adds a group. A majority of the shard's voters must confirm that no matching message
//     was published before the subscription arrived. HeadStart makes that the usual case.
//
// # Failures
//
// A group is lost when no proxy is eligible to be primary. Mirror.supervise then disconnects the client, unless the
// shard was removed, or is a cache shard that can later prove that nothing was missed (gap.go). A shard below
// gate.AcknowledgedMessages does not stamp messages, so its group has a single proxy and cannot fail over.
//
// # Ownership
//
// The client's goroutine calls the exported methods, except that any goroutine may call Extend. Each proxy has a reader
// goroutine (run) and one per request (send), and each group has two more (maintain and supervise). subscriber.mu
// guards the subscription set and every group and proxy, and is released during waits. Mirror.changing serializes
// changes to the subscriptions and the group list; it is acquired first, and is held across network round trips.
type Mirror struct {
	subscriber
	shards Shards
	about  relay.Client
	cancel context.CancelFunc

	changing await.Mutex   // held while the subscriptions or the list of groups change; taken before subscriber.mu
	groups   []*proxyGroup // one for each shard; a lost one stands for a gap
}

// Others returns the shards at which a subscriber needs a proxied session. v may be nil.
func Others(v *shard.View) (ids []shard.ID) {
	if v == nil {
		return nil
	}
	for i := range v.Map.Shards {
		if s := &v.Map.Shards[i]; s.ID != v.Self && !s.Joining {
			ids = append(ids, s.ID)
		}
	}
	return ids
}

// voters returns the addresses of a shard's live voters, or nil if the shard is not known to stamp its messages.
func voters(v *shard.View, id shard.ID) (addrs []string) {
	if reportOf(v, id).Version < gate.AcknowledgedMessages {
		return nil
	}
	for _, m := range v.Report(id).Members {
		if m.Voter && m.Up {
			addrs = append(addrs, m.PeerAddr)
		}
	}
	return addrs
}

// Open opens proxied sessions at each other shard, of which there may be none. about describes the client.
// ctx bounds only the opening.
func Open(ctx context.Context, shards Shards, about relay.Client, client Client, events Events) (*Mirror, error) {
	about.Proto = 2 // the client may change its protocol at any time, so messages are encoded here
	m := &Mirror{subscriber: subscriber{
		client:     client,
		events:     events,
		subscribed: map[pubsub.Key]bool{},
	}, shards: shards, about: about}
	m.ctx, m.cancel = context.WithCancel(context.WithoutCancel(ctx))
	m.merger = &merger{ctx: m.ctx, client: client, shards: shards, fail: m.fail, streams: map[shard.ID]*stream{}}
	m.merger.setRefresh(ownShard, func() {
		m.merger.reach(ownShard, slices.Collect(maps.Values(client.Position()))...)
	})
	defer context.AfterFunc(ctx, m.Close)()
	m.mu.Lock()
	defer m.mu.Unlock()
	v := shards.View()
	for _, id := range Others(v) {
		g := newProxyGroup(&m.subscriber, shards, about, id)
		if isOptional(v, id) && !reportOf(v, id).Up {
			g.end()
		}
		defer g.limitWait().Stop()
		m.groups = append(m.groups, g)
	}
	for _, g := range m.groups {
		g.wait(nil, func() bool { return g.primary != nil })
	}
	for _, g := range m.groups {
		if ctx.Err() != nil || g.isLost() && !g.toleratesGap() ||
			!g.isLost() && !g.stamped && voters(shards.View(), g.shard) != nil {
			m.Close()
			return nil, fmt.Errorf("shard %d: %w", g.shard, cmp.Or(g.failure, ctx.Err(), errReportChanged))
		}
		g.opened = true
		go g.maintain()
		go m.supervise(g)
	}
	return m, nil
}

// Close ends the proxied sessions.
func (m *Mirror) Close() { m.cancel() }

func (m *Mirror) fail() {
	if m.ctx.Err() == nil {
		m.client.Disconnect()
	}
	m.Close()
}

// Subscribe subscribes at all shards, and waits until they count the client.
func (m *Mirror) Subscribe(kind pubsub.Kind, names [][]byte) {
	m.changing.Lock()
	defer m.changing.Unlock()
	m.extend()
	m.mu.Lock()
	for _, name := range names {
		m.subscribed[pubsub.KeyOf(kind, string(name))] = true
	}
	m.mu.Unlock()
	m.changeAll(newCall(subscribeWords[kind], names))
}

// Unsubscribe cancels the named subscriptions, or all of the given kind if names is empty. On return, their last
// messages have been delivered to the client. The caller cancels them on its own shard, and calls Drain and Unmute.
func (m *Mirror) Unsubscribe(kind pubsub.Kind, names [][]byte) {
	m.changing.Lock()
	defer m.changing.Unlock()
	m.extend()
	// The client is owed the messages that were published before it asked. Its subscriptions count until those have
	// been sent, so that a gap before them disconnects it.
	m.changeAll()
	m.drainLocked()
	// Shards do not cancel at the same moment, so a publisher could reach the client through one after it has missed
	// it on another.
	if len(m.groups) > 0 {
		m.merger.mute(kind, names)
	}
	m.mu.Lock()
	if len(names) == 0 {
		maps.DeleteFunc(m.subscribed, func(key pubsub.Key, _ bool) bool { return key.Kind() == kind })
	}
	for _, name := range names {
		delete(m.subscribed, pubsub.KeyOf(kind, string(name)))
	}
	m.mu.Unlock()
	m.changeAll(newCall(unsubscribeWords[kind], names))
}

// SyncHome waits until the client has been sent every message that the home shard has acknowledged.
func (m *Mirror) SyncHome() {
	m.changing.Lock()
	defer m.changing.Unlock()
	for _, g := range m.groups {
		if g.shard == shard.Home && g.stamped {
			g.askPrimary([]byte(VerbPosition))
		}
	}
	m.drainLocked()
}

// drainLocked is Drain for a caller that holds changing. It releases that lock while it waits, because the held
// messages may need a lost group to be replaced.
func (m *Mirror) drainLocked() {
	if len(m.merger.newestHeld()) > 0 {
		m.changing.Unlock()
		defer m.changing.Lock()
		m.Drain()
	}
}

func (m *Mirror) changeAll(calls ...[][]byte) {
	var changing sync.WaitGroup
	for _, g := range m.groups {
		changing.Go(func() {
			defer g.limitWait().Stop()
			g.change(calls...)
		})
	}
	changing.Wait()
}

// newCall copies the arguments, because a slow node may get the call after the client has reused their memory.
func newCall(name string, args [][]byte) [][]byte {
	call := [][]byte{[]byte(name)}
	for _, arg := range args {
		call = append(call, bytes.Clone(arg))
	}
	return call
}

// IsKeyspaceEvent reports whether name is a keyspace event channel, or a pattern that matches only such channels.
func IsKeyspaceEvent(name []byte) bool {
	return bytes.HasPrefix(name, []byte("__keyspace@")) || bytes.HasPrefix(name, []byte("__keyevent@"))
}

// VerbComplete is a verb of relay.ControlCommand that checks for missed messages, after a read barrier. Without an
// argument, it returns 1 if pubsub.Feed.NoneMatched holds for the session's subscriptions. Given an index, it returns 1
// if that is the shard's LastMessage. Otherwise it returns 0.
const VerbComplete = "COMPLETE"

// HeadStart is how long a new shard delays PUBLISH to let existing subscribers extend their mirrors to it.
const HeadStart = 3 * time.Second

var (
	errMissed = errors.New("the client may have missed a message")
	errTooFew = errors.New("too few voters have answered")
)

// Extend subscribes on the shards that have joined since Open. It disconnects the client unless a majority of each new
// shard confirms that nothing was missed, or the client tolerates a gap there. Any goroutine may call it.
func (m *Mirror) Extend() {
	m.changing.Lock()
	defer m.changing.Unlock()
	m.extend()
}

func (m *Mirror) extend() {
	for _, id := range Others(m.shards.View()) {
		if slices.ContainsFunc(m.groups, func(g *proxyGroup) bool { return g.shard == id }) {
			continue
		}
		deadline := time.Now().Add(timeout)
		err := m.addGroup(id)
		for errors.Is(err, errTooFew) && time.Now().Before(deadline) && await.Sleep(m.ctx, checkInterval) {
			err = m.addGroup(id)
		}
		if err != nil {
			m.fail()
			return
		}
	}
}

// addGroup adds a group for a shard that has just joined. No earlier group has left a watermark to compare, as replace
// does, so a majority of the voters must confirm that the subscriptions have missed nothing.
func (m *Mirror) addGroup(id shard.ID) error {
	v := m.shards.View()
	if voters(v, id) == nil && !isOptional(v, id) {
		return errTooFew
	}
	all := 0
	for _, member := range reportOf(v, id).Members {
		if member.Voter {
			all++
		}
	}
	m.mu.Lock()
	g := newProxyGroup(&m.subscriber, m.shards, m.about, id)
	defer g.limitWait().Stop()
	g.wait(nil, func() bool { return g.primary != nil })
	m.mu.Unlock()
	go g.maintain()
	err := g.catchUp(all/2 + 1)
	m.mu.Lock()
	defer m.mu.Unlock()
	if err != nil {
		g.end()
		if !g.toleratesGap() {
			return err
		}
		g.watermark = 0 // the gap reaches back to the shard's bootstrap
	}
	m.groups = append(m.groups, g)
	go m.supervise(g)
	return nil
}

// subscribe sends the client's subscriptions to a new group, and reports whether there are any. The caller holds
// Mirror.changing.
func (g *proxyGroup) subscribe() bool {
	g.subscriber.mu.Lock()
	calls := g.subscriber.subscribeAll()
	g.subscriber.mu.Unlock()
	for _, call := range calls {
		g.change(call)
	}
	return len(calls) > 0
}

// catchUp subscribes, and opens the group if a majority confirms that the client has missed nothing.
func (g *proxyGroup) catchUp(majority int) error {
	if !g.stamped {
		return errTooFew
	}
	g.subscribe()
	g.subscriber.mu.Lock()
	defer g.subscriber.mu.Unlock()
	witnesses := slices.DeleteFunc(slices.Clone(g.proxies), func(p *proxy) bool { return p.probation != nil })
	for _, p := range witnesses {
		p.change = p.send(newCall(relay.ControlCommand, [][]byte{[]byte(VerbComplete)}))
	}
	await.Notify(g.work)
	for _, p := range witnesses {
		g.wait(nil, func() bool { return p.hasChanged() || p.ctx.Err() != nil })
		if !p.hasChanged() {
			return errTooFew
		}
		if !p.complete || g.withheld {
			return errMissed
		}
	}
	if len(witnesses) < majority || g.isLost() {
		return errTooFew
	}
	g.opened = true
	return nil
}

// subscriber is what the groups of a Mirror share: the client and its subscriptions.
type subscriber struct {
	client Client
	merger *merger
	events Events
	ctx    context.Context // done when the Mirror is closed

	mu         sync.Mutex // also guards the groups and their proxies
	subscribed map[pubsub.Key]bool
}

// subscribeAll returns the calls for a new proxy. The caller must hold the lock.
func (s *subscriber) subscribeAll() (calls [][][]byte) {
	var all pubsub.Names
	for key := range s.subscribed {
		all[key.Kind()] = append(all[key.Kind()], []byte(key.Name()))
	}
	for kind := range all {
		for names := range slices.Chunk(all[kind], namesPerCall) {
			calls = append(calls, newCall(subscribeWords[kind], names))
		}
	}
	return calls
}

// push gives a shard's message to the client. The caller must hold the lock.
func (s *subscriber) push(from shard.ID, msg message) {
	if s.ctx.Err() != nil || s.events == nil && IsKeyspaceEvent(msg.channel) {
		return
	}
	for _, key := range msg.matches {
		if !s.subscribed[key] { // the proxy has unsubscribed later than an earlier primary
			continue
		}
		words := append(make([]resp.Reply, 0, 4), resp.NewBulkString(messageWords[key.Kind()]))
		if key.Kind() == pubsub.Patterns {
			words = append(words, resp.NewBulkString(key.Name()))
		}
		push := resp.NewPush(append(words, resp.NewBulk(msg.channel), resp.NewBulk(msg.text)))
		s.merger.push(from, push.Append(nil, s.client.Protocol()))
	}
}
