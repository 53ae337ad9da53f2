package commands

import (
	"context"

	"redoubt/fsm"
	"redoubt/internal/redis/resp"
	"redoubt/server/internal/admission/access"
	"redoubt/server/internal/remote/relay"
	"redoubt/server/internal/socket/connection"
)

// Client is the interface through which every handler sees its caller. It is only valid during the call. A family that
// needs more embeds it in its own interface.
type Client interface {
	// ID returns the number that CLIENT ID shows.
	ID() int64
	// Context is done when the connection ends, or the server drains.
	Context() context.Context
	// Conn returns the connection, for its addresses and its queue of pushes.
	Conn() *connection.Conn
	// Relayed is nil unless another node has opened the connection. The Is methods of the result accept nil.
	Relayed() *relay.Conn
	// Identity returns who the client has logged in as.
	Identity() *access.Identity
	// DB returns the selected database.
	DB() int
	// SpeaksCluster reports whether the client is treated as a Cluster client.
	SpeaksCluster() bool
	// InExec reports whether the call is part of a transaction that is being executed.
	InExec() bool

	// Execute executes a request on the client's behalf, with the usual authorization and accounting.
	Execute(req *fsm.Request) error
	// ErrorReply turns an error of the engine into a reply.
	ErrorReply(err error) resp.Reply
	// AskOrigin executes a call on a relayed client's origin: see RelaysItself.
	AskOrigin(args [][]byte) resp.Reply
	// BeginWait shows the client as blocked until end is called. CLIENT PAUSE does not wait for such a client.
	BeginWait() (end func())
	// Dismiss ends the connection after the reply.
	Dismiss()
}

// ReplyTo executes a single-call request. It returns the call's reply, or the engine's error as a reply.
func ReplyTo(c Client, req *fsm.Request) resp.Reply {
	if err := c.Execute(req); err != nil {
		return c.ErrorReply(err)
	}
	return req.Replies[0]
}
