package join

import (
	"context"
	"errors"
	"strings"

	"redoubt/internal/command"
)

// The errors of Inquire for a node that has replied, but not with an answer.
var (
	ErrEarlierRelease = errors.New("it runs an earlier release")
	ErrLoading        = errors.New("it is loading its data")
	errNotLetIn       = errors.New("it waits too, and does not let this node in: check Config.JoinPassword, Config.Secrets and its protected mode")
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
	var reply refusal
	if !errors.As(err, &reply) {
		return answer, err
	}
	if reply == "ERR invalid address or incarnation" {
		return nil, ErrEarlierRelease
	}
	if _, waits := command.ParseNotStarted(string(reply)); waits {
		return nil, errNotLetIn
	}
	if strings.HasPrefix(string(reply), "LOADING ") {
		return nil, ErrLoading
	}
	return nil, err
}
