package join

import (
	"context"
	"errors"

	"redoubt/internal/command"
)

// Errors that Inquire returns when a node replies without answering the inquiry.
var (
	ErrLoading     = errors.New("it is loading its data")
	ErrNoLogin     = errors.New("it requires a valid password")
	ErrOtherSecret = errors.New("it has another cluster secret")
	errNotLetIn    = errors.New("it waits too, and does not let this node in: check Config.JoinPassword, " +
		"Config.Secrets and its protected mode")
)

// IsInquiry reports whether the arguments of a RAFT JOIN are those that Inquire sends.
func IsInquiry(request [][]byte) bool {
	_, ok := CommandsIn(request)
	return ok && string(request[3]) == command.InquiryMark
}

// Inquire asks the node at a client address about itself. host is the name that has resolved to addr.
func (c *Client) Inquire(ctx context.Context, host, addr string) ([]byte, error) {
	ask := func(s seed) ([]byte, error) { return s.join(c.Secrets, []string{"", "", "0", command.InquiryMark, ""}) }
	answer, err := c.talkWithAnyRight(ctx, host, addr, ask)
	for _, known := range []error{errNotLetIn, ErrLoading} {
		if errors.Is(err, known) {
			return nil, known
		}
	}
	return answer, err
}
