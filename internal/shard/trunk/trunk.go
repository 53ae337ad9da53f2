// Package trunk multiplexes many byte streams over one connection between two nodes.
//
// Writes made while the connection is busy are batched into one record, so a single system call serves many clients.
// Each stream has its own flow control window and the connection is always drained, so a slow reader does not block
// other streams. Unlike most multiplexers, it also offers non-blocking reads and writes, which event loops need.
//
// A record is a sequence of frames, with these field sizes in bytes:
//
//	kind 1 | stream 8 | length 4 | payload
package trunk

import (
	"context"
	"encoding/binary"
	"errors"
	"net"
	"sync"
	"time"

	"redoubt/internal/system/await"
)

type frameKind byte

// A frame of an unknown kind, or for an unknown stream, is ignored.
const (
	frameOpen   frameKind = iota // the payload describes the stream
	frameCredit                  // a 4-byte window increment; the first one accepts the stream
	frameData
	frameEnd   // the sender has finished writing
	frameClose // it has also stopped reading; the payload is the reason for a rejection
	framePing
	framePong
)

const (
	headBytes = 1 + 8 + 4
	// window is the per-stream flow control window in bytes.
	window = 256 << 10
	// recordBytes is the size at which a record is considered full.
	recordBytes = 64 << 10
	// pingInterval is the keepalive interval. Both ends ping, because a pong can be delayed by data queued ahead of its
	// ping.
	pingInterval = time.Second
)

var errMalformed = errors.New("malformed frame")

// Conn carries records: see transport.Guest. Receive must fail if the other end is silent for several pings.
type Conn interface {
	Send(body ...[]byte) error
	Receive() ([]byte, error)
	Close()
}

// Trunk is one end of a connection. One end opens the streams, and the other accepts them. It is safe for concurrent
// use.
type Trunk struct {
	conn    Conn
	accept  func(about []byte, s *Stream) error // nil at the end that opens
	ctx     context.Context                     // done when the trunk is closed
	cancel  context.CancelFunc
	pending chan struct{} // wakes the sender

	mu      sync.Mutex
	streams map[uint64]*Stream // nil when the trunk is closed
	lastID  uint64
	full    [][]byte // records that wait to be sent
	filling []byte   // the record being filled
}

func newTrunk(ctx context.Context, conn Conn) *Trunk {
	t := &Trunk{
		conn:    conn,
		pending: make(chan struct{}, 1),
		streams: map[uint64]*Stream{},
	}
	t.ctx, t.cancel = context.WithCancel(ctx)
	context.AfterFunc(t.ctx, conn.Close)
	go t.send()
	await.Keepalive(t.ctx, pingInterval, func() { t.queue(framePing, 0, nil) })
	return t
}

// Start returns the end that opens streams. It owns conn, and lasts until ctx ends or conn fails.
func Start(ctx context.Context, conn Conn) *Trunk {
	t := newTrunk(ctx, conn)
	go t.receive()
	return t
}

// Serve is the other end of Start, and returns when the trunk is closed. accept may block, and owns the stream unless
// it returns an error.
func Serve(ctx context.Context, conn Conn, accept func(about []byte, s *Stream) error) {
	t := newTrunk(ctx, conn)
	t.accept = accept
	t.receive()
}

// Closed reports whether the trunk opens no more streams.
func (t *Trunk) Closed() bool { return t.ctx.Err() != nil }

// Open returns a stream that the other end has accepted. ctx bounds only the opening.
func (t *Trunk) Open(ctx context.Context, about []byte) (*Stream, error) {
	t.mu.Lock()
	if t.streams == nil {
		t.mu.Unlock()
		return nil, net.ErrClosed
	}
	t.lastID++
	s := newStream(t, t.lastID, 0)
	t.streams[s.id] = s
	t.mu.Unlock()

	t.queue(frameOpen, s.id, about)
	stop := context.AfterFunc(ctx, func() { s.close("") })
	err := s.awaitAcceptance()
	if !stop() {
		err = context.Cause(ctx)
	}
	if err != nil {
		s.close("")
		return nil, err
	}
	return s, nil
}

// queue copies a frame into the next record. It never blocks: the windows bound the backlog.
func (t *Trunk) queue(kind frameKind, id uint64, payload []byte) {
	t.mu.Lock()
	if t.streams == nil {
		t.mu.Unlock()
		return
	}
	first := len(t.filling) == 0
	if len(t.filling) >= recordBytes {
		t.full = append(t.full, t.filling)
		t.filling = nil
	}
	b := binary.BigEndian.AppendUint64(append(t.filling, byte(kind)), id)
	t.filling = append(binary.BigEndian.AppendUint32(b, uint32(len(payload))), payload...)
	if kind == frameClose {
		delete(t.streams, id)
	}
	t.mu.Unlock()
	if first {
		await.Notify(t.pending)
	}
}

func (t *Trunk) grant(id uint64, bytes int) {
	t.queue(frameCredit, id, binary.BigEndian.AppendUint32(nil, uint32(bytes)))
}

// send writes queued records. On failure it leaves closing the trunk to receive, since the peer's last replies may
// still be unread.
func (t *Trunk) send() {
	var last []byte
	for await.Receive(t.ctx, t.pending) {
		t.mu.Lock()
		full := t.full
		t.full = nil
		last, t.filling = t.filling, last[:0]
		t.mu.Unlock()
		for _, record := range full {
			if t.conn.Send(record) != nil {
				return
			}
		}
		if t.conn.Send(last) != nil {
			return
		}
	}
}

func (t *Trunk) receive() {
	for {
		record, err := t.conn.Receive()
		if err != nil || t.handleRecord(record) != nil {
			break
		}
	}
	t.cancel()
	t.mu.Lock()
	streams := t.streams
	t.streams = nil
	t.mu.Unlock()
	for _, s := range streams {
		_ = s.handle(frameClose, nil) // cannot fail
	}
}

func (t *Trunk) handleRecord(record []byte) error {
	for len(record) > 0 {
		if len(record) < headBytes {
			return errMalformed
		}
		end := headBytes + int64(binary.BigEndian.Uint32(record[9:]))
		if end > int64(len(record)) {
			return errMalformed
		}
		err := t.handleFrame(frameKind(record[0]), binary.BigEndian.Uint64(record[1:]), record[headBytes:end])
		if err != nil {
			return err
		}
		record = record[end:]
	}
	return nil
}

func (t *Trunk) handleFrame(kind frameKind, id uint64, payload []byte) error {
	t.mu.Lock()
	s := t.streams[id]
	if kind == frameOpen && s == nil && t.accept != nil {
		t.streams[id] = newStream(t, id, window)
		go t.offer(payload, t.streams[id])
	}
	t.mu.Unlock()
	switch {
	case kind == framePing:
		t.queue(framePong, 0, nil)
	case s != nil:
		return s.handle(kind, payload)
	}
	return nil
}

func (t *Trunk) offer(about []byte, s *Stream) {
	if err := t.accept(about, s); err != nil {
		s.close(err.Error())
		return
	}
	t.grant(s.id, window)
}
