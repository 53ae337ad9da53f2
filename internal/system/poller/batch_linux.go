package poller

import (
	"syscall"
	"unsafe"
)

// batchMin is the smallest batch for which an aioContext's two system calls pay off.
const batchMin = 3

// batch reads or writes many sockets at once, because system call overhead is up to a fifth of the cost of a short
// request. Operations that the aioContext does not complete fall back to ordinary system calls.
type batch struct {
	aio  aioContext
	hold func(fd uintptr) // add, bound once so that run does not allocate

	op       aioOp
	rest     []Op         // those whose descriptors are not held yet
	held     []*Op        // the others, without those of closed sockets
	requests []aioRequest // for held; the tag is the index
}

func (b *batch) run(op aioOp, ops []Op) {
	if b.hold == nil {
		b.hold = b.add
	}
	b.op = op
	b.rest = ops
	b.held = b.held[:0]
	b.requests = b.requests[:0]
	b.holdRest()
}

// holdRest obtains the remaining descriptors, and then executes all requests. Outside of Control, a descriptor may be
// closed and reused for another client, so the calls of Control are nested.
func (b *batch) holdRest() {
	for ; len(b.rest) > 0; b.rest = b.rest[1:] {
		t := &b.rest[0]
		t.Done = 0
		t.Blocked = false
		if t.Socket.Control(b.hold) == nil { // it fails if the socket is closed
			return
		}
	}
	b.execute()
}

func (b *batch) add(fd uintptr) {
	t := &b.rest[0]
	b.rest = b.rest[1:]
	b.requests = append(b.requests, aioRequest{
		tag:     uint64(len(b.held)),
		op:      b.op,
		fd:      uint32(fd),
		address: uint64(uintptr(unsafe.Pointer(&t.Bytes[0]))), // held keeps the bytes on the heap
		size:    uint64(len(t.Bytes)),
	})
	b.held = append(b.held, t)
	b.holdRest()
}

func (b *batch) execute() {
	var results []aioResult
	if len(b.requests) >= batchMin {
		results = b.aio.run(b.requests)
	}
	for _, r := range results {
		switch err := syscall.Errno(-r.value); {
		case r.value >= 0:
			b.held[r.tag].Done = int(r.value)
		case err == syscall.EAGAIN:
			b.held[r.tag].Blocked = true
		default: // some sandboxes have io_submit for files only
			b.aio.refused = b.aio.refused || err == syscall.ESPIPE || err == syscall.EINVAL
			b.executeOne(int(r.tag))
		}
	}
	for i := len(results); i < len(b.requests); i++ {
		b.executeOne(i)
	}
}

func (b *batch) executeOne(i int) {
	call := syscall.Read
	if b.op == aioWrite {
		call = syscall.Write
	}
	for t := b.held[i]; ; {
		if n, err := call(int(b.requests[i].fd), t.Bytes); err != syscall.EINTR {
			t.Done = max(n, 0)
			t.Blocked = err == syscall.EAGAIN
			return
		}
	}
}
