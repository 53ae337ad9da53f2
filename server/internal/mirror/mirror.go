// Package mirror repeats the subscriptions of a client at the other shards, through one guest session at each. A message
// then stays in the shard where it was published, which also counts all its receivers.
//
// A client that may have missed a message is disconnected, as within one shard. That happens when a guest session ends,
// and when the cluster gets a shard at which the client has none.
package mirror

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tidwall/redcon"

	"redoubt/internal/resp"
	"redoubt/internal/shard"
	"redoubt/server/internal/connection"
	"redoubt/server/internal/relay"
)

const (
	// timeout bounds the opening of the guest sessions, and each change of their subscriptions.
	timeout = 10 * time.Second
	// readBytes is the size of the buffer for the messages of a guest session, unless a message needs more.
	readBytes = 4 << 10
)

// Shards is the part of link.Cluster that a Mirror needs.
type Shards interface {
	relay.Shards
	View() *shard.View
}

// Client is the subscriber. Any goroutine may call its methods, which must not wait.
type Client interface {
	Protocol() int
	Push(message []byte)
	Disconnect()
}

// Mirror has the guest sessions of one subscriber. It belongs to the goroutine of the client, except for Check.
type Mirror struct {
	shards Shards
	client Client
	events bool     // the client gets the keyspace events of other shards
	guests []*guest // ordered by shard; immutable
	closed atomic.Bool
}

// guest is the session at one shard.
type guest struct {
	shard  shard.ID
	conn   net.Conn
	marked chan struct{} // receives when the session has answered a marker; closed when the session has ended
}

// Others returns the shards at which a subscriber needs a guest session. v may be nil.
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

// Open opens a guest session at each other shard, of which there may be none. about describes the client, and events
// says whether it gets the keyspace events of those shards.
func Open(ctx context.Context, shards Shards, about relay.Client, client Client, events bool) (*Mirror, error) {
	m := &Mirror{shards: shards, client: client, events: events}
	ids := Others(shards.View())
	if len(ids) == 0 {
		return m, nil
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	about.Proto = 2 // the client may change its protocol at any time, so messages are encoded here
	errs := make([]error, len(ids))
	var opening sync.WaitGroup
	for i, id := range ids {
		g := &guest{shard: id, marked: make(chan struct{}, 1)}
		m.guests = append(m.guests, g)
		opening.Go(func() { g.conn, _, errs[i] = relay.Visit(ctx, shards, id, about) })
	}
	opening.Wait()
	if i := slices.IndexFunc(errs, func(err error) bool { return err != nil }); i >= 0 {
		m.Close()
		return nil, fmt.Errorf("shard %d: %w", ids[i], errs[i])
	}
	for _, g := range m.guests {
		go m.receive(g)
	}
	return m, nil
}

// Close ends the guest sessions.
func (m *Mirror) Close() {
	m.closed.Store(true)
	for _, g := range m.guests {
		if g.conn != nil {
			_ = g.conn.Close()
		}
	}
}

// Check disconnects the client unless it has a guest session at each of these shards. Any goroutine may call it.
func (m *Mirror) Check(ids []shard.ID) {
	rest := m.guests
	for _, id := range ids {
		at := slices.IndexFunc(rest, func(g *guest) bool { return g.shard == id })
		if at < 0 {
			m.fail()
			return
		}
		rest = rest[at:]
	}
}

func (m *Mirror) fail() {
	if !m.closed.Load() {
		m.client.Disconnect()
	}
}

// Repeat has all guest sessions execute SUBSCRIBE, UNSUBSCRIBE or a variant, and waits until they have. The client has
// then been given all messages that preceded the change. A session that does not answer is ended.
func (m *Mirror) Repeat(args [][]byte) {
	if len(m.guests) == 0 {
		return
	}
	request := connection.AppendRequest(nil, args)
	request = connection.AppendRequest(request, [][]byte{[]byte(relay.GuestCommand), []byte("ID")}) // the marker
	deadline := time.Now().Add(timeout)
	for _, g := range m.guests {
		_ = g.conn.SetDeadline(deadline)
		if _, err := g.conn.Write(request); err != nil {
			_ = g.conn.Close()
		}
	}
	for _, g := range m.guests {
		<-g.marked
	}
}

// receive passes on the messages of a guest session until that ends. The client outlives only the session at a shard that
// was removed.
func (m *Mirror) receive(g *guest) {
	defer close(g.marked)
	_ = m.read(g) // the client can be told no reason
	_ = g.conn.Close()
	if slices.Contains(Others(m.shards.View()), g.shard) {
		m.fail()
	}
}

func (m *Mirror) read(g *guest) error {
	small := make([]byte, 0, readBytes)
	for buffer := small; ; {
		if len(buffer) == cap(buffer) {
			buffer = slices.Grow(buffer, len(buffer))
		}
		n, err := g.conn.Read(buffer[len(buffer):cap(buffer)])
		if err != nil {
			return err
		}
		buffer = buffer[:len(buffer)+n]
		rest := buffer
		for size, reply := redcon.ReadNextRESP(rest); size > 0; size, reply = redcon.ReadNextRESP(rest) {
			if err := m.take(g, reply); err != nil {
				return err
			}
			rest = rest[size:]
		}
		if len(rest) < len(buffer) {
			buffer = append(small, rest...)
		}
	}
}

// take handles a reply or a message of a guest session.
func (m *Mirror) take(g *guest, reply redcon.RESP) error {
	switch reply.Type {
	case redcon.Error:
		return errors.New(reply.String())
	case redcon.Integer:
		_ = g.conn.SetDeadline(time.Time{})
		g.marked <- struct{}{}
		return nil
	}
	var words []resp.Reply
	reply.ForEach(func(word redcon.RESP) bool {
		words = append(words, resp.NewBulk(word.Data))
		return true
	})
	if len(words) < 3 || !bytes.HasSuffix(words[0].Bytes, []byte("message")) { // a confirmation
		return nil
	}
	if channel := words[len(words)-2].Bytes; m.events || !IsKeyspaceEvent(channel) {
		push := resp.NewPush(words)
		m.client.Push(push.Append(nil, m.client.Protocol()))
	}
	return nil
}

// IsKeyspaceEvent reports whether a channel, or each channel that a pattern matches, is one of keyspace events.
func IsKeyspaceEvent(name []byte) bool {
	return bytes.HasPrefix(name, []byte("__keyspace@")) || bytes.HasPrefix(name, []byte("__keyevent@"))
}
