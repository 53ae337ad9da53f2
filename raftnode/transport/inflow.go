package transport

import (
	"cmp"
	"errors"
	"io"
	"sync/atomic"
	"time"

	"redoubt/internal/cluster/health"
)

// TCP's own timeouts miss a peer that is frozen, and a proxy that acknowledges bytes without forwarding them. So the
// sender on a stream of frames sends an empty frame every pingInterval, and the receiver returns a byte whenever
// anything arrives, at most twice per interval. Either end closes the stream after silenceMax without input. A large
// frame may take any time as long as its bytes arrive.
const (
	pingInterval = 2 * time.Second
	silenceMax   = 10 * time.Second
)

// Traffic returns how much has arrived from a peer.
func (t *TCP) Traffic(from uint64) health.Traffic {
	c := t.countersOf(from)
	return health.Traffic{Bytes: c.bytes.Load(), Large: c.large.Load()}
}

type inflowCounters struct{ bytes, large atomic.Uint64 }

func (t *TCP) countersOf(id uint64) *inflowCounters {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.inflows[id] == nil {
		t.inflows[id] = &inflowCounters{}
	}
	return t.inflows[id]
}

// inflow wraps a stream's socket, so that it can observe progress within a record.
type inflow struct {
	socket        io.Reader
	counters      *inflowCounters // nil if nothing is counted
	confirmations io.Writer       // nil if the sender expects no confirmations

	inRecord    int // the bytes since the last complete record
	confirmedAt time.Time
}

func (in *inflow) Read(p []byte) (int, error) {
	n, err := in.socket.Read(p)
	if n > 0 && in.confirmations != nil && time.Since(in.confirmedAt) >= pingInterval/2 {
		in.confirmedAt = time.Now()
		_, _ = in.confirmations.Write([]byte{0}) // if the sender has closed the stream, its last frames still count
	}
	if in.counters != nil {
		in.counters.bytes.Add(uint64(n))
		in.inRecord += n
		if in.inRecord > health.LargeFrame {
			in.counters.large.Add(uint64(n))
		}
	}
	return n, err
}

// watchInput starts counting incoming traffic and, if the sender pings, enforcing an idle timeout.
func (s *stream) watchInput(counters *inflowCounters) {
	s.inflow.counters = counters
	if s.heartbeats {
		s.inflow.confirmations = s.conn
		s.limitSilence(silenceMax)
	}
}

// awaitEnd waits for an outgoing stream to end and returns the cause. It closes the stream to unblock any write.
func (s *stream) awaitEnd() error {
	defer s.close()
	if s.heartbeats {
		s.limitSilence(silenceMax)
	}
	_, err := io.Copy(io.Discard, s.r)
	return cmp.Or(err, errors.New("the peer closed the stream"))
}
