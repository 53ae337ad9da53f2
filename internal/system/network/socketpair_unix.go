//go:build unix

package network

import (
	"errors"
	"net"
	"os"
	"syscall"
)

// Pair returns the two ends of a connection within this process.
func (system) Pair() (a, b net.Conn, err error) {
	syscall.ForkLock.RLock() // no child process may inherit them
	fds, err := syscall.Socketpair(syscall.AF_UNIX, syscall.SOCK_STREAM, 0)
	if err == nil {
		syscall.CloseOnExec(fds[0])
		syscall.CloseOnExec(fds[1])
	}
	syscall.ForkLock.RUnlock()
	if err != nil {
		return nil, nil, os.NewSyscallError("socketpair", err)
	}
	a, errA := socketConn(fds[0])
	b, errB := socketConn(fds[1])
	if err := errors.Join(errA, errB); err != nil {
		for _, c := range []net.Conn{a, b} {
			if c != nil {
				err = errors.Join(err, c.Close())
			}
		}
		return nil, nil, err
	}
	return a, b, nil
}

func socketConn(fd int) (net.Conn, error) {
	f := os.NewFile(uintptr(fd), "relay")
	defer f.Close() // FileConn has made a copy
	return net.FileConn(f)
}
