package poller

import (
	"unsafe"

	"golang.org/x/sys/unix"
)

type aioOp uint16

const (
	aioRead aioOp = iota
	aioWrite
)

// aioRequest is struct iocb of linux/aio_abi.h.
type aioRequest struct {
	tag           uint64
	_             uint64
	op            aioOp
	_             uint16
	fd            uint32
	address, size uint64
	_             [3]uint64
}

// aioResult is struct io_event.
type aioResult struct {
	tag   uint64
	_     uint64
	value int64 // a number of bytes, or a negated error number
	_     int64
}

// aioContext executes requests by io_submit(2). For sockets, the kernel completes them before that call returns.
type aioContext struct {
	id       uintptr // 0 before the first use, because a context delays the exit of the process by about 35 ms
	refused  bool    // by the kernel or a sandbox
	pointers [BatchMax]*aioRequest
	results  [BatchMax]aioResult
}

// open reports whether the process may create a context, and collect results from it.
func (c *aioContext) open() bool {
	if _, _, err := unix.Syscall(unix.SYS_IO_SETUP, BatchMax, uintptr(unsafe.Pointer(&c.id)), 0); err != 0 {
		return false
	}
	_, _, err := unix.Syscall6(unix.SYS_IO_GETEVENTS, c.id, 0, 0, 0, 0, 0)
	return err == 0 || err == unix.EINTR
}

// run executes a prefix of the requests, usually all, and returns their results in any order.
func (c *aioContext) run(requests []aioRequest) []aioResult {
	if c.id == 0 && !c.refused {
		c.refused = !mayUseAIO || !c.open()
	}
	if c.refused {
		return nil
	}
	for i := range requests {
		c.pointers[i] = &requests[i]
	}
	begun, _, err := unix.Syscall(unix.SYS_IO_SUBMIT, c.id, uintptr(len(requests)),
		uintptr(unsafe.Pointer(&c.pointers)))
	if err != 0 {
		c.refused = err != unix.EAGAIN
		return nil
	}
	for ended := uintptr(0); ended < begun; {
		n, _, err := unix.Syscall6(unix.SYS_IO_GETEVENTS, c.id, begun-ended, begun-ended,
			uintptr(unsafe.Pointer(&c.results[ended])), 0, 0)
		if err == 0 {
			ended += n
		} else if err != unix.EINTR {
			panic("io_getevents: " + err.Error()) // what was sent and received is unknown
		}
	}
	return c.results[:begun]
}

func (c *aioContext) close() {
	if c.id != 0 {
		_, _, _ = unix.Syscall(unix.SYS_IO_DESTROY, c.id, 0, 0) // it fails only for a wrong ID
	}
}
