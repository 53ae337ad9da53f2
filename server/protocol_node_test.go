package server_test

import (
	"bufio"
	"io"
	"strings"
	"testing"
)

// The engine encodes the elements of a read before the handlers of its transaction have run.
func TestProtocolChangesBetweenReads(t *testing.T) {
	n := startSmallNode(t)
	read := call("MGET", "a", "b")
	calls := read + call("HELLO", "3") + read
	for _, requests := range []string{calls, call("MULTI") + calls + call("EXEC")} {
		conn := n.dial()
		if _, err := io.WriteString(conn, requests+call("ECHO", "\x00")); err != nil {
			t.Fatal(err)
		}
		got, err := bufio.NewReader(conn).ReadString(0)
		if !strings.Contains(got, "*2\r\n$-1\r\n$-1\r\n%") || !strings.Contains(got, "*2\r\n_\r\n_\r\n$1") {
			t.Errorf("got %q, %v", got, err)
		}
	}
}

// Long replies are encoded in buffers that all clients share.
func TestLongRepliesBetweenShortOnes(t *testing.T) {
	n := startSmallNode(t)
	value := strings.Repeat("0123456789", 10)
	n.exchange(n.dial(), call("SET", "k", value), "+OK\r\n")
	requests := call("GET", "k") + call(strings.Fields("MGET"+strings.Repeat(" k none", 1000))...) + call("PING")
	replies := bulk(value) + "*2000\r\n" + strings.Repeat(bulk(value)+"$-1\r\n", 1000) + "+PONG\r\n"
	n.exchangeAll(4, strings.Repeat(requests, 5), strings.Repeat(replies, 5))
}
