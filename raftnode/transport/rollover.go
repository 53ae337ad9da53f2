package transport

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"sync"

	"redoubt/internal/cluster/protection"
	"redoubt/wire"
)

// Review fetches the TLS and secret status of a node in any cluster, to decide whether a rollover can end.
func (t *TCP) Review(ctx context.Context, clusterID, nodeID uint64, addr string) (protection.Review, error) {
	first := opening{Hello: Hello{ClusterID: clusterID}, Ask: true, Inquiry: true, Review: true}
	s, hello, err := t.connect(ctx, target{id: nodeID, addr: addr}, first)
	if err != nil {
		return protection.Review{}, err
	}
	defer s.close()
	if hello.ClusterID != clusterID || hello.From != nodeID {
		return protection.Review{}, fmt.Errorf("node %d of cluster %016x answers at its address",
			hello.From, hello.ClusterID)
	}
	var review protection.Review
	record, err := s.read(recordMax)
	if err == nil {
		err = json.Unmarshal(record, &review)
	}
	if err != nil {
		return protection.Review{}, err
	}
	review.SameSecret = review.SameSecret && t.protect.Secrets.IsFirst(s.keys)
	review.KeepsTLS = review.KeepsTLS && s.tls != nil
	return review, nil
}

// answerReview sends the greeting and the review in one write.
func (t *TCP) answerReview(s *stream) error {
	review := protection.Review{
		SameSecret: t.protect.Secrets.IsFirst(s.keys),
		KeepsTLS:   t.tls.currentMode() != TLSAllow,
	}
	t.streams.each(func(open *stream) {
		if open.keys != nil && !t.protect.Secrets.IsFirst(open.keys) {
			review.Streams = append(review.Streams, open.id())
		}
	})
	for _, message := range []any{greeting{Hello: t.handler.Hello(0)}, review} {
		record, err := json.Marshal(message)
		if err != nil {
			return err
		}
		if err := s.write(record); err != nil {
			return err
		}
	}
	return s.w.Flush()
}

// CloseOutdated closes the streams whose handshakes would now be rejected. A stream authenticated with an earlier
// secret stays open if a node with the current secret lists it in reviews, since closing it would fail requests in
// flight.
func (t *TCP) CloseOutdated(reviews []protection.Review) {
	named := make(map[string]bool)
	for _, review := range reviews {
		for _, id := range review.Streams {
			named[string(id)] = named[string(id)] || review.SameSecret
		}
	}
	t.streams.each(func(s *stream) {
		hasSecret := t.protect.Secrets.Accepts(s.keys) || s.keys != nil && named[string(s.id())]
		if !hasSecret || s.tls == nil && t.tls.required() {
			_ = s.socket.Close() // its owner sees the error
		}
	})
}

// id returns a unique identifier that both ends of an authenticated stream share.
func (s *stream) id() []byte { return s.keys.Proof(wire.Opener) }

var errOutdated = errors.New("a rollover has ended during the handshake")

// register makes a stream known to CloseOutdated until the stream is closed.
func (t *TCP) register(s *stream) error {
	t.streams.all.Store(s, nil)
	stop := s.stop
	s.stop = func() bool {
		t.streams.all.Delete(s)
		return stop()
	}
	if !t.protect.Secrets.Accepts(s.keys) || s.tls == nil && t.tls.required() {
		return errOutdated
	}
	return nil
}

// streamSet holds the open streams.
type streamSet struct{ all sync.Map }

func (set *streamSet) each(visit func(*stream)) {
	for s := range set.all.Range {
		visit(s.(*stream))
	}
}

// tlsState is the TLSMode of a running node. It is safe for concurrent use.
type tlsState struct {
	mu      sync.Mutex
	mode    TLSMode
	settled bool
}

// TLSMode returns the present mode.
func (t *TCP) TLSMode() TLSMode { return t.tls.currentMode() }

// SetTLSMode changes the mode for new streams. Neither the old nor the new mode may be TLSOff.
func (t *TCP) SetTLSMode(mode TLSMode) { t.tls.setMode(mode) }

// SettleTLS makes TLSAuto act as TLSRequire.
func (t *TCP) SettleTLS() { t.tls.settle() }

// RequiresTLS reports whether streams without TLS are rejected.
func (t *TCP) RequiresTLS() bool { return t.tls.required() }

func (s *tlsState) currentMode() TLSMode {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.mode
}

func (s *tlsState) setMode(mode TLSMode) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.settled = s.settled && mode == TLSAuto
	s.mode = mode
}

func (s *tlsState) settle() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.settled = s.mode == TLSAuto
}

func (s *tlsState) required() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.mode == TLSRequire || s.settled
}
