package join

import (
	"context"

	"redoubt/internal/command"
)

// Question is like Inquire, and sends a question in place of the description of the commands.
func (c *Client) Question(ctx context.Context, host, addr string, question []byte) ([]byte, error) {
	return c.talkWithAnyRight(ctx, host, addr, func(s seed) ([]byte, error) {
		return s.join(c.Secrets, []string{"", "", "0", command.InquiryMark, string(question)})
	})
}
