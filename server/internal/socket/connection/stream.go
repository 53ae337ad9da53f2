package connection

import "net"

// Stream takes the place of the socket for a connection that has no descriptor of its own: see trunk.Stream.
type Stream interface {
	Read(p []byte) (int, error)
	Readable() bool
	Notify(f func())
	HungUp() <-chan struct{}
	TryWrite(p []byte) int
}

func streamOf(conn net.Conn) Stream {
	if c, ok := conn.(interface{ Stream() Stream }); ok {
		return c.Stream()
	}
	stream, _ := conn.(Stream)
	return stream
}

// Stream returns the stream below the connection, or nil.
func (c *Conn) Stream() Stream { return c.Out.stream }

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}
