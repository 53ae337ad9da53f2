// Package relay defines the wire format for carrying client connections and single calls between nodes. It has three
// uses:
//   - A node that is catching up, the origin, relays whole connections to an up-to-date node. Package handback
//     describes that protocol.
//   - Commands about a specific node, such as INFO, or about all nodes, such as CLIENT LIST, are sent as single calls.
//   - Routers and mirrors open sessions on other shards: see Proxied.
package relay

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io"
	"net"
	"syscall"
	"time"

	"redoubt/internal/redis/peer"
	"redoubt/internal/redis/resp"
	"redoubt/server/internal/socket/connection"
)

// Engine opens connections to the servers of other nodes: see server.Engine.
type Engine interface {
	Relay(to uint64, about []byte, secret bool) (carry func(client net.Conn), err error)
}

// Client describes a client to the node that serves it. It travels as JSON, so the field names are part of the
// protocol between nodes.
type Client struct {
	Network, Addr, LocalAddr string
	TLS                      bool // the client has connected with TLS
	Sentinel                 bool // the client has connected to a port for Sentinel clients
	// CertificateNames are the user names in the client's certificate, which the relaying node has verified.
	CertificateNames []string `json:",omitempty"`
	// Foreign is set if the client must be rejected, as by protected mode, while the default user has no password.
	Foreign bool
	// Locked is set if the relaying node demands a login even where the cluster does not.
	Locked bool
	// Call is set if the connection carries a single call, which the sending node has already authorized.
	// Proto is the RESP version for the reply, and DB the selected database.
	Call  bool
	Proto int32
	DB    int32 `json:",omitempty"`
	// Ended is set on a notice from the serving node that it has closed the connection of this client. The
	// relaying node needs the notice because it may be blocked writing to the client.
	Ended bool
	// Plain is set if the client must not be treated as a Cluster client, whatever the serving node's setting
	// is.
	Plain bool `json:",omitempty"`
	// Ticket identifies the client on its origin. It is 0 if the origin does not support handback, in which case it
	// does not understand the next three fields either.
	Ticket uint64 `json:",omitempty"`
	// Probe is set if the serving node asks for the Readiness of the relaying node.
	Probe bool `json:",omitempty"`
	// Report turns a Probe into a request for the node's alarms and load: see AskReport.
	Report bool `json:",omitempty"`
	// Returns is set if the connection carries the Session for the client identified by Ticket.
	Returns bool `json:",omitempty"`
	// StandIn is set if the connection carries the subscriptions for the client identified by Ticket: see
	// Conn.SetStandIn.
	StandIn bool `json:",omitempty"`
	// Proxied is set if the client has connected to another shard. Proto is then the RESP version that it speaks.
	Proxied *Proxied `json:"Guest,omitempty"`
}

// Conn is the connection of a client that has connected to another node.
type Conn struct {
	net.Conn
	Client
	From uint64 // the node that the client has connected to
}

// remoteAddr is an address as the relaying node has seen it.
type remoteAddr struct{ network, text string }

func (a remoteAddr) Network() string { return a.network }

func (a remoteAddr) String() string { return a.text }

// RemoteAddr returns the client's address.
func (c *Conn) RemoteAddr() net.Addr { return remoteAddr{c.Network, c.Addr} }

// LocalAddr returns the address that the client has connected to.
func (c *Conn) LocalAddr() net.Addr { return remoteAddr{c.Network, c.Client.LocalAddr} }

// IsTLS reports whether the client has connected with TLS.
func (c *Conn) IsTLS() bool { return c.TLS }

// SyscallConn is part of syscall.Conn.
func (c *Conn) SyscallConn() (syscall.RawConn, error) {
	if socket, ok := c.Conn.(syscall.Conn); ok {
		return socket.SyscallConn()
	}
	return nil, errors.ErrUnsupported
}

// Stream returns the stream of a trunk that carries the connection, or nil. c may be nil.
func (c *Conn) Stream() connection.Stream {
	if c == nil {
		return nil
	}
	stream, _ := c.Conn.(connection.Stream)
	return stream
}

// CloseWrite shuts down the writing side of the connection.
func (c *Conn) CloseWrite() error {
	if half, ok := c.Conn.(interface{ CloseWrite() error }); ok {
		return half.CloseWrite()
	}
	return nil
}

// IsCall reports whether the connection carries a single call from another node. c may be nil.
func (c *Conn) IsCall() bool { return c != nil && c.Call }

// IsClient reports whether the connection carries a whole session of a client of another node of this shard. c may be
// nil.
func (c *Conn) IsClient() bool { return c != nil && !c.Call && c.Proxied == nil }

// IsReturnable reports whether the client's origin supports handback. c may be nil.
func (c *Conn) IsReturnable() bool { return c.IsClient() && c.Ticket != 0 }

// IsProxied reports whether the connection carries calls of another shard's client. c may be nil.
func (c *Conn) IsProxied() bool { return c != nil && c.Proxied != nil }

// Describe returns the addresses of a connection as a Client.
func Describe(conn net.Conn) Client {
	return Client{
		Network:   conn.RemoteAddr().Network(),
		Addr:      conn.RemoteAddr().String(),
		LocalAddr: conn.LocalAddr().String(),
	}
}

// certificatePrefix makes a Client invalid JSON, so that a release without logins by certificate rejects it. That
// release would otherwise serve the client as the default user, who may have more rights.
const certificatePrefix = "certificate:"

// Open connects to the server of a node on behalf of a client. Node 0 stands for any node that is up to date.
// carry copies bytes in both directions until either side ends. What a TLS client sends travels only over TLS.
func Open(engine Engine, node uint64, client Client) (carry func(net.Conn), err error) {
	about, _ := json.Marshal(client) // cannot fail: Client has only plain fields
	if len(client.CertificateNames) > 0 {
		about = append([]byte(certificatePrefix), about...)
	}
	return engine.Relay(node, about, client.TLS)
}

// Accept is the counterpart of Open on the serving node.
func Accept(from uint64, about []byte, conn net.Conn) (*Conn, error) {
	c := &Conn{Conn: conn, From: from}
	return c, json.Unmarshal(bytes.TrimPrefix(about, []byte(certificatePrefix)), &c.Client)
}

// NotifyEnded tells the node that relays the client to close its connection.
func (c *Conn) NotifyEnded(engine Engine) {
	if carry, err := Open(engine, c.From,
		Client{Addr: c.Addr, LocalAddr: c.Client.LocalAddr, Ended: true}); err == nil {
		carry(&exchange{request: bytes.NewReader(nil)})
	}
}

// Call executes one call on another node on behalf of a client. It returns the encoded reply, or nil if the reply was
// truncated.
func Call(engine Engine, node uint64, client Client, args ...[]byte) ([]byte, error) {
	client.Call = true
	client.Proto = cmp.Or(client.Proto, 2)
	carry, err := Open(engine, node, client)
	if err != nil {
		return nil, err
	}
	call := &exchange{request: bytes.NewReader(resp.AppendCommand(nil, args[0], args[1:]...))}
	carry(call)
	_, err = peer.New(bytes.NewBuffer(call.reply.Bytes()), peer.ValueMax).Receive()
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		return nil, nil
	}
	return call.reply.Bytes(), nil
}

// Ask is like Call, but decodes the reply. An error reply becomes a peer.Error.
func Ask(engine Engine, node uint64, client Client, args ...[]byte) (resp.Reply, error) {
	encoded, err := Call(engine, node, client, args...)
	if err != nil {
		return resp.Reply{}, err
	}
	return peer.New(bytes.NewBuffer(encoded), peer.ValueMax).Receive()
}

// AskReport decodes the JSON report of another node. Unlike a call, it needs no session there, so it does not show in
// statistics or logs.
func AskReport(engine Engine, node uint64, report any) error {
	carry, err := Open(engine, node, Client{Probe: true, Report: true})
	if err != nil {
		return err
	}
	probe := &exchange{request: bytes.NewReader(nil)}
	carry(probe)
	return json.Unmarshal(probe.reply.Bytes(), report)
}

// Timeout is how long other nodes have to answer a call that is sent to all of them.
const Timeout = 500 * time.Millisecond

// CallAll sends a call to several nodes in parallel, and returns the replies that arrive within Timeout.
func CallAll(ctx context.Context, engine Engine, nodes []uint64, client Client, args [][]byte) (replies []resp.Reply) {
	answered := make(chan resp.Reply, len(nodes))
	for _, node := range nodes {
		go func() {
			reply, _ := Ask(engine, node, client, args...) // a node that fails contributes an empty reply
			answered <- reply
		}()
	}
	ctx, cancel := context.WithTimeout(ctx, Timeout)
	defer cancel()
	for range nodes {
		select {
		case reply := <-answered:
			replies = append(replies, reply)
		case <-ctx.Done():
			return replies
		}
	}
	return replies
}

// exchange is the client's end of a connection that carries one call.
type exchange struct {
	net.Conn // nil: the engine uses only the methods below
	request  *bytes.Reader
	reply    bytes.Buffer
}

func (c *exchange) Read(b []byte) (int, error)      { return c.request.Read(b) }
func (c *exchange) Write(b []byte) (int, error)     { return c.reply.Write(b) }
func (c *exchange) Close() error                    { return nil }
func (c *exchange) SetReadDeadline(time.Time) error { return nil }
