package trunk

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"os"
	"sync"
	"time"
)

// keptBytes is the largest buffer that a drained stream retains.
const keptBytes = 8 << 10

// Stream is a net.Conn within a Trunk. Received data remains readable after the peer or the trunk closes.
type Stream struct {
	trunk  *Trunk
	id     uint64
	hungUp chan struct{} // closed when inputEnded is set

	mu          sync.Mutex
	changed     sync.Cond
	input       bytes.Buffer
	consumed    int // bytes read but not yet credited back to the peer
	credit      int // bytes that may be written
	inputEnded  bool
	halfClosed  bool  // the other end has called CloseWrite
	writeError  error // set when nothing can be written any more
	closed      bool
	notify      func()
	synchronous bool // see SetSynchronous
	starved     bool // Read waits for input

	readDeadline, writeDeadline deadline
}

// deadline is guarded by Stream.mu.
type deadline struct {
	at    time.Time
	timer *time.Timer
}

func (d *deadline) passed() bool { return !d.at.IsZero() && !time.Now().Before(d.at) }

func newStream(t *Trunk, id uint64, credit int) *Stream {
	s := &Stream{
		trunk:  t,
		id:     id,
		credit: credit,
		hungUp: make(chan struct{}),
	}
	s.changed.L = &s.mu
	return s
}

// handle applies a frame of the other end.
func (s *Stream) handle(kind frameKind, payload []byte) error {
	s.mu.Lock()
	defer s.unlockChanged()
	switch kind {
	case frameData:
		if s.input.Len()+len(payload) > window {
			return errMalformed
		}
		s.input.Write(payload)
		s.starved = false
		for s.synchronous && !s.starved {
			s.changed.Broadcast()
			s.changed.Wait()
		}
	case frameCredit:
		if len(payload) != 4 {
			return errMalformed
		}
		s.credit += int(binary.BigEndian.Uint32(payload))
	case frameEnd:
		s.halfClosed = true
		s.endInput()
	case frameClose:
		s.endInput()
		s.writeError = errors.New(cmp.Or(string(payload), "the other node has closed the stream"))
	}
	return nil
}

func (s *Stream) endInput() {
	if !s.inputEnded {
		s.inputEnded = true
		close(s.hungUp)
	}
}

// unlockChanged releases s.mu, and wakes whoever waits for the stream.
func (s *Stream) unlockChanged() {
	var notify func()
	if s.isReadable() {
		notify = s.notify
		s.notify = nil
	}
	s.mu.Unlock()
	s.changed.Broadcast()
	if notify != nil {
		notify()
	}
}

func (s *Stream) isReadable() bool { return s.input.Len() > 0 || s.inputEnded }

func (s *Stream) awaitAcceptance() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	for s.credit == 0 && s.writeError == nil {
		s.changed.Wait()
	}
	return s.writeError
}

// Notify calls f once, as soon as Read would not block, which may be now. f must not block. It replaces the function of
// an earlier call, and may be nil.
func (s *Stream) Notify(f func()) {
	s.mu.Lock()
	s.notify = f
	s.unlockChanged()
}

// SetSynchronous makes the trunk wait after each of this stream's frames until the reader calls Read again. The
// reader's processing is then ordered before later frames of all other streams. In this mode the reader must not block
// outside Read.
func (s *Stream) SetSynchronous(on bool) {
	s.mu.Lock()
	s.synchronous = on
	s.unlockChanged()
}

// Readable reports whether Read would not block.
func (s *Stream) Readable() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.isReadable()
}

// HungUp returns a channel that is closed when no further input will arrive.
func (s *Stream) HungUp() <-chan struct{} { return s.hungUp }

// IsHalfClosed reports whether the other end has called CloseWrite, whether or not it has closed the stream since.
func (s *Stream) IsHalfClosed() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.halfClosed
}

// IsAborted reports whether the other end has called CloseWrite and then Close.
func (s *Stream) IsAborted() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.halfClosed && s.writeError != nil
}

// Read implements net.Conn.
func (s *Stream) Read(p []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for {
		switch {
		case s.closed:
			return 0, net.ErrClosed
		case s.readDeadline.passed():
			return 0, os.ErrDeadlineExceeded
		case s.input.Len() > 0:
			n := copy(p, s.input.Bytes())
			s.consume(n)
			return n, nil
		case s.inputEnded:
			return 0, io.EOF
		}
		s.starved = true
		s.changed.Broadcast()
		s.changed.Wait()
	}
}

// Peek appends up to n bytes of the unread input to dst, without waiting for any.
func (s *Stream) Peek(dst []byte, n int) []byte {
	s.mu.Lock()
	defer s.mu.Unlock()
	return append(dst, s.input.Bytes()[:min(n, s.input.Len())]...)
}

// Discard consumes n bytes that Peek has returned.
func (s *Stream) Discard(n int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.consume(n)
}

func (s *Stream) consume(n int) {
	s.input.Next(n)
	if s.input.Len() == 0 && s.input.Cap() > keptBytes {
		s.input = bytes.Buffer{}
	}
	s.consumed += n
	if s.consumed >= window/4 {
		s.trunk.grant(s.id, s.consumed)
		s.consumed = 0
	}
}

// Write implements net.Conn.
func (s *Stream) Write(p []byte) (n int, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for !s.writeDeadline.passed() {
		n += s.writeSome(p[n:])
		if n == len(p) || s.writeError != nil {
			return n, s.writeError
		}
		s.changed.Wait()
	}
	return n, os.ErrDeadlineExceeded
}

// TryWrite writes as much as it can without blocking. An error shows at the next Write.
func (s *Stream) TryWrite(p []byte) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.writeSome(p)
}

func (s *Stream) writeSome(p []byte) int {
	n := min(len(p), s.credit)
	if n == 0 || s.writeError != nil {
		return 0
	}
	s.credit -= n
	s.trunk.queue(frameData, s.id, p[:n])
	return n
}

// CloseWrite shuts down the writing side of the stream.
func (s *Stream) CloseWrite() error {
	s.mu.Lock()
	defer s.unlockChanged()
	s.writeError = net.ErrClosed
	s.trunk.queue(frameEnd, s.id, nil)
	return nil
}

// Close implements net.Conn. What was written is still delivered.
func (s *Stream) Close() error {
	s.close("")
	return nil
}

func (s *Stream) close(reason string) {
	s.mu.Lock()
	defer s.unlockChanged()
	if !s.closed {
		s.closed = true
		s.input = bytes.Buffer{}
		s.writeError = net.ErrClosed
		s.endInput()
		s.trunk.queue(frameClose, s.id, []byte(reason))
	}
}

// SetDeadline implements net.Conn.
func (s *Stream) SetDeadline(t time.Time) error {
	return errors.Join(s.SetReadDeadline(t), s.SetWriteDeadline(t))
}

// SetReadDeadline implements net.Conn.
func (s *Stream) SetReadDeadline(t time.Time) error { return s.setDeadline(&s.readDeadline, t) }

// SetWriteDeadline implements net.Conn.
func (s *Stream) SetWriteDeadline(t time.Time) error { return s.setDeadline(&s.writeDeadline, t) }

func (s *Stream) setDeadline(d *deadline, t time.Time) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if d.timer != nil {
		d.timer.Stop()
	}
	*d = deadline{at: t}
	if !t.IsZero() {
		d.timer = time.AfterFunc(time.Until(t), func() {
			s.mu.Lock()
			s.unlockChanged()
		})
	}
	return nil
}

// LocalAddr implements net.Conn. A stream has no address.
func (*Stream) LocalAddr() net.Addr { return &net.UnixAddr{} }

// RemoteAddr implements net.Conn. A stream has no address.
func (*Stream) RemoteAddr() net.Addr { return &net.UnixAddr{} }
