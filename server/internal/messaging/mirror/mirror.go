// Package mirror repeats the subscriptions of a client at the other shards. A message then stays in the shard where it
// was published, which also counts all its receivers.
//
// The client has a team of proxied sessions at each shard, one at each voter. All get the same messages with the same
// stamps. One of them, the lead, delivers to the client. The others keep what it has not delivered yet, so any of them
// can take over at any time. A shard below gate.AcknowledgedMessages has no stamps, and gets a team of one.
//
// A client that may have missed a message is disconnected, as within one shard. That happens when no proxy can take
// over, and when a new shard cannot show that the client has subscribed there in time: see Mirror.Extend. Most
// clients outlive a cache shard: see gap.go.
package mirror

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"sync"
	"time"

	"redoubt/fsm"
	"redoubt/internal/cluster/gate"
	"redoubt/internal/shard"
	"redoubt/internal/system/await"
	"redoubt/server/internal/messaging/pubsub"
	"redoubt/server/internal/remote/relay"
)

const (
	// timeout bounds the opening of a proxied session, and each of its answers.
	timeout = 10 * time.Second
	// patience is how long the client waits for one node of a shard if another could serve it.
	patience = time.Second
	// namesPerCall bounds the calls with which a new proxy subscribes.
	namesPerCall = 1024
)

// Verbs of relay.ControlCommand. Both return pubsub.Feed.Position, and VerbBarrier passes a read barrier first.
const (
	VerbPosition = "POSITION"
	VerbBarrier  = "BARRIER"
)

// The words of the protocol, by pubsub.Kind.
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
	Push(message []byte)
	Disconnect()
	// Reserve charges the client for queued messages, and reports whether they have room. Release undoes that.
	Reserve(bytes int) bool
	Release(bytes int)
}

// Events returns the setting notify-keyspace-events. It is nil for a client that gets no events of other shards.
type Events func() fsm.EventClass

// Mirror has the proxied sessions of one subscriber. It belongs to the goroutine of the client, except for Extend.
type Mirror struct {
	subscriber
	shards Shards
	about  relay.Client
	cancel context.CancelFunc

	changing await.Mutex // held while the subscriptions or the list of teams change; taken before subscriber.mu
	teams    []*team     // one for each shard; a lost one stands for a gap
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

// voters returns the addresses of the voters of a shard that run, or nil if the shard is not known to have stamps.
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
	defer context.AfterFunc(ctx, m.Close)()
	m.mu.Lock()
	defer m.mu.Unlock()
	v := shards.View()
	for _, id := range Others(v) {
		t := newTeam(&m.subscriber, shards, about, id)
		if isOptional(v, id) && !reportOf(v, id).Up {
			t.end()
		}
		defer t.limitWait().Stop()
		m.teams = append(m.teams, t)
	}
	for _, t := range m.teams {
		t.wait(nil, func() bool { return t.lead != nil })
	}
	for _, t := range m.teams {
		if ctx.Err() != nil || t.isLost() && !t.isDispensable() ||
			!t.isLost() && !t.stamped && voters(shards.View(), t.shard) != nil {
			m.Close()
			return nil, fmt.Errorf("shard %d: %w", t.shard, cmp.Or(t.failure, ctx.Err(), errReportChanged))
		}
		t.opened = true
		go t.keep()
		go m.supervise(t)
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
	m.repeat(newCall(subscribeWords[kind], names))
}

// Unsubscribe ends subscriptions, or all of the kind if there are no names. The client has then been given their last
// messages.
func (m *Mirror) Unsubscribe(kind pubsub.Kind, names [][]byte) {
	m.changing.Lock()
	defer m.changing.Unlock()
	m.extend()
	call := newCall(unsubscribeWords[kind], names)
	m.mu.Lock()
	m.ending = call
	m.mu.Unlock()
	m.repeat(call)
	m.mu.Lock()
	defer m.mu.Unlock()
	m.ending = nil
	if len(names) == 0 {
		maps.DeleteFunc(m.subscribed, func(key pubsub.Key, _ bool) bool { return key.Kind() == kind })
	}
	for _, name := range names {
		delete(m.subscribed, pubsub.KeyOf(kind, string(name)))
	}
}

// SyncHome waits until the client has the message of each PUBLISH that the home has acknowledged.
func (m *Mirror) SyncHome() {
	m.changing.Lock()
	defer m.changing.Unlock()
	for _, t := range m.teams {
		if t.shard == shard.Home && t.stamped {
			t.askLead([]byte(VerbPosition))
		}
	}
}

func (m *Mirror) repeat(call [][]byte) {
	var changing sync.WaitGroup
	for _, t := range m.teams {
		changing.Go(func() {
			defer t.limitWait().Stop()
			t.change(call)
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

// IsKeyspaceEvent reports whether a channel, or each channel that a pattern matches, is one of keyspace events.
func IsKeyspaceEvent(name []byte) bool {
	return bytes.HasPrefix(name, []byte("__keyspace@")) || bytes.HasPrefix(name, []byte("__keyevent@"))
}
