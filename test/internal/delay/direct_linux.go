package delay

import (
	"io"
	"net"
	"syscall"
	"unsafe"
)

// Direct makes a TCP connection read and write without telling Go's scheduler, which is safe as the calls never block.
// Otherwise each message wakes the monitor thread of an idle process, which hands slow calls' work to further threads.
func Direct(conn net.Conn) net.Conn {
	raw, err := conn.(syscall.Conn).SyscallConn()
	if err != nil {
		return conn
	}
	return direct{conn, raw}
}

type direct struct {
	net.Conn
	raw syscall.RawConn
}

// Read is part of net.Conn.
func (c direct) Read(p []byte) (int, error) {
	n, err := transfer(c.raw.Read, syscall.SYS_READ, p)
	if n == 0 && err == nil && len(p) > 0 {
		return 0, io.EOF
	}
	return n, err
}

// Write is part of net.Conn.
func (c direct) Write(p []byte) (sent int, err error) {
	for n := 0; sent < len(p) && err == nil; sent += n {
		n, err = transfer(c.raw.Write, syscall.SYS_WRITE, p[sent:])
	}
	return sent, err
}

// transfer makes a system call, and repeats it whenever the socket is ready until it gets a result.
func transfer(whenReady func(func(fd uintptr) bool) error, call uintptr, p []byte) (int, error) {
	var n uintptr
	var errno syscall.Errno
	err := whenReady(func(fd uintptr) bool {
		n, _, errno = syscall.RawSyscall(call, fd, uintptr(unsafe.Pointer(unsafe.SliceData(p))), uintptr(len(p)))
		return errno != syscall.EAGAIN
	})
	if err != nil {
		return 0, err
	}
	if errno != 0 {
		return 0, errno
	}
	return int(n), nil
}
