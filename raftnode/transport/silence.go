package transport

import (
	"bufio"
	"errors"
	"io"
	"net"
	"os"
	"time"
)

// silenceTick is the unit in which silence is counted.
const silenceTick = time.Second

// LimitSilence makes Receive fail once it has waited for limit without a byte arriving. It replaces Guest.SetTimeout.
func (t *TCP) LimitSilence(g *Guest, limit time.Duration) { g.s.limitSilence(limit) }

// limitSilence takes over the read deadline of the stream.
func (s *stream) limitSilence(limit time.Duration) {
	const headerRoom = 64 // the inner reader does the buffering
	r := silenceReader{
		r:     s.r,
		conn:  s.conn,
		limit: limit,
	}
	r.arm()
	s.r = bufio.NewReaderSize(r, headerRoom)
}

// silenceReader fails a read after a period without input. It counts expired deadlines instead of measuring time, so a
// suspended process does not mistake its own pause for a silent peer, and a busy connection only reads the clock once
// per tick.
type silenceReader struct {
	r     io.Reader
	conn  net.Conn
	limit time.Duration
}

func (r silenceReader) Read(p []byte) (int, error) {
	for silent := time.Duration(0); ; silent += silenceTick {
		n, err := r.r.Read(p)
		if !errors.Is(err, os.ErrDeadlineExceeded) || silent >= r.limit {
			return n, err
		}
		r.arm()
		if n > 0 {
			return n, nil
		}
	}
}

func (r silenceReader) arm() {
	_ = r.conn.SetReadDeadline(time.Now().Add(silenceTick)) // if the connection is closed, Read says so
}
