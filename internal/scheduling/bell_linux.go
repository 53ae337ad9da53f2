package poller

import (
	"os"
	"syscall"

	"golang.org/x/sys/unix"
)

// bell is an eventfd that a goroutine rings for itself, and waits to hear through Go's poller.
type bell struct {
	file *os.File
	raw  syscall.RawConn
	rung bool
	hear func(fd uintptr) bool // made once, so as not to allocate
}

func newBell() (*bell, error) {
	fd, err := unix.Eventfd(0, unix.EFD_CLOEXEC|unix.EFD_NONBLOCK)
	if err != nil {
		return nil, err
	}
	b := &bell{file: os.NewFile(uintptr(fd), "bell")}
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

// ring returns when Go's poller has looked for events.
func (b *bell) ring() {
	b.rung = false
	_ = b.raw.Read(b.hear) // fails when the file is closed
}
