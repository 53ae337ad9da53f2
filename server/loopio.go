package server

import (
	"slices"

	"redoubt/internal/system/poller"
	"redoubt/server/internal/socket/connection"
)

// loopIO reads and writes the sockets of an event loop, up to poller.BatchMax at a time.
type loopIO struct {
	poller  poller.Poller
	input   []byte
	reads   []poller.Transfer
	writes  []poller.Transfer
	writers []*session // of writes
}

// read returns the input of each connection, which is valid until the next read.
func (l *loopIO) read(conns []*attachedConn) []poller.Transfer {
	l.input = l.input[:0]
	l.reads = l.reads[:0]
	for _, c := range conns {
		l.reads = append(l.reads, poller.Transfer{Socket: c.session.conn.Socket(), Bytes: l.bufferFor(c)})
	}
	l.poller.Read(l.reads)
	for i, c := range conns {
		c.noteRead(&l.reads[i])
	}
	return l.reads
}

// readStream is read for a connection.Stream that is readable.
func (l *loopIO) readStream(c *attachedConn) (input []byte, complete bool) {
	l.input = l.input[:0]
	r := poller.Transfer{Bytes: l.bufferFor(c)}
	r.Done, _ = c.session.conn.Stream().Read(r.Bytes) // the goroutine of the session will get the same error
	c.noteRead(&r)
	return r.Bytes[:r.Done], isComplete(&r)
}

// bufferFor returns room for the input of a connection.
//
// Input beyond a small buffer counts towards maxmemory-clients. The loop therefore reads that much only from a client
// whose previous input was large, and only if the budget allows it.
func (l *loopIO) bufferFor(c *attachedConn) []byte {
	limit := connection.SmallBuffer
	if c.large && c.session.conn.In.TryCharge(loopReadMax) {
		limit = loopReadMax
	}
	start := len(l.input)
	l.input = slices.Grow(l.input, limit)[:start+limit]
	return l.input[start:]
}

func (c *attachedConn) noteRead(r *poller.Transfer) {
	conn := c.session.conn
	if !isComplete(r) {
		conn.In.Executed() // release the charge, for which the session's goroutine might otherwise wait
	}
	c.large = r.Done >= connection.SmallBuffer || c.large && r.Blocked
	conn.CountRead(r.Done)
}

// isComplete is false if a read has found nothing, or if it has filled its buffer and more input may follow.
func isComplete(r *poller.Transfer) bool { return 0 < r.Done && r.Done < len(r.Bytes) }

// write sends or queues the replies that session.finishQuick has written.
func (l *loopIO) write(conns []*attachedConn) {
	for _, c := range conns {
		if write, ok := c.session.beginSend(); ok {
			l.writes = append(l.writes, write)
			l.writers = append(l.writers, c.session)
		}
	}
	l.poller.Write(l.writes)
	for i, s := range l.writers {
		s.endSend(l.writes[i].Done)
	}
	clear(l.writes)
	clear(l.writers)
	l.writes = l.writes[:0]
	l.writers = l.writers[:0]
}
