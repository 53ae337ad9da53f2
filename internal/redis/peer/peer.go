// Package peer is a minimal RESP client. Nodes use it to call other nodes, the seed of a cluster they are joining, and
// MIGRATE targets. The caller owns the connection and sets its deadlines.
package peer

import (
	"io"
	"math"
	"sync"

	"redoubt/internal/redis/resp"
)

// ValueMax is the limit for connections that carry the data of clients. No client can send a longer string.
const ValueMax = math.MaxUint32

// Error is an error reply of the other server. The connection remains usable.
type Error struct {
	Cause resp.Cause
	Text  string
}

func (e Error) Error() string { return e.Text }

// Conn is a connection to another server. One goroutine may send while another one receives.
type Conn struct {
	*resp.Reader
	out io.Writer
}

// New returns a Conn that limits the size of replies; see resp.NewReader.
func New(conn io.ReadWriter, limit int64) *Conn {
	return &Conn{
		Reader: resp.NewReader(conn, limit),
		out:    conn,
	}
}

var buffers = sync.Pool{New: func() any { return new([]byte) }}

// Send sends a pipeline of calls.
func (c *Conn) Send(calls ...[][]byte) error { return c.SendAfter(nil, calls...) }

// SendAfter sends calls that are encoded already, followed by others.
func (c *Conn) SendAfter(encoded []byte, calls ...[][]byte) error {
	buffer := buffers.Get().(*[]byte)
	defer buffers.Put(buffer)
	b := append((*buffer)[:0], encoded...)
	for _, call := range calls {
		var err error
		if b, err = resp.WriteCommand(c.out, b, call); err != nil {
			return err
		}
	}
	*buffer = b
	if len(b) == 0 {
		return nil
	}
	_, err := c.out.Write(b)
	return err
}

// Receive returns the next reply. An error reply is returned as an Error.
func (c *Conn) Receive() (resp.Reply, error) {
	reply, err := c.Read()
	if reply.IsError() {
		return resp.Reply{}, Error{
			Cause: reply.Cause,
			Text:  reply.Text,
		}
	}
	return reply, err
}

// Call sends one call, and receives its reply.
func (c *Conn) Call(words ...string) (resp.Reply, error) {
	args := make([][]byte, len(words))
	for i, word := range words {
		args[i] = []byte(word)
	}
	if err := c.Send(args); err != nil {
		return resp.Reply{}, err
	}
	return c.Receive()
}
