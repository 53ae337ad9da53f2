package transport

import (
	"context"
	"errors"
	"time"

	"redoubt/internal/system/await"
)

// An inquiry comes from a node that does not yet know whether it belongs to a cluster. It is protected by TLS and the
// cluster secret like any other stream, but bypasses the Handler. The response is a greeting with an empty hello,
// followed by one record that holds the answer.

const (
	// answerMax limits the answer to an inquiry, in bytes.
	answerMax = 1 << 20
	// startTimeout is how long a stream waits for Start. The opener gives up first, and so finds this node silent.
	startTimeout = 2 * helloTimeout
)

// errNotStarted closes a stream without sending a rejection, which the peer might treat as a reason to stop.
var errNotStarted = errors.New("this node has not started")

// reception serves the streams that need no Handler.
type reception struct {
	answer func() ([]byte, error)
	called func(Hello)
}

// SetReception makes the transport answer inquiries, even before Start. While the node is running without being a
// member, called receives the Hello of each member that connects, and the connection is then closed. If called is nil,
// such connections wait for Start.
func (t *TCP) SetReception(answer func() ([]byte, error), called func(Hello)) {
	t.reception.Store(&reception{
		answer: answer,
		called: called,
	})
	t.beginAccepting()
}

func (t *TCP) beginAccepting() {
	t.accepting.Do(func() { t.running.Go(t.accept) })
}

// awaitHandler returns nil when the Handler may be used for a stream.
func (t *TCP) awaitHandler(s *stream, first opening) error {
	if await.IsClosed(t.started) {
		return nil
	}
	if called := t.reception.Load().called; called != nil {
		if !first.Relay && !first.Review {
			called(first.Hello)
		}
		return errNotStarted
	}
	select {
	case <-t.started:
		return s.setTimeout(helloTimeout)
	case <-time.After(startTimeout):
	case <-t.ctx.Done():
	}
	return errNotStarted
}

func (t *TCP) answerInquiry(s *stream, r *reception) error {
	answer, err := r.answer()
	if err != nil {
		return err
	}
	if err := t.answer(s, greeting{}, nil); err != nil {
		return err
	}
	return errors.Join(s.setTimeout(helloTimeout), s.send(answer))
}

// Inquire returns the answer of the node at an address. It works before Start. self has only the versions, so a node
// without a reception refuses it.
func (t *TCP) Inquire(ctx context.Context, addr string, self Hello) ([]byte, error) {
	s, _, err := t.connect(ctx, target{addr: addr}, opening{Hello: self, Ask: true, Inquiry: true})
	if err != nil {
		return nil, err
	}
	defer s.close()
	return s.read(answerMax)
}
