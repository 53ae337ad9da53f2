package inquiry

import (
	"context"
	"crypto/rand"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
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
	// callerTTL is how long an incoming dial is remembered. Members redial every second. Entries expire so that a stray
	// dial from an unrelated cluster cannot block startup forever.
	callerTTL  = 30 * time.Second
	callersMax = 64
)

// Agent sends and answers inquiries for a node that has not started yet. It is safe for concurrent use.
type Agent struct {
	id        string
	peers     *transport.TCP
	gate      *join.Gate
	hasSecret bool
	names     dial.Dialer
	clock     func() time.Duration
	responder atomic.Pointer[Responder]

	mu      sync.Mutex
	answer  Answer
	callers []caller // oldest first
}

type caller struct {
	hello transport.Hello
	at    time.Duration
}

// NewAgent returns an Agent that answers inquiries on an unstarted transport until the node takes it over. secrets is
// nil if the cluster has no secret.
func NewAgent(peers *transport.TCP, secrets *wire.Secrets, first Answer) *Agent {
	d := NewAsker(peers)
	d.clock = clock.Steady()
	d.gate = join.NewGate(secrets, d.clock)
	d.hasSecret = secrets.HasSecret()
	d.Set(first)
	peers.SetReception(func() ([]byte, error) { return d.Answer().Encode() }, d.noteCaller)
	return d
}

// NewAsker returns an Agent that only sends inquiries, for a running node.
func NewAsker(peers *transport.TCP) *Agent {
	return &Agent{id: rand.Text(), peers: peers, names: dial.Dialer{Network: peers.Network()}}
}

// NewClientAsker returns an Agent without a transport, which can only query client ports.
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

// SetResponder makes the node respond to questions.
func (d *Agent) SetResponder(r Responder) {
	d.responder.Store(&r)
	d.peers.SetResponder(r.OnRaftPort)
}

// Answer returns the answer of this node.
func (d *Agent) Answer() Answer {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.answer
}

// WaitsFor implements command.Desk.
func (d *Agent) WaitsFor() string { return strings.Join(strings.Fields(d.Answer().Waiting), " ") }

// HasSecret implements command.Desk.
func (d *Agent) HasSecret() bool { return d.hasSecret }

// Raft implements command.Desk.
func (d *Agent) Raft(args [][]byte) (reply resp.Reply, ok bool) {
	switch sub := strings.ToUpper(string(args[1])); {
	case sub == "CHALLENGE" && len(args) == 3:
		return d.gate.Challenge(args[2]), true
	case sub == "JOIN" && join.IsInquiry(args[2:]):
		if r := d.responder.Load(); r != nil && HasQuestion(args[2:]) {
			return r.Reply(context.Background(), d.gate, args[2:]), true
		}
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

// Callers returns the handshakes of the nodes that recently dialled this address. Use StateOf to tell whether their
// cluster has any history.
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
