package mirror

import (
	"context"
	"slices"
	"time"

	"redoubt/internal/redis/peer"
	"redoubt/internal/redis/resp"
	"redoubt/internal/system/await"
	"redoubt/server/internal/messaging/pubsub"
)

// proxy is the session at one node. subscriber.mu guards its fields.
type proxy struct {
	addr string // of the node; empty: the leader
	ctx  context.Context
	end  context.CancelFunc

	// Each request ends with a marker, to which the node answers with its position.
	asked, answered int
	waitsSince      time.Time     // for the next answer
	written         chan struct{} // closed when conn is set, and has all requests
	conn            *peer.Conn
	change          int  // the request with the latest change of subscriptions; 0 until that is sent
	complete        bool // it has answered VerbComplete with 1

	queue     []message  // what the primary has not delivered yet
	queued    int        // in bytes
	probation *probation // nil if the proxy gets every message that the client lacks
}

// message is a published message. Its stamp is zero if the shard has none.
type message struct {
	stamp         pubsub.Stamp
	channel, text []byte
	matches       []pubsub.Key
	arrived       time.Time // set in a queue
}

func (m *message) size() int {
	const overhead = 160
	return overhead + 2*len(m.channel) + len(m.text)
}

// send sends a request without waiting, and returns its number.
func (p *proxy) send(request ...[][]byte) int {
	if p.asked == p.answered {
		p.waitsSince = time.Now()
	}
	before, written := p.written, make(chan struct{})
	p.written = written
	go func() {
		if !await.Receive(p.ctx, before) {
			return
		}
		if err := p.conn.Send(request...); err != nil {
			p.end()
		}
		close(written)
	}()
	p.asked++
	return p.asked
}

// isOverdue reports whether an answer has been outstanding for longer than limit.
func (p *proxy) isOverdue(limit time.Duration) bool {
	return p.answered < p.asked && time.Since(p.waitsSince) > limit
}

func (p *proxy) hasChanged() bool { return p.change > 0 && p.answered >= p.change }

func (p *proxy) enqueue(m message) {
	m.arrived = time.Now()
	p.queue = append(p.queue, m)
	p.queued += m.size()
}

// readReplies calls take for each reply until the connection ends or returns an error.
func readReplies(conn *peer.Conn, take func(resp.Reply)) error {
	for {
		reply, err := conn.Receive()
		if err != nil {
			return err
		}
		take(reply)
	}
}

// parseMessage decodes a stamped or plain message. It returns false for anything else, such as a confirmation.
func parseMessage(reply resp.Reply) (m message, ok bool) {
	words := make([][]byte, 0, 8)
	for i := range reply.Elems {
		words = append(words, reply.Elems[i].Bytes)
	}
	if len(words) < 3 {
		return m, false
	}
	if kind := slices.Index(messageWords, string(words[0])); kind >= 0 {
		key := pubsub.KeyOf(pubsub.Kind(kind), string(words[1]))
		return message{channel: words[len(words)-2], text: words[len(words)-1], matches: []pubsub.Key{key}}, true
	}
	stamps := pubsub.DecodeStamps(words[1])
	if string(words[0]) != pubsub.Stamped || len(words) < 4 || len(stamps) != 1 {
		return m, false
	}
	m = message{stamp: stamps[0], channel: words[2], text: words[3]}
	for _, key := range words[4:] {
		m.matches = append(m.matches, pubsub.Key(key))
	}
	return m, true
}
