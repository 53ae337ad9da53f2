package network

import (
	"net"
	"time"

	"golang.org/x/sys/unix"
)

// LimitUnacknowledged makes the kernel close a connection if sent data is not acknowledged within d. If that
// fails, a dead connection is only detected later.
func (system) LimitUnacknowledged(conn net.Conn, d time.Duration) {
	tcp, ok := conn.(*net.TCPConn)
	if !ok {
		return
	}
	if raw, err := tcp.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) {
			_ = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT, int(d.Milliseconds()))
		})
	}
}
