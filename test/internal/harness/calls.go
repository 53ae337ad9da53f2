package harness

import (
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"
	"testing"
	"time"

	"redoubt/fsm"
	"redoubt/test/nodetest"
)

// Dial returns a connection that is closed when the test ends.
func Dial(t *testing.T, addr string) *nodetest.Conn {
	t.Helper()
	c, err := nodetest.Dial(addr)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	return c
}

// DialUntil connects to a node and retries until stop, when it returns nil.
func DialUntil(addr string, stop <-chan struct{}) *nodetest.Conn {
	for !Ended(stop) {
		if c, err := nodetest.Dial(addr); err == nil {
			return c
		}
		time.Sleep(10 * time.Millisecond)
	}
	return nil
}

// DoAll makes calls that must succeed.
func DoAll(t *testing.T, c *nodetest.Conn, calls ...[]string) {
	t.Helper()
	for _, call := range calls {
		if _, err := c.Do(call...); err != nil {
			t.Fatalf("%.200q: %v", call, err)
		}
	}
}

// Numbered appends each(0) to each(n-1) to a call.
func Numbered(n int, each func(i int) []string, call ...string) []string {
	for i := range n {
		call = append(call, each(i)...)
	}
	return call
}

// Info returns a numeric field of INFO, or -1 if the node does not answer.
func (p *Node) Info(name string) int {
	reply, err := p.Do("INFO", "everything")
	text, ok := reply.(string)
	if err != nil || !ok {
		return -1
	}
	for line := range strings.SplitSeq(text, "\r\n") {
		if value, found := strings.CutPrefix(line, name+":"); found {
			n, _ := strconv.Atoi(value)
			return n
		}
	}
	return -1
}

// MustAnswer compares a reply, as fmt.Sprint prints it.
func (p *Node) MustAnswer(want string, args ...string) {
	p.T.Helper()
	if got := fmt.Sprint(p.MustDo(args...)); got != want {
		p.T.Errorf("%q: got %s, want %s", args, got, want)
	}
}

// AwaitValue waits until a key has a value.
func (p *Node) AwaitValue(key, want string) {
	p.T.Helper()
	nodetest.Eventually(p.T, fmt.Sprintf("node %d has %s", p.ID, key), func() bool {
		got, _ := p.Do("GET", key)
		return got == want
	})
}

// AwaitReply repeats a call until its reply or error contains a text. It is for calls that an election may disturb.
func (p *Node) AwaitReply(text string, args ...string) {
	p.T.Helper()
	nodetest.Eventually(p.T, fmt.Sprintf("%v gets %s from node %d", args, text, p.ID), func() bool {
		return strings.Contains(fmt.Sprintln(p.Do(args...)), text)
	})
}

// AwaitKeyCount waits until the node serves reads, and checks how many of the keys exist.
func AwaitKeyCount(t *testing.T, p *nodetest.Process, want int, keys ...string) {
	t.Helper()
	var got any
	nodetest.Eventually(t, "the node serves keys", func() bool {
		var err error
		got, err = p.Do(append([]string{"EXISTS"}, keys...)...)
		return err == nil
	})
	if got != want {
		t.Fatalf("%v of %v exist, want %d", got, keys, want)
	}
}

// Refusal returns the error with which a node answers, or "".
func Refusal(p *Node, args ...string) string {
	if _, err := p.Do(args...); err != nil {
		return err.Error()
	}
	return ""
}

// WantRefusal returns a check that the result of a call is an error with a text.
func WantRefusal(t *testing.T, text string) func(any, error) {
	return func(reply any, err error) {
		t.Helper()
		if err == nil || !strings.Contains(err.Error(), text) {
			t.Errorf("got %v, %v, want an error with %q", reply, err, text)
		}
	}
}

// WebRequest makes an HTTP request without a body.
func WebRequest(t *testing.T, method, url string) (status int, body string) {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), method, url, http.NoBody)
	if err != nil {
		t.Fatal(err)
	}
	answer, err := nodetest.HTTPClient().Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer answer.Body.Close()
	text, _ := io.ReadAll(answer.Body)
	return answer.StatusCode, string(text)
}

// Request returns one call for an embedded node. Only GET counts as a read.
func Request(args ...string) *fsm.Request {
	var words [][]byte
	for _, a := range args {
		words = append(words, []byte(a))
	}
	return &fsm.Request{Calls: []fsm.Call{{Args: words, Read: args[0] == "GET"}}}
}
