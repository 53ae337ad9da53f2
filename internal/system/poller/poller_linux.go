package poller

import (
	"errors"
	"os"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"redoubt/internal/system/scheduling"
)

// epoller is an epoll instance. While Poll waits, its goroutine is parked in Go's poller, which watches the epoll
// descriptor.
type epoller struct {
	file   *os.File // the epoll descriptor
	raw    syscall.RawConn
	events [256]unix.EpollEvent
	found  int
	bell   *scheduling.Bell
	batch  batch

	collect func(fd uintptr) bool // created once, so that Poll does not allocate
}

// New returns a poller without sockets.
func New() (Poller, error) { return newEpoller() }

func newEpoller() (*epoller, error) {
	fd, err := unix.EpollCreate1(unix.EPOLL_CLOEXEC)
	if err != nil {
		return nil, err
	}
	if err := unix.SetNonblock(fd, true); err != nil {
		return nil, errors.Join(err, unix.Close(fd))
	}
	p := &epoller{file: os.NewFile(uintptr(fd), "epoll")}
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

func (p *epoller) Add(socket syscall.RawConn, number int32) error {
	return p.control(socket, unix.EPOLL_CTL_ADD,
		&unix.EpollEvent{Events: unix.EPOLLIN | unix.EPOLLRDHUP | unix.EPOLLET&(1<<32-1), Fd: number})
}

func (p *epoller) Remove(socket syscall.RawConn) error {
	return p.control(socket, unix.EPOLL_CTL_DEL, nil)
}

func (p *epoller) control(socket syscall.RawConn, op int, event *unix.EpollEvent) (err error) {
	return errors.Join(p.raw.Control(func(epoll uintptr) {
		err = errors.Join(err, socket.Control(func(fd uintptr) { err = unix.EpollCtl(int(epoll), op, int(fd), event) }))
	}), err)
}

func (p *epoller) Poll(wait bool) int {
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

func (p *epoller) Event(i int) (number int32, ended bool) {
	e := &p.events[i]
	return e.Fd, e.Events&(unix.EPOLLRDHUP|unix.EPOLLHUP|unix.EPOLLERR) != 0
}

func (p *epoller) Read(ops []Op) { p.batch.run(aioRead, ops) }

func (p *epoller) Write(ops []Op) { p.batch.run(aioWrite, ops) }

func (p *epoller) Wake() { _ = p.file.SetReadDeadline(time.Unix(1, 0)) }

func (p *epoller) Yield() { p.bell.Ring() }

func (p *epoller) Close() error {
	p.batch.aio.close()
	return errors.Join(p.file.Close(), p.bell.Close())
}
