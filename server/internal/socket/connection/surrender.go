package connection

import (
	"io"
	"slices"
	"time"
)

// CanHandOff reports whether all replies have been sent and the undelivered input is still unmodified.
func (c *Conn) CanHandOff() bool {
	in := &c.In
	return !c.Ending() && !c.Out.IsWriting() && in.inline == nil && !in.HasLong() && in.invalid == "" &&
		in.scanner.refusal == "" && len(in.source.pieces) <= 1
}

// HandOff ends a connection whose session is moving to another node. It reads the input to EOF and then closes the
// output. It returns the undelivered input and the total number of bytes received.
func (c *Conn) HandOff(timeout time.Duration) (rest []byte, received int64, err error) {
	c.ending.Store(true)
	in, deadline := &c.In, time.Now().Add(timeout)
	var backlog []byte
	if in.source.hasBacklog() {
		backlog = in.source.pieces[0][in.source.read:]
	}
	_ = c.Conn.SetDeadline(deadline)
	unread, err := io.ReadAll(c.Conn)
	for c.Out.IsWriting() { // the last pushes, until the deadline
		time.Sleep(time.Millisecond)
	}
	if c.Out.HasFailed() {
		err = io.ErrShortWrite
	}
	c.Out.halfClose()
	return slices.Concat(in.buffer[in.next:in.end], backlog, unread), in.source.received.Load() +
		int64(len(unread)), err
}
