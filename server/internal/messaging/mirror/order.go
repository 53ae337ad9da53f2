package mirror

import (
	"context"
	"slices"
	"sync"
	"time"

	"redoubt/internal/redis/resp"
	"redoubt/internal/shard"
	"redoubt/internal/system/await"
	"redoubt/server/internal/messaging/pubsub"
)

// A subscriber gets one stream of messages from each shard. When a publisher moves from shard A to shard B, its later
// message could arrive first. Waiting for the subscribers would not help: the publisher must eventually skip a frozen
// node, which then resumes and reads its streams in any order. The streams therefore carry the order themselves.
//
// Steps:
//
//  1. Before the call that may publish on B, the publisher broadcasts a pubsub.Fence on A. It follows all messages that
//     A has acknowledged.
//  2. Once that is delivered, it broadcasts a fence on B that names the first. Once that is delivered, it makes its
//     call.
//  3. A subscriber holds B's stream at that fence until A's stream has passed the named one.
//
// Invariants:
//
//   - A fence only names one that all nodes had received before it was sent, so two streams never wait for each other.
//   - A stream has passed a fence if it has received it and does not hold it. A subscriber that came too late for the
//     fence learns that from the stream's position.
//   - Held messages are delivered in order, or the client is disconnected.
//   - A subscription ends at one point of the merged stream: see mute.

// ownShard stands for the shard of the client's node, whose messages come through no proxy.
const ownShard shard.ID = 0

// heldFenceBytes is the charge for a fence that is held.
const heldFenceBytes = 256

// merger joins the streams of all shards. It is safe for concurrent use, and takes no lock but the client's.
type merger struct {
	ctx    context.Context // done when the Mirror is closed
	client Client
	shards Shards
	fail   func()

	mu       sync.Mutex
	streams  map[shard.ID]*stream
	holding  int                          // the number of held fences
	watching bool                         // watch is running
	isMuted  func(word, name []byte) bool // nil unless subscriptions are being cancelled
}

// stream is the state of one shard's messages.
type stream struct {
	received position
	held     []*heldFence
	refresh  func() // asks for the stream's position, which arrives through merger.reach; may be nil
}

// heldFence is a fence that has not been passed yet.
type heldFence struct {
	stamp    pubsub.Stamp
	awaited  pubsub.Fence
	arrived  time.Time
	messages []byte // those up to the next fence
	passed   chan struct{}
}

// stream returns the state of a shard. mu is held.
func (m *merger) stream(id shard.ID) *stream {
	if m.streams[id] == nil {
		m.streams[id] = &stream{received: position{}}
	}
	return m.streams[id]
}

func (m *merger) setRefresh(id shard.ID, refresh func()) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.stream(id).refresh = refresh
}

// push takes the next message of a shard.
func (m *merger) push(from shard.ID, encoded []byte) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.holding == 0 || len(m.stream(from).held) == 0 {
		m.send(encoded)
	} else if held := m.stream(from).held; m.charge(len(encoded), 0) {
		last := held[len(held)-1]
		last.messages = append(last.messages, encoded...)
	}
}

// send gives the client those of the messages that are not muted. mu is held.
func (m *merger) send(messages []byte) {
	if m.isMuted == nil {
		m.client.Send(messages)
		return
	}
	for n := resp.EncodedLen(messages); n > 0; n = resp.EncodedLen(messages) {
		push, _ := resp.Parse(messages[:n]) // this node has encoded it
		if !m.isMuted(push.Elems[0].Bytes, push.Elems[1].Bytes) {
			m.client.Send(messages[:n])
		}
		messages = messages[n:]
	}
}

// mute drops the messages of the named subscriptions, or of all of a kind, whichever stream brings or holds them.
func (m *merger) mute(kind pubsub.Kind, names [][]byte) {
	muted := map[string]bool{}
	for _, name := range names {
		muted[string(name)] = true
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.isMuted = func(word, name []byte) bool {
		return string(word) == messageWords[kind] && (len(muted) == 0 || muted[string(name)])
	}
}

// Unmute ends an Unsubscribe.
func (m *Mirror) Unmute() {
	m.merger.mu.Lock()
	defer m.merger.mu.Unlock()
	m.merger.isMuted = nil
}

// charge charges the client for something that is to be held, and reports whether it still needs that. mu is held.
func (m *merger) charge(bytes, overhead int) bool {
	return m.ctx.Err() == nil && m.client.Defer(bytes, overhead)
}

// fence takes the next fence of a shard. The caller then passes its stamp to reach.
func (m *merger) fence(from shard.ID, stamp pubsub.Stamp, awaited pubsub.Fence) {
	if v := m.shards.View(); v != nil && awaited.Shard == v.Self {
		awaited.Shard = ownShard
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	s := m.stream(from)
	mustHold := len(s.held) > 0 || !m.hasPassed(awaited)
	if mustHold && m.charge(0, heldFenceBytes) {
		held := &heldFence{stamp: stamp, awaited: awaited, arrived: time.Now(), passed: make(chan struct{})}
		s.held = append(s.held, held)
		m.holding++
		if !m.watching {
			m.watching = true
			go m.watch()
		}
	}
}

// reach notes that a stream has brought everything up to a position.
func (m *merger) reach(from shard.ID, at ...pubsub.Stamp) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.stream(from).received.advance(at...)
	m.release()
}

// hasPassed reports whether the client has been sent the messages before a fence. mu is held.
func (m *merger) hasPassed(f pubsub.Fence) bool {
	s := m.stream(f.Shard)
	oldest := slices.IndexFunc(s.held, func(h *heldFence) bool { return h.stamp.Source == f.Stamp.Source })
	return s.received.covers(f.Stamp) && (oldest < 0 || s.held[oldest].stamp.After(f.Stamp))
}

// release sends the messages that have nothing left to wait for. mu is held.
func (m *merger) release() {
	for again := m.holding > 0 && m.ctx.Err() == nil; again; {
		again = false
		for _, s := range m.streams {
			for len(s.held) > 0 && m.hasPassed(s.held[0].awaited) {
				h := s.held[0]
				s.held[0] = nil
				s.held = s.held[1:]
				m.holding--
				m.client.Undefer(len(h.messages), heldFenceBytes)
				if len(h.messages) > 0 {
					m.send(h.messages)
				}
				close(h.passed)
				again = true
			}
		}
	}
}

// watch runs while fences are held. It asks the streams that they wait for how far they have got.
func (m *merger) watch() {
	for await.Sleep(m.ctx, checkInterval) {
		refreshes, holds := m.check()
		if !holds {
			return
		}
		for _, refresh := range refreshes {
			refresh()
		}
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, s := range m.streams {
		for _, h := range s.held {
			m.client.Undefer(len(h.messages), heldFenceBytes)
		}
	}
}

// check disconnects the client if a fence has been held for too long, and returns the refreshes that are due.
func (m *merger) check() (refreshes []func(), holds bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, s := range m.streams {
		if len(s.held) == 0 {
			continue
		}
		if time.Since(s.held[0].arrived) > timeout {
			m.fail()
		}
		if refresh := m.stream(s.held[0].awaited.Shard).refresh; refresh != nil {
			refreshes = append(refreshes, refresh)
		}
	}
	m.watching = m.holding > 0
	return refreshes, m.watching
}

// newestHeld returns the last held fence of each stream that has one.
func (m *merger) newestHeld() (newest []*heldFence) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, s := range m.streams {
		newest = append(newest, s.held[max(0, len(s.held)-1):]...)
	}
	return newest
}

// Drain waits until the client has been sent the messages that are held now.
func (m *Mirror) Drain() {
	for _, h := range m.merger.newestHeld() {
		await.Receive(m.ctx, h.passed)
	}
}

// Push takes the next message of the client's own shard. Any goroutine may call it.
func (m *Mirror) Push(encoded []byte) { m.merger.push(ownShard, encoded) }

// Fence takes the next fence of the client's own shard. Any goroutine may call it.
func (m *Mirror) Fence(stamp pubsub.Stamp, awaited pubsub.Fence) {
	m.merger.fence(ownShard, stamp, awaited)
	m.merger.reach(ownShard, stamp)
}
