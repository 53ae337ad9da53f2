package pubsub

import (
	"encoding/binary"
	"encoding/json"
	"time"
)

// message is what nodes tell each other about their subscriptions. Each message also serves as a heartbeat.
type message struct {
	Run    uint64 // identifies the process of the sender
	Number uint64 // of its last report

	Reports     bool   `json:",omitempty"` // this message is that report
	First, Last bool   `json:",omitempty"` // it begins, or ends, a full resynchronization
	counts             // of clients
	Mirrors     counts `json:",omitzero"`

	Of           uint64 `json:",omitempty"` // this is an answer to the process with that Run
	Acknowledged uint64 `json:",omitempty"` // the last report that the sender has of it
	Lacks        bool   `json:",omitempty"` // earlier reports are missing
}

// counts encodes changes to a tally.
type counts struct {
	Channels []byte           `json:",omitempty"` // hashes and numbers of subscribers
	Patterns []patternChanged `json:",omitempty"`
}

type patternChanged struct {
	Pattern []byte
	Count   uint32
}

const channelBytes = 8 + 4 // of a channel in counts.Channels

func (m *message) add(c *change) {
	to := &m.counts
	if c.ofMirrors {
		to = &m.Mirrors
	}
	if c.isPattern {
		to.Patterns = append(to.Patterns, patternChanged{[]byte(c.pattern), c.count})
		return
	}
	to.Channels = binary.BigEndian.AppendUint64(to.Channels, c.hash)
	to.Channels = binary.BigEndian.AppendUint32(to.Channels, c.count)
}

// Heard processes another node's broadcast. It skips an undecodable one, which may come from a newer release.
func (r *Remote) Heard(from uint64, data []byte) {
	var m message
	if json.Unmarshal(data, &m) != nil || m.Run == 0 {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	n := r.nodes[from]
	if n == nil || n.run != m.Run {
		n = &remoteNode{run: m.Run, complete: true, clients: newTally(), mirrors: newTally()}
		r.nodes[from] = n
	}
	n.heard = time.Now()
	if m.Of == r.run {
		n.acknowledged = max(n.acknowledged, m.Acknowledged)
		n.late = false
		if m.Lacks && m.Acknowledged >= r.listedAt { // otherwise a resynchronization is already under way
			r.asked = true
			signal(r.wake)
		}
		signal(r.answered)
	}
	n.take(&m)
	lacks := !n.complete && !n.listing
	if m.Reports || lacks && m.Of == 0 {
		r.acknowledge(&message{Of: n.run, Acknowledged: n.number, Lacks: lacks})
	}
}

// take applies a node's report, and detects gaps in the report numbers.
func (n *remoteNode) take(m *message) {
	next := n.number
	if m.Reports {
		next++
	}
	if m.Number != next {
		n.complete = false
		n.listing = false
	}
	n.number = m.Number
	if m.First && !n.complete {
		n.listing = true
		n.clients, n.mirrors = newTally(), newTally()
	}
	m.enterInto(n.clients)
	m.Mirrors.enterInto(n.mirrors)
	if m.Last && n.listing {
		n.complete = true
		n.listing = false
	}
}

func (c *counts) enterInto(t tally) {
	for b := c.Channels; len(b) >= channelBytes; b = b[channelBytes:] {
		enter(t.channels, binary.BigEndian.Uint64(b), binary.BigEndian.Uint32(b[8:]))
	}
	for _, p := range c.Patterns {
		enter(t.patterns, string(p.Pattern), p.Count)
	}
}
