package scheduling

import (
	"os"
	"syscall"

	"golang.org/x/sys/unix"
)

// Bell is an eventfd that a goroutine rings for itself, and waits to hear through Go's poller. Only one may use it at a time.
type Bell struct {
	file *os.File
	raw  syscall.RawConn
	rung bool
	hear func(fd uintptr) bool // made once, so as not to allocate
}

// NewBell returns a Bell, which has to be closed.
func NewBell() (*Bell, error) {
	fd, err := unix.Eventfd(0, unix.EFD_CLOEXEC|unix.EFD_NONBLOCK)
	if err != nil {
		return nil, err
	}
	b := &Bell{file: os.NewFile(uintptr(fd), "bell")}
	b.hear = func(fd uintptr) bool {
		count := [8]byte{1}
		if b.rung {
			_, _ = unix.Read(int(fd), count[:]) // silences it
			return true
		}
		b.rung = true
		_, err := unix.Write(int(fd), count[:])
		return err != nil // then nothing would be heard
	}
	b.raw, err = b.file.SyscallConn()
	return b, err
}

// Ring returns when Go's poller has looked for events. It does that only when no goroutine is ready to run, so runtime.Gosched
// does nothing for those that wait for a socket.
func (b *Bell) Ring() {
	b.rung = false
	_ = b.raw.Read(b.hear) // fails when the file is closed
}

// Close closes the eventfd.
func (b *Bell) Close() error { return b.file.Close() }
