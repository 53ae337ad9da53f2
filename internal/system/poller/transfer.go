package poller

import "syscall"

// BatchMax is the largest number of transfers in a batch.
const BatchMax = 64

// A Transfer is a read or a write of one socket that does not block.
type Transfer struct {
	Socket syscall.RawConn
	Bytes  []byte // must not be empty

	Done    int  // the bytes that were transferred
	Blocked bool // the socket had no data, or no space. Otherwise 0 bytes mean that the connection has ended.
}
