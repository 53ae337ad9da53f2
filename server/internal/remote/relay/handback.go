package relay

import (
	"bytes"
	"encoding/json"
	"net"
	"time"

	"redoubt/server/internal/admission/access"
	"redoubt/server/internal/keywatch/tracking"
	"redoubt/server/internal/messaging/pubsub"
)


// HandbackTimeout bounds each step of the protocol described in package handback.
const HandbackTimeout = 10 * time.Second

// Readiness is the answer of a node to a connection with Client.Probe. It travels as one byte.
type Readiness byte

// The values of Readiness.
const (
	Behind   Readiness = iota // also if the node does not answer
	Ready                     // it takes its clients back
	Draining                  // it stops, and waits for the end of their sessions
)

// Probe asks a node that relays clients for its Readiness.
func Probe(engine Engine, node uint64) Readiness {
	carry, err := Open(engine, node, Client{Probe: true})
	if err != nil {
		return Behind
	}
	probe := &exchange{request: bytes.NewReader(nil)}
	carry(probe)
	answer, _ := probe.reply.ReadByte()
	return Readiness(answer)
}

// Session is the state of a client that returns to its own node. It travels as JSON, so the field names are part of the
// protocol between nodes.
type Session struct {
	ID                        int64
	Age                       time.Duration
	Login                     access.Login
	SecretProof               *[][]byte `json:",omitempty"` // the arguments of a login by the cluster secret
	Proto                     int
	DB                        int32
	Kind                      uint8 // whether the client looks for a database or for a Sentinel
	Name, LibName, LibVersion string
	ReadOnly                  bool
	NoEvict, NoTouch          bool
	CapaRedirect              bool           `json:",omitempty"`
	Subscribed                bool           // the stand-in has its subscriptions
	Delivered                 pubsub.Cut     // the subscriber has the messages up to here
	Tracking                  *tracking.Mode // nil while it is off
	Prefixes                  [][]byte
	Scripts                   [][]byte // which it has sent with EVAL, and may call by their digests at any shard

	Input    []byte        // what the client has sent and was not executed
	Wait     time.Duration // replaces the timeout of a blocking call at the start of Input, unless it is 0
	Received int64         // all bytes of input, which shows that none were lost
}

// BeginHandback asks the client's own node to take it back. If there is no error, the caller has to call finish, with
// nil if it fails. finish returns when the own node has all output.
func (c *Conn) BeginHandback(engine Engine) (finish func(*Session), err error) {
	carry, err := Open(engine, c.From, Client{Ticket: c.Ticket, TLS: c.TLS, Returns: true})
	if err != nil {
		return nil, err
	}
	return func(s *Session) {
		var encoded []byte
		if s != nil {
			encoded, _ = json.Marshal(s) // cannot fail: Session has only plain fields
		}
		carry(&exchange{request: bytes.NewReader(encoded)})
	}, nil
}

// SetStandIn has the client's own node collect the messages of these subscriptions; nil ends that. It returns the cut
// after which that node has all of them, or nil if it collects none.
func (c *Conn) SetStandIn(engine Engine, names *pubsub.Names, proto int) (start pubsub.Cut) {
	carry, err := Open(engine, c.From, Client{Ticket: c.Ticket, TLS: c.TLS, StandIn: true, Proto: int32(proto)})
	if err != nil {
		return nil
	}
	encoded, _ := json.Marshal(names) // cannot fail: Names has only bytes
	call := &exchange{request: bytes.NewReader(encoded)}
	carry(call)
	if json.Unmarshal(call.reply.Bytes(), &start) != nil {
		return nil
	}
	return start
}

// ReadNames returns the argument of SetStandIn at the own node, or nil if the connection breaks.
func (c *Conn) ReadNames() (names *pubsub.Names) {
	_ = c.SetReadDeadline(time.Now().Add(HandbackTimeout))
	if json.NewDecoder(c).Decode(&names) != nil {
		return nil
	}
	return names
}

// Acknowledge makes SetStandIn succeed.
func (c *Conn) Acknowledge(start pubsub.Cut) { _ = json.NewEncoder(c).Encode(start) }

func readSession(conn net.Conn) (*Session, error) {
	_ = conn.SetReadDeadline(time.Now().Add(HandbackTimeout))
	s := &Session{}
	return s, json.NewDecoder(conn).Decode(s)
}
