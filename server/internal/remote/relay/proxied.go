package relay

import (
	"context"
	"encoding/json"
	"io"
	"net"
	"time"

	"redoubt/internal/redis/acl"
	"redoubt/internal/redis/peer"
	"redoubt/internal/redis/resp"
	"redoubt/internal/shard"
	"redoubt/internal/shard/router"
)

// ControlCommand begins the calls with which a node controls a proxied session.
const ControlCommand = router.Command

// greetingMax bounds the line with which a shard accepts or rejects a session.
const greetingMax = 1 << 10

// Proxied describes a client of another shard. Its origin has already authenticated it, so no password is sent. The
// session is never routed further: a call for a slot of another shard returns command.Moved.
type Proxied struct {
	User       string
	Generation uint64 `json:"Born"` // acl.User.Born; distinguishes a recreated user of the same name
	Name       string // of CLIENT SETNAME
	// Trusted is set if ACL rules do not apply, because the origin authorizes every call.
	Trusted bool `json:",omitempty"`
	// Mirror is set if the session subscribes to the pubsub.Feed.
	Mirror bool `json:",omitempty"`
	// Farewell is set if the origin understands router.Farewell.
	Farewell bool `json:",omitempty"`
}

// Shards opens connections to the servers of other shards: see link.Cluster.
type Shards interface {
	Connect(ctx context.Context, to shard.ID, about []byte) (net.Conn, error)
}

// Visit opens a session at another shard for a client whose field Proxied is set, and returns the connection and the ID
// of that session. The session speaks version client.Proto of RESP. ctx bounds only the opening.
func Visit(ctx context.Context, shards Shards, to shard.ID, client Client) (conn net.Conn, id int64, err error) {
	about, _ := json.Marshal(client) // cannot fail: Client has only plain fields
	// No credentials are sent, so the connection needs no more protection than the log, which carries the same data.
	if conn, err = shards.Connect(ctx, to, about); err != nil {
		return nil, 0, err
	}
	opened := conn
	stop := context.AfterFunc(ctx, func() { _ = opened.SetDeadline(time.Unix(1, 0)) })
	id, err = greet(conn)
	if !stop() {
		err = ctx.Err()
	}
	if err != nil {
		_ = conn.Close()
		return nil, 0, err
	}
	return conn, id, nil
}

// SendTrusted sends a call that this node has authorized to a new session at another shard, and returns the output of
// that session in RESP2. The session ends with ctx.
func SendTrusted(ctx context.Context, shards Shards, to shard.ID, client Client, args ...[]byte) (io.Reader, error) {
	client.Proxied = &Proxied{User: acl.DefaultName, Trusted: true}
	conn, _, err := Visit(ctx, shards, to, client)
	if err != nil {
		return nil, err
	}
	context.AfterFunc(ctx, func() { _ = conn.Close() })
	_, err = conn.Write(resp.AppendCommand(nil, args[0], args[1:]...))
	return conn, err
}

// greet asks for the ID of the session. A server that rejects the connection sends an error instead, which must not be
// mistaken for the reply to the client's first call.
func greet(conn net.Conn) (id int64, err error) {
	// The server sends nothing after this reply, so discarding the buffered reader loses no data.
	reply, err := peer.New(conn, greetingMax).Call(ControlCommand, "ID")
	if err == nil && reply.Kind != resp.Integer {
		err = resp.ErrMalformed
	}
	return reply.Int, err
}
