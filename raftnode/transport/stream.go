package transport

import (
	"bufio"
	"context"
	"crypto/tls"
	"net"
	"slices"
	"time"

	"redoubt/internal/system/network"
	"redoubt/wire"
)

// stream is a connection that carries records.
type stream struct {
	socket  net.Conn
	conn    net.Conn  // socket, or TLS on it
	tls     *tls.Conn // nil without TLS
	inflow  *inflow
	r       *bufio.Reader
	w       *bufio.Writer
	in, out *wire.MAC  // nil: records have only a checksum
	keys    *wire.Keys // nil without a proof of the secret
	stop    func() bool
	run     uint64 // Hello.Run of the process to which a link sends

	heartbeats bool // both ends limit silence: see relay.go and inflow.go
}

// newStream returns a stream on conn. It closes conn when ctx ends.
func newStream(ctx context.Context, conn net.Conn) *stream {
	if tcp, ok := conn.(network.TCPConn); ok {
		_ = tcp.SetKeepAliveConfig(keepAlive) // without it dead peers are only detected later
	}
	in := &inflow{socket: conn}
	return &stream{
		inflow: in,
		socket: conn,
		conn:   conn,
		r:      bufio.NewReaderSize(in, streamBuffer),
		w:      bufio.NewWriterSize(conn, streamBuffer),
		stop:   context.AfterFunc(ctx, func() { conn.Close() }),
	}
}

// sendAll sends records with as few writes as possible.
func (s *stream) sendAll(bodies [][][]byte) error {
	if !s.heartbeats {
		if err := s.conn.SetWriteDeadline(time.Now().Add(streamIdle)); err != nil {
			return err
		}
	}
	for _, body := range bodies {
		if err := s.write(body...); err != nil {
			return err
		}
	}
	return s.w.Flush()
}

// bufferedConn is a connection whose first bytes are in a buffer already.
type bufferedConn struct {
	net.Conn
	r *bufio.Reader
}

func (b bufferedConn) Read(p []byte) (int, error) { return b.r.Read(p) }

// startTLS starts TLS on the connection and performs the handshake.
func (s *stream) startTLS(ctx context.Context, secure func(net.Conn) *tls.Conn) error {
	s.tls = secure(bufferedConn{s.conn, s.r})
	if err := s.tls.HandshakeContext(ctx); err != nil {
		return err
	}
	s.conn = s.tls
	if err := s.setTimeout(helloTimeout); err != nil {
		return err
	}
	s.r, s.w = bufio.NewReaderSize(s.tls, streamBuffer), bufio.NewWriterSize(s.tls, streamBuffer)
	return nil
}

// shrink replaces the buffers by small ones. The peer must not have sent anything that is still unread.
func (s *stream) shrink(size int) error {
	if err := s.w.Flush(); err != nil {
		return err
	}
	s.r, s.w = bufio.NewReaderSize(s.conn, size), bufio.NewWriterSize(s.conn, size)
	return nil
}

// binding returns key material that only the two ends of a TLS connection know; nil without TLS.
func (s *stream) binding() ([]byte, error) {
	if s.tls == nil {
		return nil, nil
	}
	state := s.tls.ConnectionState()
	return state.ExportKeyingMaterial("EXPORTER-redoubt-secret", nil, wire.NonceBytes)
}

// authenticate adds a MAC to all further records. TLS needs none.
func (s *stream) authenticate(keys *wire.Keys, self, other wire.Side) {
	s.keys = keys
	if s.tls == nil {
		s.out, s.in = keys.MAC(self), keys.MAC(other)
	}
}

func (s *stream) close() {
	s.stop()
	_ = s.socket.Close() // nothing is left to send, and a regular end of TLS could block
}

// setTimeout sets a deadline for reads and writes; 0 removes it.
func (s *stream) setTimeout(d time.Duration) error {
	if d == 0 {
		return s.conn.SetDeadline(time.Time{})
	}
	return s.conn.SetDeadline(time.Now().Add(d))
}

// write writes a record without flushing. It does not retain body.
func (s *stream) write(body ...[]byte) error {
	if s.out == nil {
		return writeRecord(s.w, body...)
	}
	if len(body) != 1 { // a MAC needs the record in one piece
		body = [][]byte{slices.Concat(body...)}
	}
	return writeSealed(s.w, s.out, body[0])
}

func (s *stream) send(body []byte) error {
	if err := s.write(body); err != nil {
		return err
	}
	return s.w.Flush()
}

// read returns the body of the next record, of at most limit bytes. The caller owns it.
func (s *stream) read(limit int) ([]byte, error) {
	s.inflow.inRecord = 0
	if s.in != nil {
		return readSealed(s.r, s.in, limit)
	}
	return readRecord(s.r, limit)
}
