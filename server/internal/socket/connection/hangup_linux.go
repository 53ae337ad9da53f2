package connection

import "golang.org/x/sys/unix"

// hungUp reports whether the peer has closed or half-closed the socket, even if unread data remains.
func hungUp(fd uintptr) bool { return hasEvent(fd, unix.POLLRDHUP) }

// knowsInput reports whether hasInput is implemented on this platform.
const knowsInput = true

// hasInput reports whether a socket has something to read.
func hasInput(fd uintptr) bool { return hasEvent(fd, unix.POLLIN) }

// cork holds back a socket's last partial segment until it is shut down, for at most 200 ms. Only TCP supports that.
func cork(fd uintptr) { _ = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_CORK, 1) }

func hasEvent(fd uintptr, event int16) bool {
	polled := []unix.PollFd{{Fd: int32(fd), Events: event}}
	for {
		n, err := unix.Poll(polled, 0)
		if err != unix.EINTR {
			return n > 0 && polled[0].Revents != 0
		}
	}
}
