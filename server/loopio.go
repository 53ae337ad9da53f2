package server

import (
	"slices"

	"redoubt/server/internal/socket/connection"
	"redoubt/server/internal/socket/poller"
)

// loopIO reads and writes the sockets of an event loop, up to poller.BatchMax at a time.
type loopIO struct {
	poller  *poller.Poller
	input   []byte
	reads   []poller.Transfer
	writes  []poller.Transfer
	writers []*session // of writes
}

// read returns the input of each connection, which is valid until the next read.
//
// Input beyond a small buffer counts towards maxmemory-clients. The loop therefore reads that much only from a client
// whose previous input was large, and only if the budget allows it.
func (l *loopIO) read(conns []*attachedConn) []poller.Transfer {
	l.input = l.input[:0]
	l.reads = l.reads[:0]
	for _, c := range conns {
		conn := c.session.conn
		limit := connection.SmallBuffer
		if c.large && conn.In.TryCharge(loopReadMax) {
			limit = loopReadMax
		}
		start := len(l.input)
		l.input = slices.Grow(l.input, limit)[:start+limit]
		l.reads = append(l.reads, poller.Transfer{Socket: conn.Socket(), Bytes: l.input[start:]})
	}
	l.poller.Read(l.reads)
	for i, c := range conns {
		r := &l.reads[i]
		if !isComplete(r) {
			c.session.conn.In.Executed() // release the charge, for which the session's goroutine might otherwise wait
		}
		c.large = r.Done >= connection.SmallBuffer || c.large && r.Blocked
		c.session.conn.CountRead(r.Done)
	}
	return l.reads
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
