package server

import (
	"slices"

	"redoubt/server/internal/connection"
	"redoubt/server/internal/poller"
)

// loopIO reads the requests of an event loop's connections and writes their replies, many with one system call.
type loopIO struct {
	batch     *poller.Batch
	transfers []poller.Transfer
	input     []byte          // for one batch of reads
	sending   []*attachedConn // by transfer
}

// read gets what up to poller.BatchMax clients have sent. The result is valid until the next read or write.
//
// More than a small buffer counts towards maxmemory-clients. So the loop reads that only from a client that has sent as much
// last time, and if the memory is free.
func (io *loopIO) read(conns []*attachedConn) []poller.Transfer {
	io.input = slices.Grow(io.input[:0], len(conns)*loopReadMax)
	reads := io.transfers[:0]
	for i, c := range conns {
		room := connection.SmallBuffer
		if c.large && c.session.conn.TryCharge(loopReadMax) {
			room = loopReadMax
		}
		reads = append(reads, poller.Transfer{Socket: c.session.conn.Socket(), Bytes: io.input[i*loopReadMax : i*loopReadMax+room]})
	}
	io.batch.Read(reads)
	for i, c := range conns {
		conn, r := c.session.conn, &reads[i]
		if r.Done == 0 || r.Done == len(r.Bytes) {
			conn.Executed() // the goroutine must not wait for this memory if it needs more
		}
		c.large = r.Done >= connection.SmallBuffer || c.large && r.Blocked
		conn.CountRead(r.Done)
	}
	io.transfers = reads
	return reads
}

// write is session.flush for up to poller.BatchMax sessions.
func (io *loopIO) write(conns []*attachedConn) {
	writes, sending := io.transfers[:0], io.sending[:0]
	for _, c := range conns {
		if s := c.session; len(s.out) > 0 && s.conn.BeginSend() {
			writes, sending = append(writes, poller.Transfer{Socket: s.conn.Socket(), Bytes: s.out}), append(sending, c)
		}
	}
	io.batch.Write(writes)
	for i, c := range sending {
		s := c.session
		if s.conn.EndSend(s.out, writes[i].Done) {
			s.out = nil
		}
		s.out = s.out[:0]
	}
	clear(writes)
	clear(sending)
	io.transfers, io.sending = writes, sending
	for _, c := range conns {
		c.session.flush() // of those whose replies go through a queue
	}
}
