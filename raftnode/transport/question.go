package transport

import (
	"context"
	"errors"
)

// A question is an inquiry for something that is too costly or too large for every answer. The greeting precedes the
// work, so only the asker limits its duration. A node that does not know questions sends its usual answer.

// Responder returns the response to a question. ctx ends with the transport.
type Responder func(ctx context.Context, question []byte) ([]byte, error)

// SetResponder makes the transport respond to questions, even before Start.
func (t *TCP) SetResponder(respond Responder) { t.responder.Store(&respond) }

func (t *TCP) answerQuestion(s *stream, respond Responder, question []byte) error {
	if err := t.answer(s, greeting{}, nil); err != nil {
		return err
	}
	response, err := respond(t.ctx, question)
	if err != nil {
		return err
	}
	return errors.Join(s.setTimeout(streamIdle), s.send(response))
}

// Question returns the response of the node at an address. It works before Start.
func (t *TCP) Question(ctx context.Context, addr string, question []byte) ([]byte, error) {
	s, _, err := t.connect(ctx, target{addr: addr}, opening{Ask: true, Inquiry: true, Question: question})
	if err != nil {
		return nil, err
	}
	defer s.close()
	if err := s.setTimeout(0); err != nil {
		return nil, err
	}
	return s.read(recordMax)
}
