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
	Behind   Readiness = iota // it is behind, or did not answer
	Ready                     // it takes its clients back
	Draining                  // it is stopping, and waiting for its clients' sessions to end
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

// Session is the client state transferred in a handback. It is encoded as JSON, so the field names are part of the wire
// format.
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
	CapaRedirect              bool            `json:",omitempty"`
	Subscribed                bool            // the stand-in has its subscriptions
	Delivered                 pubsub.Position // the subscriber has the messages up to here
	Tracking                  *tracking.Mode  // nil while it is off
	Prefixes                  [][]byte
	Scripts                   [][]byte // sent with EVAL; the client may invoke them by digest on any shard

	Input    []byte        // received but not yet executed
	Wait     time.Duration // replaces the timeout of a blocking call at the start of Input, unless it is 0
	Received int64         // all bytes of input, which shows that none were lost
}

// BeginHandback asks the origin to take the client back. On success the caller must call finish, passing nil to abort.
// finish returns once the origin has received all output.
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

// SetStandIn asks the origin to buffer messages for the given subscriptions, or to stop if names is nil. It returns the
// position from which the buffer is complete, or nil if the origin is not buffering.
func (c *Conn) SetStandIn(engine Engine, names *pubsub.Names, proto int) (start pubsub.Position) {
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

// ReadNames reads the argument of SetStandIn on the origin. It returns nil if the connection breaks.
func (c *Conn) ReadNames() (names *pubsub.Names) {
	_ = c.SetReadDeadline(time.Now().Add(HandbackTimeout))
	if json.NewDecoder(c).Decode(&names) != nil {
		return nil
	}
	return names
}

// Acknowledge makes SetStandIn succeed.
func (c *Conn) Acknowledge(start pubsub.Position) { _ = json.NewEncoder(c).Encode(start) }

func readSession(conn net.Conn) (*Session, error) {
	_ = conn.SetReadDeadline(time.Now().Add(HandbackTimeout))
	s := &Session{}
	return s, json.NewDecoder(conn).Decode(s)
}
