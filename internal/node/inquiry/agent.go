package inquiry

import (
	"crypto/rand"
	"slices"
	"strings"
	"sync"
	"time"

	"redoubt/internal/node/join"
	"redoubt/internal/redis/resp"
	"redoubt/internal/system/clock"
	"redoubt/internal/system/dial"
	"redoubt/internal/system/network"
	"redoubt/raftnode/transport"
	"redoubt/wire"
)

const (
	// callerTTL is how long a caller is remembered. Members dial every second. A member of an unrelated cluster may
	// dial an address that has changed hands, and must not hold this node back for ever.
	callerTTL  = 30 * time.Second
	callersMax = 64
)

// Agent asks and answers for a node that has not started. It is safe for concurrent use.
type Agent struct {
	id        string
	peers     *transport.TCP
	gate      *join.Gate
	hasSecret bool
	names     dial.Dialer
	clock     func() time.Duration

	mu      sync.Mutex
	answer  Answer
	callers []caller // the latest at the end
}

type caller struct {
	hello transport.Hello
	at    time.Duration
}

// NewAgent answers inquiries on a transport that has not been started, until the node takes the transport over. secrets
// is nil if the cluster has none.
func NewAgent(peers *transport.TCP, secrets *wire.Secrets, first Answer) *Agent {
	d := NewAsker(peers)
	d.clock = clock.Steady()
	d.gate = join.NewGate(secrets, d.clock)
	d.hasSecret = secrets != nil
	d.Set(first)
	peers.Internal().SetReception(func() ([]byte, error) { return d.Answer().Encode() }, d.noteCaller)
	return d
}

// NewAsker returns a agent that only asks, for a running node that answers by itself.
func NewAsker(peers *transport.TCP) *Agent {
	return &Agent{id: rand.Text(), peers: peers, names: dial.Dialer{Network: peers.Internal().Network()}}
}

// NewClientAsker returns a agent without a transport, which can ask only client ports.
func NewClientAsker(via network.Network) *Agent {
	return &Agent{id: rand.Text(), names: dial.Dialer{Network: via}}
}

// Set replaces the answer of this node.
func (d *Agent) Set(a Answer) {
	d.mu.Lock()
	defer d.mu.Unlock()
	a.AgentID = d.id
	d.answer = a
}

// Answer returns the answer of this node.
func (d *Agent) Answer() Answer {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.answer
}

// WaitsFor is part of command.Desk.
func (d *Agent) WaitsFor() string { return strings.Join(strings.Fields(d.Answer().Waiting), " ") }

// HasSecret is part of command.Desk.
func (d *Agent) HasSecret() bool { return d.hasSecret }

// Raft is part of command.Desk.
func (d *Agent) Raft(args [][]byte) (reply resp.Reply, ok bool) {
	switch sub := strings.ToUpper(string(args[1])); {
	case sub == "CHALLENGE" && len(args) == 3:
		return d.gate.Challenge(args[2]), true
	case sub == "JOIN" && join.IsInquiry(args[2:]):
		return d.Answer().Reply(d.gate, args[2:]), true
	}
	return reply, false
}

func (d *Agent) noteCaller(h transport.Hello) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.callers = slices.DeleteFunc(d.callers, func(c caller) bool {
		return c.hello.ClusterID == h.ClusterID && c.hello.From == h.From
	})
	if len(d.callers) == callersMax {
		d.callers = d.callers[1:]
	}
	d.callers = append(d.callers, caller{h, d.clock()})
}

// Callers returns the hellos of the nodes that have lately looked for a member at the address of this node. StateOf
// tells whether their cluster has a history.
func (d *Agent) Callers() []transport.Hello {
	d.mu.Lock()
	defer d.mu.Unlock()
	var hellos []transport.Hello
	for _, c := range d.callers {
		if d.clock()-c.at <= callerTTL {
			hellos = append(hellos, c.hello)
		}
	}
	return hellos
}
