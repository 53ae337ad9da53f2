package wire

import (
	"net"
	"syscall"
)

// Instant writes to a socket without blocking. Only one goroutine at a time may use it.
type Instant struct {
	Raw     syscall.RawConn // nil if the connection has no socket
	piece   []byte          // argument and result of writeOnce, kept here to avoid an allocation
	written int
	once    func(fd uintptr) bool
}

// Init sets the connection. One without its own socket accepts no bytes.
func (o *Instant) Init(conn net.Conn) {
	if c, ok := conn.(syscall.Conn); ok {
		o.Raw, _ = c.SyscallConn()
	}
	o.once = o.writeOnce
}

// Write returns how many bytes of b the socket has accepted. An error shows at the next blocking write.
func (o *Instant) Write(b []byte) int {
	if o.Raw == nil || len(b) == 0 {
		return 0
	}
	o.piece = b
	o.written = 0
	_ = o.Raw.Write(o.once)
	o.piece = nil
	return o.written
}
