package connection

import (
	"crypto/tls"
	"crypto/x509"
	"net"
	"sync"
	"syscall"

	"redoubt/wire"
)

// secureConn is a TLS connection that coalesces the records of one Write into a single socket write. Only Output and
// Parking bypass it to use the underlying socket.
type secureConn struct {
	*tls.Conn
	socket *secureSocket
}

// VerifiedCertificate returns the certificate of a client that has connected to this node, or nil.
func VerifiedCertificate(conn net.Conn) *x509.Certificate {
	if c, ok := conn.(*secureConn); ok {
		if chains := c.ConnectionState().VerifiedChains; len(chains) > 0 {
			return chains[0][0]
		}
	}
	return nil
}

// SyscallConn is part of syscall.Conn. It returns the socket below TLS.
func (c *secureConn) SyscallConn() (syscall.RawConn, error) {
	return c.socket.Conn.(syscall.Conn).SyscallConn()
}

// Write waits until the socket has taken all of b.
func (c *secureConn) Write(b []byte) (int, error) {
	if n, err := c.Conn.Write(b); err != nil {
		return n, err
	}
	return len(b), c.socket.flush()
}

func (c *secureConn) flush() error  { return c.socket.flush() }
func (c *secureConn) pending() bool { return c.socket.pending() }

// try is a non-blocking Write. It returns how many bytes of b it encrypted, and whether any remain to be flushed.
func (c *secureConn) try(b []byte) (n int, left bool) {
	for n < len(b) && !left {
		piece := b[n:min(len(b), n+tryPiece)]
		if _, err := c.Conn.Write(piece); err != nil {
			return n, false // the next write gets the same error
		}
		n += len(piece)
		left = c.socket.tryFlush()
	}
	return n, left
}

// Close sends the closing alert if the socket takes it at once.
func (c *secureConn) Close() error {
	c.socket.end()
	return c.Conn.Close()
}

// CloseWrite tells the client that nothing more comes.
func (c *secureConn) CloseWrite() error {
	c.socket.end()
	return c.Conn.CloseWrite()
}

const (
	// tryPiece is how many bytes try encrypts before checking that the socket still accepts data.
	tryPiece = 64 << 10
	// gatheredKept is the largest buffer for records that an idle connection keeps, in bytes.
	gatheredKept = 4 << 10
)

// secureSocket is the socket below a secureConn. After the handshake it gathers the records that TLS writes
// until they are flushed.
type secureSocket struct {
	net.Conn
	buffering bool // set before any other goroutine has the connection

	mu      sync.Mutex
	instant wire.Instant // to Conn
	records []byte       // gathered, to be written
	writing bool         // flush is writing earlier ones
	ending  bool         // records that the socket does not take at once are dropped
}

// Write is called by TLS, with one record after the other.
func (s *secureSocket) Write(b []byte) (int, error) {
	if !s.buffering {
		return s.Conn.Write(b)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.records = append(s.records, b...)
	if s.ending && !s.writing {
		s.instant.Write(s.records)
		s.records = nil
	}
	return len(b), nil
}

// tryFlush writes what the socket takes at once, and reports whether something is left.
func (s *secureSocket) tryFlush() (left bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	n := s.instant.Write(s.records)
	left = n < len(s.records)
	if left {
		s.records = s.records[n:]
	} else {
		s.records = s.records[:0]
		if cap(s.records) > gatheredKept {
			s.records = nil
		}
	}
	return left
}

// flush waits until everything is written.
func (s *secureSocket) flush() error {
	s.mu.Lock()
	records := s.records
	s.records = nil
	s.writing = true
	s.mu.Unlock()
	_, err := s.Conn.Write(records)
	s.mu.Lock()
	s.writing = false
	s.mu.Unlock()
	return err
}

// pending reports whether there is something to flush.
func (s *secureSocket) pending() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.records) > 0
}

func (s *secureSocket) end() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.ending = true
}
