package poller

import "syscall"

// BatchMax is how many transfers a Batch takes at once.
const BatchMax = 64

// Transfer is one read from a socket or one write to it. It does not wait.
type Transfer struct {
	Socket syscall.RawConn
	Bytes  []byte // on the heap, and not empty

	Done    int  // bytes that were moved
	Blocked bool // the socket had nothing, or no room. Otherwise 0 bytes mean the end of the connection
}
