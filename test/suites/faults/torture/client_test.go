package torture_test

import (
	"errors"
	"fmt"
	"io"
	"math/rand"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"redoubt/test/nodetest"
)

// replyTimeout is far longer than a node may take to reply. A request without a reply by then counts as forgotten.
const replyTimeout = 40 * time.Second

// conn is a client connection that returns replies as text.
type conn struct{ *nodetest.Conn }

func dial(addr string) (*conn, error) {
	c, err := nodetest.Dial(addr)
	if err != nil {
		return nil, err
	}
	return &conn{c}, nil
}

// pipeline sends the commands in one write, so that the node executes them as one request, and returns the replies.
func (c *conn) pipeline(commands [][]string) ([]string, error) {
	if err := c.SetDeadline(time.Now().Add(replyTimeout)); err != nil {
		return nil, err
	}
	var out []byte
	for _, args := range commands {
		out = append(out, nodetest.Command(args...)...)
	}
	if _, err := c.Write(out); err != nil {
		return nil, err
	}
	replies := make([]string, len(commands))
	for i := range replies {
		var err error
		if replies[i], err = c.reply(); err != nil {
			return nil, err
		}
	}
	return replies, nil
}

func (c *conn) do(args ...string) (string, error) {
	replies, err := c.pipeline([][]string{args})
	if err != nil {
		return "", err
	}
	return replies[0], nil
}

// reply reads one reply and returns it as text, such as +OK, !ERR..., :1, $value, (nil) or [$a (nil)].
func (c *conn) reply() (string, error) {
	line, err := c.Line()
	if err != nil {
		return "", err
	}
	switch line[0] {
	case '+', ':':
		return line, nil
	case '-':
		return "!" + line[1:], nil
	}
	n, err := strconv.Atoi(line[1:])
	switch {
	case err != nil:
		return "", fmt.Errorf("reply %q: %w", line, err)
	case n < 0:
		return "(nil)", nil
	case line[0] == '$':
		data := make([]byte, n+2)
		_, err := io.ReadFull(c.In, data)
		return "$" + string(data[:n]), err
	case line[0] == '*':
		parts := make([]string, n)
		for i := range parts {
			if parts[i], err = c.reply(); err != nil {
				return "", err
			}
		}
		return "[" + strings.Join(parts, " ") + "]", nil
	}
	return "", fmt.Errorf("reply %q", line)
}

// operation is one request of a client and its outcome. Its JSON form is in the files of failed histories.
type operation struct {
	Client, Node     int
	Group            string
	Seen             string // the last transfer that a transaction with WATCH has read; "": there was no WATCH
	Commands         [][]string
	Replies          []string
	Unknown          bool  // it may or may not have been executed, and may still be after Return
	Call, Return     int64 // in ns since the start of the run, monotonic
	CallMS, ReturnMS int64 // in ms since the epoch
}

func (op *operation) String() string {
	var b strings.Builder
	for i, args := range op.Commands {
		if i > 0 {
			b.WriteString("; ")
		}
		b.WriteString(strings.Join(args, " "))
		if !op.Unknown {
			b.WriteString(" -> " + op.Replies[i])
		}
	}
	if op.Unknown {
		b.WriteString(" -> ?")
	}
	return fmt.Sprintf("node %d: %s", op.Node, b.String())
}

// readOnly reports whether the operation changes nothing.
func (op *operation) readOnly() bool {
	return op.isCopy() || !slices.ContainsFunc(op.Commands, func(args []string) bool {
		return !slices.Contains([]string{"GET", "MGET", "STRLEN", "EXISTS", "PTTL", "LRANGE", "MULTI", "EXEC"}, args[0])
	})
}

// outcome returns the replies that show whether the operation was executed. For a transaction that is EXEC's alone. Of
// requests that take several attempts, a part may be refused.
func (op *operation) outcome() []string {
	switch {
	case op.Commands[0][0] == "MULTI", isBurn(op.Commands[0]):
		return op.Replies[len(op.Replies)-1:]
	case op.isCopy():
		return op.Replies[1:2]
	}
	return op.Replies
}

// notExecuted reports whether the reply guarantees that the request was not executed and never will be. See "Errors
// that clients may see" in docs/reference/errors.md, and nodeinfo.ErrorReply.
func notExecuted(reply string) bool {
	return strings.HasPrefix(reply, "!CLUSTERDOWN ") || strings.HasPrefix(reply, "!LOADING ") ||
		strings.HasPrefix(reply, "!EXECABORT ") || strings.HasPrefix(reply, "!BUSY ") ||
		slotsMove && strings.HasPrefix(reply, "!TRYAGAIN ") || reply == "!ERR Server is shutting down"
}

func uncertain(reply string) bool { return strings.HasPrefix(reply, "!UNCERTAIN ") }

// outcomeCounts counts operations by their outcome.
type outcomeCounts struct {
	done, failed, unknown, forgotten atomic.Int64
	aborted                          atomic.Int64 // transactions aborted by WATCH
	torn                             atomic.Int64 // transactions whose first half was refused
	retried                          atomic.Int64 // retries of ONCE calls
	taken                            atomic.Int64 // list elements taken by blocking calls
	wrong                            atomic.Int64 // wrong replies to SESSION OPEN, which is in no history
}

// client is a client of one node. It sends one request at a time.
type client struct {
	id      int
	node    *node
	load    *workload
	reads   bool // it only reads, so that it is never blocked by a write that waits for a leader
	rnd     *rand.Rand
	start   time.Time
	conn    *conn
	history []*operation

	nodes   []*node // the nodes that ONCE calls are retried on
	session bool    // the client's session for ONCE is open
	number  int     // of the last ONCE call
}

// run sends requests until stop is closed. The history omits requests that were refused: if one of them takes effect
// after all, the history is not linearizable. It also omits reads without a reply.
func (c *client) run(stop <-chan struct{}) {
	defer c.hangUp()
	for n := 0; ; n++ {
		select {
		case <-stop:
			return
		case <-time.After(time.Duration(c.rnd.Intn(50)) * time.Millisecond): // limits the load on the machine
		}
		if c.reads {
			c.perform(c.load.recent(c.rnd))
			continue
		}
		token := fmt.Sprintf("%02d-%05d;", c.id, n)
		if group, commands := c.load.next(c.rnd, token); commands != nil {
			c.perform(group, commands)
		} else {
			c.load.steps(c, group, groupKeys(group), token)
		}
	}
}

func (c *client) hangUp() {
	if c.conn != nil {
		c.conn.Close()
		c.conn = nil
	}
}

// connect connects to the node unless there is a connection, and reports whether there is one now.
func (c *client) connect() bool {
	if c.conn == nil {
		var err error
		if c.conn, err = dial(c.node.Addr); err != nil {
			c.conn = nil
			time.Sleep(20 * time.Millisecond) // the node is down: nothing was sent
			return false
		}
	}
	return true
}

// perform sends one request and records its outcome.
func (c *client) perform(group string, commands [][]string) {
	c.attempt(&operation{Group: group, Commands: commands})
}

func (c *client) begin(op *operation) {
	op.Client = c.id
	op.CallMS = time.Now().UnixMilli()
	op.Call = int64(time.Since(c.start))
}

func (c *client) end(op *operation) {
	op.Node = c.node.ID
	op.Return = int64(time.Since(c.start))
	op.ReturnMS = time.Now().UnixMilli()
}

func (c *client) attempt(op *operation) {
	if !c.connect() {
		return
	}
	c.begin(op)
	var err error
	op.Replies, err = c.send(op.Commands)
	c.end(op)
	switch {
	case err != nil:
		if errors.Is(err, os.ErrDeadlineExceeded) {
			c.load.counts.forgotten.Add(1)
		}
		c.hangUp()
		op.Unknown = true
	case slices.ContainsFunc(op.outcome(), uncertain):
		op.Unknown = true
	case !slices.ContainsFunc(op.outcome(), func(r string) bool { return !notExecuted(r) }):
		c.load.counts.failed.Add(1)
		return
	}
	if !op.Unknown {
		c.recordReply(op)
		return
	}
	c.load.counts.unknown.Add(1)
	if !op.readOnly() {
		c.load.retire(op.Group)
		c.history = append(c.history, op)
	}
}

// recordReply records an operation that got a definite reply.
func (c *client) recordReply(op *operation) {
	c.load.counts.done.Add(1)
	c.node.served.Add(1)
	switch name := op.Commands[0][0]; {
	case op.Seen != "" && op.outcome()[0] == "(nil)":
		c.load.counts.aborted.Add(1)
	case (name == "BLPOP" || name == "BLMOVE") && !timedOut(op.Commands[0], op.Replies[0]):
		c.load.counts.taken.Add(1)
	}
	c.history = append(c.history, op)
}
