package recovery_test

import (
	"bytes"
	"io"
	"net"
	"strings"
	"testing"
)

// fillVersion6 logs a pipeline of transactions, single calls and a message, which share a request.
func fillVersion6(t *testing.T, addr string) {
	const pipeline = "CONFIG SET replicate-for redis-7.4+modules;INCR units;MULTI;INCR units;GET units;EXEC;" +
		"PUBLISH channel text;MULTI;RPUSH jobs two;RPOP jobs;EXEC;QUIT;"
	conn, err := net.Dial("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	if _, err := io.WriteString(conn, strings.ReplaceAll(pipeline, ";", "\r\n")); err != nil {
		t.Fatal(err)
	}
	if replies, err := io.ReadAll(conn); err != nil || bytes.ContainsRune(replies, '-') {
		t.Fatalf("%q, %v", replies, err)
	}
}
