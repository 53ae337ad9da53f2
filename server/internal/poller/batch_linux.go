package poller

import (
	"syscall"
	"unsafe"
)

// batchMin is how many transfers are worth a batch, which takes two system calls.
const batchMin = 3

// Batch reads or writes many sockets with two system calls. Entering the kernel is up to a fifth of what a short request
// costs. Where the kernel refuses that, each socket gets a call of its own. Only one goroutine may use a Batch.
type Batch struct {
	ring aioContext

	// Of the present transfers.
	op       uint16
	all      []Transfer
	next     int // the first whose socket was not asked for its descriptor
	count    int // requests
	requests [BatchMax]aioRequest
	results  [BatchMax]aioResult
	add      func(fd uintptr) // made once, so as not to allocate
}

// NewBatch returns a Batch, which has to be closed.
func NewBatch() *Batch {
	b := &Batch{}
	b.add = func(fd uintptr) {
		bytes := b.all[b.next-1].Bytes
		b.requests[b.count] = aioRequest{tag: uint64(b.next - 1), op: b.op, fd: uint32(fd),
			address: uint64(uintptr(unsafe.Pointer(&bytes[0]))), size: uint64(len(bytes))}
		b.count++
		b.holdRest()
	}
	return b
}

// Read fills up to BatchMax transfers with what their sockets have.
func (b *Batch) Read(all []Transfer) { b.run(aioRead, all) }

// Write writes as much of up to BatchMax transfers as their sockets take.
func (b *Batch) Write(all []Transfer) { b.run(aioWrite, all) }

// Close frees what the kernel keeps for the batch.
func (b *Batch) Close() { b.ring.close() }

func (b *Batch) run(op uint16, all []Transfer) {
	b.op, b.all, b.next, b.count = op, all, 0, 0
	b.holdRest()
	b.all = nil
}

// holdRest collects the remaining descriptors, and then executes all requests. A descriptor is valid only inside of
// Control: afterwards it may be closed, and be that of another client or a file. So each Control is called inside of the last.
func (b *Batch) holdRest() {
	for b.next < len(b.all) {
		t := &b.all[b.next]
		t.Done, t.Blocked = 0, false
		b.next++
		if t.Socket.Control(b.add) == nil { // fails when the socket is closed
			return
		}
	}
	b.execute(b.requests[:b.count])
}

func (b *Batch) execute(requests []aioRequest) {
	var results []aioResult
	if len(requests) >= batchMin {
		results = b.ring.run(requests, b.results[:])
	}
	for _, r := range results {
		t := &b.all[r.tag]
		switch {
		case r.value >= 0:
			t.Done = int(r.value)
		case r.value == -int64(syscall.EAGAIN):
			t.Blocked = true
		default: // the usual call tells whether the socket has failed
			b.ring.refused = b.ring.refused || r.value == -int64(syscall.ESPIPE) || r.value == -int64(syscall.EINVAL) // for sockets
			b.single(r.request(requests))
		}
	}
	for i := len(results); i < len(requests); i++ {
		b.single(&requests[i])
	}
}

func (b *Batch) single(r *aioRequest) {
	t, call := &b.all[r.tag], syscall.Read
	if b.op == aioWrite {
		call = syscall.Write
	}
	for {
		if n, err := call(int(r.fd), t.Bytes); err != syscall.EINTR {
			t.Done, t.Blocked = max(n, 0), err == syscall.EAGAIN
			return
		}
	}
}
