package nodetest

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"strconv"
	"strings"
	"testing"
	"time"
)

// Conn is a client connection with nothing between the test and the bytes.
type Conn struct {
	net.Conn
	In      *bufio.Reader
	Timeout time.Duration // of each reply
}

// ReplyError is an error that the server answered with.
type ReplyError string

func (e ReplyError) Error() string { return string(e) }

// NotExecuted reports whether the error is one after which a call may be sent again: there was no leader, or the node
// lacked a part of the log.
func (e ReplyError) NotExecuted() bool {
	return strings.HasPrefix(string(e), "CLUSTERDOWN") || strings.HasPrefix(string(e), "LOADING")
}

// Dial connects to a node.
func Dial(addr string) (*Conn, error) {
	timeout := 2 * time.Second
	if strings.HasPrefix(addr, "127.") {
		// loopback answers at once, so only a pause of this process could use up the time
		timeout = Patience
	}
	c, err := DialTCP(context.Background(), addr, timeout)
	if err != nil {
		return nil, err
	}
	return NewConn(c), nil
}

// NewConn makes a client connection of one that was opened in another way, such as by TLS.
func NewConn(c net.Conn) *Conn { return &Conn{c, bufio.NewReader(c), Patience} }

// Close closes the connection, if there is one. There is nothing to do about an error.
func (c *Conn) Close() {
	if c != nil {
		_ = c.Conn.Close()
	}
}

// Sockets returns both ends of a TCP connection, which are closed when the test ends.
func Sockets(t testing.TB) (server *net.TCPConn, client net.Conn) {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	if client, err = net.Dial("tcp", ln.Addr().String()); err != nil {
		t.Fatal(err)
	}
	conn, err := ln.Accept()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		client.Close()
		conn.Close()
	})
	return conn.(*net.TCPConn), client
}

// Command returns the bytes of a command in RESP.
func Command(args ...string) []byte {
	b := fmt.Appendf(nil, "*%d\r\n", len(args))
	for _, a := range args {
		b = fmt.Appendf(b, "$%d\r\n%s\r\n", len(a), a)
	}
	return b
}

// Do sends a command and returns its reply as Receive does.
func (c *Conn) Do(args ...string) (any, error) {
	if err := c.Send(args...); err != nil {
		return nil, err
	}
	return c.Receive()
}

// Do runs one command on a connection of its own.
func Do(addr string, timeout time.Duration, args ...string) (any, error) {
	c, err := Dial(addr)
	if err != nil {
		return nil, err
	}
	defer c.Close()
	c.Timeout = timeout
	return c.Do(args...)
}

// DoInTime is Do for a cluster that has trouble: a command that was not executed, since there was no leader or the node
// was behind, is sent again.
func (c *Conn) DoInTime(args ...string) (any, error) {
	return InTime(func() (any, error) { return c.Do(args...) })
}

// InTime repeats a call for as long as it is certainly not executed.
func InTime(call func() (any, error)) (any, error) {
	for deadline := time.Now().Add(Patience); ; time.Sleep(10 * time.Millisecond) {
		reply, err := call()
		if answer := ReplyError(""); !errors.As(err, &answer) || !answer.NotExecuted() || time.Now().After(deadline) {
			return reply, err
		}
	}
}

// Send sends a command and does not wait for its reply.
func (c *Conn) Send(args ...string) error {
	_, err := c.Write(Command(args...))
	return err
}

// Receive reads one reply: a string, an int, nil or a []any, of a map keys and values in turn. The error is a
// ReplyError, or that of the connection. Of the types of RESP3, pushes and sets are a []any, and the others their text.
func (c *Conn) Receive() (any, error) {
	if err := c.SetReadDeadline(time.Now().Add(c.Timeout)); err != nil {
		return nil, err
	}
	line, err := c.Line()
	if err != nil {
		return nil, err
	}
	switch line[0] {
	case '+', ',', '#', '(':
		return line[1:], nil
	case '-':
		return nil, ReplyError(line[1:])
	case '_':
		return nil, nil
	}
	n, err := strconv.Atoi(line[1:])
	switch {
	case err != nil:
		return nil, fmt.Errorf("reply %q: %w", line, err)
	case line[0] == ':':
		return n, nil
	case n < 0:
		return nil, nil
	case line[0] == '$' || line[0] == '=':
		data := make([]byte, n+2)
		_, err := io.ReadFull(c.In, data)
		return string(data[:n]), err
	case line[0] == '%':
		n *= 2
	case line[0] != '*' && line[0] != '~' && line[0] != '>':
		return nil, fmt.Errorf("reply %q", line)
	}
	out := make([]any, n)
	for i := range out {
		if out[i], err = c.Receive(); err != nil {
			return nil, err
		}
	}
	return out, nil
}

// Line reads one line without its end.
func (c *Conn) Line() (string, error) {
	line, err := c.In.ReadString('\n')
	if err == nil && line == "\r\n" {
		err = errors.New("an empty line")
	}
	return strings.TrimSuffix(line, "\r\n"), err
}

// Transaction sends MULTI, the calls and EXEC at once, and returns EXEC's reply.
func (c *Conn) Transaction(calls ...[]string) (any, error) {
	buf := Command("MULTI")
	for _, call := range calls {
		buf = append(buf, Command(call...)...)
	}
	if _, err := c.Write(append(buf, Command("EXEC")...)); err != nil {
		return nil, err
	}
	var reply any
	var failed error
	for range len(calls) + 2 {
		var err error
		if reply, err = c.Receive(); err != nil {
			if answer := ReplyError(""); !errors.As(err, &answer) {
				return nil, err
			}
			failed = err
		}
	}
	return reply, failed
}
