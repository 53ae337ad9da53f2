package poller

import (
	"errors"
	"os"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"redoubt/internal/system/scheduling"
)

// Poller is an epoll instance. While Poll waits, its goroutine is parked in Go's poller, which watches the epoll
// descriptor. Only one goroutine may call Poll, Event, Read, Write and Yield.
type Poller struct {
	file   *os.File // the epoll descriptor
	raw    syscall.RawConn
	events [256]unix.EpollEvent
	found  int
	bell   *scheduling.Bell
	batch  batch

	collect func(fd uintptr) bool // created once, so that Poll does not allocate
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
	p.collect = func(fd uintptr) bool {
		n, err := unix.EpollWait(int(fd), p.events[:], 0)
		p.found = n
		return n > 0 || err != nil && err != unix.EINTR
	}
	if p.raw, err = p.file.SyscallConn(); err == nil {
		p.bell, err = scheduling.NewBell()
	}
	return p, err
}

// Add watches a socket. Its events carry number. Events are edge-triggered: there is one whenever data arrives, and one
// immediately if the socket is already readable.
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

// Poll returns the number of sockets that are readable or were closed by the peer; Event describes each of them. With
// wait, Poll blocks until there is such a socket or Wake is called.
func (p *Poller) Poll(wait bool) int {
	p.found = 0
	if !wait {
		_ = p.raw.Control(func(fd uintptr) { p.collect(fd) })
		return max(p.found, 0)
	}
	if err := p.raw.Read(p.collect); errors.Is(err, os.ErrDeadlineExceeded) {
		_ = p.file.SetReadDeadline(time.Time{})
	}
	return max(p.found, 0)
}

// Event returns the number of a socket that Poll has found, and whether the peer has closed its side.
func (p *Poller) Event(i int) (number int32, ended bool) {
	e := &p.events[i]
	return e.Fd, e.Events&(unix.EPOLLRDHUP|unix.EPOLLHUP|unix.EPOLLERR) != 0
}

// Read fills up to BatchMax transfers with what their sockets have.
func (p *Poller) Read(transfers []Transfer) { p.batch.run(aioRead, transfers) }

// Write writes as much of up to BatchMax transfers as their sockets take.
func (p *Poller) Write(transfers []Transfer) { p.batch.run(aioWrite, transfers) }

// Wake interrupts the Poll that is waiting, or else the next Poll that waits. Any goroutine may call it.
func (p *Poller) Wake() { _ = p.file.SetReadDeadline(time.Unix(1, 0)) }

// Yield lets other goroutines run, including those that wait for a socket. Go polls the network only when no goroutine
// is runnable, so on few processors a busy goroutine would otherwise delay them by 50 ms and more.
func (p *Poller) Yield() { p.bell.Ring() }

// Close releases the poller. No Poll may be in progress.
func (p *Poller) Close() error {
	p.batch.aio.close()
	return errors.Join(p.file.Close(), p.bell.Close())
}
