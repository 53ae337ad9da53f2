package behaviour

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"redoubt/test/compat"
	"redoubt/test/nodetest"
)

// client is a connection that repeats no call. Its own methods end the test if they fail, so other goroutines than the
// test's use those of Conn. Replies are compared as fmt.Sprint prints them, such as "[a 1 <nil>]".
type client struct {
	*nodetest.Conn
	t testing.TB
}

func dialAddr(t testing.TB, addr string) *client {
	t.Helper()
	conn, err := nodetest.Dial(addr)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(conn.Close)
	return &client{conn, t}
}

// must returns the reply to a call that must not fail.
func (c *client) must(args ...string) any {
	c.t.Helper()
	reply, err := c.Do(args...)
	if err != nil {
		c.t.Fatalf("%.60q: %v", args, err)
	}
	return reply
}

// want checks the reply to a call.
func (c *client) want(want any, args ...string) {
	c.t.Helper()
	got := c.must(args...)
	if fmt.Sprint(got) != fmt.Sprint(want) {
		c.t.Fatalf("%.60q: got %.300s, want %.300s", args, fmt.Sprint(got), fmt.Sprint(want))
	}
}

// wantError checks that the reply to a call is an error with a prefix.
func (c *client) wantError(prefix string, args ...string) {
	c.t.Helper()
	got, err := c.Do(args...)
	refusal, ok := errors.AsType[nodetest.ReplyError](err)
	if !ok || !strings.HasPrefix(string(refusal), prefix) {
		c.t.Fatalf("%.60q: got %.300s, %v, want the error %s", args, fmt.Sprint(got), err, prefix)
	}
}

// post sends a call, and does not wait for its reply.
func (c *client) post(args ...string) {
	c.t.Helper()
	err := c.Send(args...)
	if err != nil {
		c.t.Fatalf("%.60q: %v", args, err)
	}
}

// wantNext checks the next reply or message.
func (c *client) wantNext(want any) {
	c.t.Helper()
	got, err := c.Receive()
	if err != nil || fmt.Sprint(got) != fmt.Sprint(want) {
		c.t.Fatalf("received %.300s, %v, want %.300s", fmt.Sprint(got), err, fmt.Sprint(want))
	}
}

// postAll sends calls as one pipeline.
func (c *client) postAll(calls ...[]string) {
	c.t.Helper()
	var pipeline []byte
	for _, call := range calls {
		pipeline = append(pipeline, nodetest.Command(call...)...)
	}
	_, err := c.Write(pipeline)
	if err != nil {
		c.t.Fatal(err)
	}
}

// mustAll returns the replies to a pipeline of calls that must not fail.
func (c *client) mustAll(calls ...[]string) (replies []any) {
	c.t.Helper()
	c.postAll(calls...)
	for _, call := range calls {
		reply, err := c.Receive()
		if err != nil {
			c.t.Fatalf("%.60q: %v", call, err)
		}
		replies = append(replies, reply)
	}
	return replies
}

// wantExec checks the reply to a transaction.
func (c *client) wantExec(want any, calls ...[]string) {
	c.t.Helper()
	got, err := c.Transaction(calls...)
	if err != nil || fmt.Sprint(got) != fmt.Sprint(want) {
		c.t.Fatalf("EXEC of %.60q: got %v, %v, want %v", calls, got, err, want)
	}
}

// nextFrame returns the bytes of the next reply.
func (c *client) nextFrame() string {
	c.t.Helper()
	_ = c.SetReadDeadline(time.Now().Add(c.Timeout)) // the read reports a closed connection
	frame, err := compat.ReadFrame(c.In)
	if err != nil {
		c.t.Fatal(err)
	}
	return string(frame)
}

// infoField returns a field of a reply of INFO, or "".
func infoField(info any, name string) string {
	_, rest, _ := strings.Cut(fmt.Sprint(info), "\n"+name+":")
	value, _, _ := strings.Cut(rest, "\r")
	return value
}
