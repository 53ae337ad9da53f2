package connection

import (
	"errors"
	"net"
	"os"
	"sync/atomic"
	"syscall"
	"time"

	"redoubt/internal/cluster/metric"
)

// Many clients send a whole pipeline before reading any reply. If the session stopped reading while it waited for such
// a client, the two would deadlock, so the connection keeps receiving into a backlog. That is usually cheaper than
// buffering replies.

// backlogMax bounds the bytes of a backlog. It is the default of client-query-buffer-limit in Redis.
const backlogMax = 1 << 30

// source is where an Input gets its bytes: first the backlog, which was received while replies waited, then the socket.
type source struct {
	conn     net.Conn
	raw      syscall.RawConn // below conn; nil if there is no socket
	stream   Stream          // below conn, or nil
	share    *Share
	traffic  *metric.Values
	isCutOff func() bool // Output.isCutOff

	received atomic.Int64 // bytes
	pieces   [][]byte     // the backlog, in smallBuffers; all but one are charged
	read     int          // bytes of the first piece
	ended    bool         // the socket's input has ended
}

func (s *source) hasBacklog() bool { return len(s.pieces) > 0 }

// count adds a read from the socket to the traffic.
func (s *source) count(n int) {
	s.received.Add(int64(n))
	s.traffic.Add(metric.BytesIn, int64(n))
	s.traffic.Add(metric.SocketReads, 1)
}

// receiveAhead reads into the backlog until the client stops sending, or drained signals that it has started reading.
// It returns false if the backlog has no memory for what the client sends.
func (s *source) receiveAhead(drained <-chan struct{}) bool {
	if s.ended || !s.clientSends() {
		return true
	}
	defer func() { _ = s.conn.SetReadDeadline(time.Time{}) }()
	for len(drained) == 0 {
		last := len(s.pieces) - 1
		if last < 0 || len(s.pieces[last]) == SmallBuffer {
			if last >= 0 && (len(s.pieces) == backlogMax/SmallBuffer || !s.share.TryTake(Requests, SmallBuffer)) {
				return !s.clientSends()
			}
			s.pieces = append(s.pieces, smallBuffers.Get().(*[SmallBuffer]byte)[:0])
			last++
		}
		piece := s.pieces[last]
		_ = s.conn.SetReadDeadline(time.Now().Add(pollInterval))
		n, err := s.conn.Read(piece[len(piece):SmallBuffer])
		s.pieces[last] = piece[:len(piece)+n]
		if n > 0 {
			s.count(n)
			s.share.Moved()
		}
		if err != nil {
			s.ended = !errors.Is(err, os.ErrDeadlineExceeded) // the socket repeats the error after the backlog
			if len(s.pieces[last]) == 0 {
				s.dropPiece(last)
			}
			break
		}
	}
	return true
}

// ReadByte reads a one-byte answer from the client in the middle of a call.
func (c *Conn) ReadByte() (byte, error) {
	var b [1]byte
	read := c.Conn.Read
	if s := &c.In.source; s.hasBacklog() {
		read = s.readBacklog
	}
	_, err := read(b[:])
	return b[0], err
}

// seesInput reports whether clientSends is reliable for this connection and platform.
func (s *source) seesInput() bool { return s.stream != nil || knowsInput && s.raw != nil }

// clientSends reports whether the socket has unread input and the client may send more, as far as the operating
// system can tell. A client that has closed its side is not blocked in a write, so it is able to read.
func (s *source) clientSends() (sends bool) {
	if s.stream != nil {
		return s.stream.Readable() && !isClosed(s.stream.HungUp())
	}
	if s.raw == nil || s.raw.Control(func(fd uintptr) { sends = hasInput(fd) && !hungUp(fd) }) != nil {
		return true
	}
	return sends
}

// readBacklog reads from a non-empty backlog. It fails once the server has disconnected the client, which may resend
// the same requests.
func (s *source) readBacklog(p []byte) (n int, err error) {
	if s.isCutOff() {
		return 0, net.ErrClosed
	}
	for n < len(p) && s.hasBacklog() {
		k := copy(p[n:], s.pieces[0][s.read:])
		n += k
		s.read += k
		if s.read == len(s.pieces[0]) {
			s.dropPiece(0)
			s.read = 0
		}
	}
	return n, nil
}

// dropPiece releases the first or the last piece of the backlog.
func (s *source) dropPiece(i int) {
	smallBuffers.Put((*[SmallBuffer]byte)(s.pieces[i][:SmallBuffer]))
	s.pieces[i] = nil
	switch {
	case len(s.pieces) == 1:
		s.pieces = nil
		return
	case i == 0:
		s.pieces = s.pieces[1:]
	default:
		s.pieces = s.pieces[:i]
	}
	s.share.Give(Requests, SmallBuffer)
}
