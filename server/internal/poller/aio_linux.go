package poller

import (
	"slices"
	"unsafe"

	"golang.org/x/sys/unix"
)

// aioRequest and aioResult are struct iocb and struct io_event of linux/aio_abi.h.
type (
	aioRequest struct {
		tag           uint64
		_             uint64
		op            uint16
		_             uint16
		fd            uint32
		address, size uint64
		_             [3]uint64
	}
	aioResult struct {
		tag   uint64
		_     uint64
		value int64 // bytes, or a negative error number
		_     int64
	}
)

const aioRead, aioWrite = 0, 1

func (r *aioResult) request(all []aioRequest) *aioRequest {
	return &all[slices.IndexFunc(all, func(q aioRequest) bool { return q.tag == r.tag })]
}

// aioContext executes requests by io_submit(2). On sockets that is not asynchronous: the kernel does one after the other
// before it returns. io_uring is no faster for this, and containers forbid it by default.
type aioContext struct {
	id       uintptr // 0 before the first use: a process that has one takes some 35 ms longer to end
	refused  bool    // by the kernel or a sandbox
	pointers [BatchMax]*aioRequest
}

// open returns whether requests can be begun, and their results be asked for.
func (c *aioContext) open() bool {
	_, _, err := unix.Syscall(unix.SYS_IO_SETUP, BatchMax, uintptr(unsafe.Pointer(&c.id)), 0)
	if err == 0 {
		_, _, err = unix.Syscall6(unix.SYS_IO_GETEVENTS, c.id, 0, 0, 0, 0, 0)
	}
	return err == 0 || err == unix.EINTR && c.id != 0
}

// run executes the first requests, usually all, and returns their results in any order.
func (c *aioContext) run(requests []aioRequest, results []aioResult) []aioResult {
	if c.id == 0 && !c.refused {
		c.refused = !c.open()
	}
	if c.refused {
		return nil
	}
	for i := range requests {
		c.pointers[i] = &requests[i]
	}
	begun, _, err := unix.Syscall(unix.SYS_IO_SUBMIT, c.id, uintptr(len(requests)), uintptr(unsafe.Pointer(&c.pointers)))
	if err != 0 {
		c.refused = err != unix.EAGAIN
		return nil
	}
	for ended := uintptr(0); ended < begun; {
		n, _, err := unix.Syscall6(unix.SYS_IO_GETEVENTS, c.id, begun-ended, begun-ended, uintptr(unsafe.Pointer(&results[ended])), 0, 0)
		if err == 0 {
			ended += n
		} else if err != unix.EINTR {
			panic("io_getevents: " + err.Error()) // it has worked before. Nobody can tell what was sent and received
		}
	}
	return results[:begun]
}

func (c *aioContext) close() {
	if c.id != 0 {
		_, _, _ = unix.Syscall(unix.SYS_IO_DESTROY, c.id, 0, 0) // fails only for a wrong id
	}
	c.id, c.refused = 0, true
}
