package simnet

import (
	"cmp"
	"io"
	"slices"
	"syscall"
	"time"
)

// The protocol models what a process can observe of TCP, without packets for acknowledgements, retransmissions or
// probes, so that a healthy idle connection costs nothing.
//
// A write appends its bytes directly to the peer's buffer and queues a segment, whose delivery makes them readable.
// Hence peer.input.Len() is always peer.arrived plus the sizes of inFlight. Segments are delivered in order. One that
// the link drops stalls the queue, and is resent as soon as the link heals. Delivery counts as acknowledgement unless
// the reverse link is down.
//
// transmit derives all that is due from the current state and time. It runs after every write, every change of a
// fault or an option, and at the next delivery or timeout.

const (
	// window bounds the bytes that are unread or unacknowledged in each direction.
	window = 1 << 20
	// retransmitTimeout approximates the effect of Linux's tcp_retries2.
	retransmitTimeout = 15 * time.Minute
)

type segmentKind uint8

const (
	segmentData segmentKind = iota
	segmentFIN
	segmentRST
)

type segment struct {
	kind      segmentKind
	size      int
	writeSize int // of the write that the segment is part of
	due       time.Time
}

// sendData sends as much of p as the window allows.
func (c *conn) sendData(p []byte, writeSize int) int {
	used := c.peer.input.Len() + max(c.unacked-c.peer.arrived, 0)
	n := min(len(p), window-used)
	if n > 0 {
		c.peer.input.Write(p[:n])
		c.send(segment{kind: segmentData, size: n, writeSize: writeSize})
	}
	return n
}

func (c *conn) send(s segment) {
	s.due = time.Now().Add(c.link.latency())
	if last := len(c.inFlight) - 1; c.net.separate && last >= 0 && !s.due.After(c.inFlight[last].due) {
		s.due = c.inFlight[last].due.Add(time.Nanosecond)
	}
	c.inFlight = append(c.inFlight, s)
	c.transmit()
}

// transmit delivers the segments that are due, and applies the timeouts.
func (c *conn) transmit() {
	now := time.Now()
	acked := !c.peer.link.down()
	if c.unacked > 0 && !c.unreachable() {
		c.unacked = 0
		c.writers.wake()
	}
	delivered := 0
	rejected := false
	for ; delivered < len(c.inFlight) && c.arrives(&c.inFlight[delivered], now); delivered++ {
		s := c.inFlight[delivered]
		if acked {
			c.lastHeard = now
		} else {
			c.unacked += s.size
		}
		rejected = !c.peer.receive(s, now) || rejected
	}
	c.inFlight = slices.Delete(c.inFlight, 0, delivered)
	if rejected {
		c.peer.send(segment{kind: segmentRST})
	}
	c.checkTimeout(now)
}

// arrives reports whether the oldest segment in flight has reached the peer. If not, it schedules or stalls it.
func (c *conn) arrives(s *segment, now time.Time) bool {
	if c.blackholed || c.link.drops(s.writeSize) {
		c.stalled = true
		return false
	}
	if c.stalled {
		c.stalled = false
		s.due = now.Add(c.link.latency())
	}
	if s.due.After(now) {
		c.alarm.fireBy(s.due)
		return false
	}
	return true
}

// receive applies a segment from the peer. It returns false if the answer is a reset.
func (c *conn) receive(s segment, now time.Time) bool {
	c.lastHeard = now
	switch {
	case s.kind == segmentRST:
		c.abort(syscall.ECONNRESET)
	case c.aborted || c.closed && s.kind == segmentData:
		c.input.Truncate(c.input.Len() - s.size) // no byte in flight will be read, so any may be dropped
		return false
	case s.kind == segmentFIN:
		c.endInput(io.EOF)
	default:
		c.arrived += s.size
		c.wakeReaders()
	}
	return true
}

// consume removes n bytes that have arrived, which opens the peer's window.
func (c *conn) consume(n int) []byte {
	c.arrived -= n
	c.peer.writers.wake()
	return c.input.Next(n)
}

func (c *conn) unreachable() bool { return c.blackholed || c.link.down() || c.peer.link.down() }

func (c *conn) checkTimeout(now time.Time) {
	switch at, errno := c.nextTimeout(now); {
	case errno == 0:
	case at.After(now):
		c.alarm.fireBy(at)
	default:
		c.abort(errno)
		c.peer.checkTimeout(now)
	}
}

// nextTimeout returns when and how the connection fails if nothing changes. The errno is 0 if it never does.
func (c *conn) nextTimeout(now time.Time) (time.Time, syscall.Errno) {
	if c.aborted {
		return time.Time{}, 0
	}
	if c.stalled || c.unacked > 0 {
		c.unackedSince = cmp.Or(c.unackedSince, now)
		return c.unackedSince.Add(cmp.Or(c.userTimeout, retransmitTimeout)), syscall.ETIMEDOUT
	}
	c.unackedSince = time.Time{}
	if c.closed || !c.keepAlive.Enable || !c.unreachable() && !c.peer.aborted {
		c.probing = false
		c.resetAt = time.Time{}
		return time.Time{}, 0
	}
	return c.keepAliveTimeout(now)
}

// keepAliveTimeout is nextTimeout for an idle connection whose peer is unreachable or has aborted.
func (c *conn) keepAliveTimeout(now time.Time) (time.Time, syscall.Errno) {
	k := c.keepAlive
	if !c.probing { // all probes before the fault were acknowledged
		c.probing = true
		c.lastHeard = c.lastHeard.Add(now.Sub(c.lastHeard).Truncate(k.Idle))
	}
	firstProbe := c.lastHeard.Add(k.Idle)
	if !c.unreachable() {
		c.resetAt = cmp.Or(c.resetAt, firstProbe.Add(roundUp(now.Sub(firstProbe), k.Interval)))
		return c.resetAt, syscall.ECONNRESET
	}
	c.resetAt = time.Time{}
	if c.userTimeout > 0 { // on Linux it overrides the probe count
		return firstProbe.Add(max(roundUp(c.userTimeout-k.Idle, k.Interval), k.Interval)), syscall.ETIMEDOUT
	}
	return firstProbe.Add(time.Duration(k.Count) * k.Interval), syscall.ETIMEDOUT
}

func roundUp(d, unit time.Duration) time.Duration { return (max(d, 0) + unit - 1).Truncate(unit) }

func (c *conn) endInput(err error) {
	if c.readErr == nil {
		c.readErr = err
		close(c.hungUp)
	}
	c.wakeReaders()
}

func (c *conn) endOutput() {
	if c.writeErr == 0 {
		c.writeErr = syscall.EPIPE
		c.send(segment{kind: segmentFIN})
	}
	c.writers.wake()
}

// abort fails this end and drops its undelivered output, without telling the peer. Input that has arrived stays
// readable.
func (c *conn) abort(errno syscall.Errno) {
	if errno == syscall.ECONNRESET && c.readErr == io.EOF {
		errno = syscall.EPIPE
	}
	c.aborted = true
	c.inFlight = nil
	c.stalled = false
	c.peer.input.Truncate(c.peer.arrived)
	c.alarm.stop()
	c.writeErr = cmp.Or(c.writeErr, errno)
	c.writers.wake()
	c.endInput(errno)
}

func (c *conn) close() {
	if c.closed {
		return
	}
	c.closed = true
	if !c.aborted && (c.arrived > 0 || c.backlogged) {
		c.writeErr = syscall.EPIPE
		c.send(segment{kind: segmentRST})
	}
	c.consume(c.arrived)
	c.endInput(io.EOF)
	c.endOutput()
	c.readers.alarm.stop()
	c.writers.alarm.stop()
	if c.peer.closed {
		for _, end := range []*conn{c, c.peer} {
			end.abort(syscall.EPIPE)
			delete(c.net.conns, end)
		}
	}
}
