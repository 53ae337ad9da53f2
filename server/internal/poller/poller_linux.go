package poller

import (
	"errors"
	"os"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"redoubt/internal/scheduling"
)

// Poller is an epoll of its own. While it waits, its goroutine sits in Go's poller, which watches the epoll.
type Poller struct {
	file   *os.File // of the epoll
	raw    syscall.RawConn
	events [256]unix.EpollEvent
	found  int
	look   func(fd uintptr) bool // made once, so as not to allocate
	bell   *scheduling.Bell
}

// New returns a poller without sockets.
func New() (*Poller, error) {
	fd, err := unix.EpollCreate1(unix.EPOLL_CLOEXEC)
	if err != nil {
		return nil, err
	}
	if err := unix.SetNonblock(fd, true); err != nil {
		return nil, errors.Join(err, unix.Close(fd))
	}
	p := &Poller{file: os.NewFile(uintptr(fd), "epoll")}
	p.look = func(fd uintptr) bool {
		n, err := unix.EpollWait(int(fd), p.events[:], 0)
		p.found = n
		return n > 0 || err != nil && err != unix.EINTR
	}
	if p.raw, err = p.file.SyscallConn(); err == nil {
		p.bell, err = scheduling.NewBell()
	}
	return p, err
}

// Add watches a socket. Events carry the number: one each time that something comes, and one now if there is
// something already.
func (p *Poller) Add(socket syscall.RawConn, number int32) error {
	return p.control(socket, unix.EPOLL_CTL_ADD,
		&unix.EpollEvent{Events: unix.EPOLLIN | unix.EPOLLRDHUP | unix.EPOLLET&(1<<32-1), Fd: number})
}

// Remove stops watching a socket. Closing a socket does that, too.
func (p *Poller) Remove(socket syscall.RawConn) error {
	return p.control(socket, unix.EPOLL_CTL_DEL, nil)
}

func (p *Poller) control(socket syscall.RawConn, op int, event *unix.EpollEvent) (err error) {
	return errors.Join(p.raw.Control(func(epoll uintptr) {
		err = errors.Join(err, socket.Control(func(fd uintptr) { err = unix.EpollCtl(int(epoll), op, int(fd), event) }))
	}), err)
}

// Poll returns how many sockets have something to read or were closed by the other end: see Event. With wait,
// it waits until there are some, or until Wake is called, also if that was since it has last waited.
func (p *Poller) Poll(wait bool) int {
	p.found = 0
	if !wait {
		_ = p.raw.Control(func(fd uintptr) { p.look(fd) })
		return max(p.found, 0)
	}
	if err := p.raw.Read(p.look); errors.Is(err, os.ErrDeadlineExceeded) {
		_ = p.file.SetReadDeadline(time.Time{})
	}
	return max(p.found, 0)
}

// Event returns the number of a socket that Poll has found, and whether the other end sends nothing more.
func (p *Poller) Event(i int) (number int32, ended bool) {
	e := &p.events[i]
	return e.Fd, e.Events&(unix.EPOLLRDHUP|unix.EPOLLHUP|unix.EPOLLERR) != 0
}

// Wake ends the present Poll that waits, or the next one. Any goroutine may call it.
func (p *Poller) Wake() { _ = p.file.SetReadDeadline(time.Unix(1, 0)) }

// Yield lets goroutines run that wait for a socket or for a processor. Go asks its poller for sockets with data only when
// no goroutine is ready to run. With few processors, one that is always busy keeps them waiting for 50 ms and more.
func (p *Poller) Yield() { p.bell.Ring() }

// Sleep blocks the thread. Unlike time.Sleep it is late by about SleepLate only, and leaves no thread in Go's poller,
// which each request would wake. A signal ends it early.
func Sleep(d time.Duration) {
	start, left := time.Now(), unix.NsecToTimespec(int64(d))
	_ = unix.Nanosleep(&left, nil)
	if time.Since(start) > d+2*SleepLate { // the thread may have the coarse timers of Go's monitor: see package scheduling
		_ = unix.Prctl(unix.PR_SET_TIMERSLACK, uintptr(SleepLate), 0, 0, 0)
	}
}

// Close ends the poller. Nothing may be in Poll.
func (p *Poller) Close() error { return errors.Join(p.file.Close(), p.bell.Close()) }
