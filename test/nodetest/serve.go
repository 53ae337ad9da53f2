package nodetest

import (
	"bufio"
	"fmt"
	"net"
	"strings"
	"testing"
)

// Serve starts a server on loopback that answers each command with the result of reply, in RESP. It may be called for
// several connections at a time.
func Serve(t testing.TB, reply func(args []any) string) (addr string) {
	t.Helper()
	ln, err := Listen("127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = ln.Close() })
	go func() {
		for {
			conn, err := ln.Accept()
			if err != nil {
				return
			}
			go func() {
				defer conn.Close()
				for c := NewConn(conn); ; {
					command, err := c.Receive() // a request has the form of an array reply
					args, ok := command.([]any)
					if err != nil || !ok {
						return
					}
					if _, err := conn.Write([]byte(reply(args))); err != nil {
						return
					}
				}
			}()
		}
	}()
	return ln.Addr().String()
}

// FakeMaster starts a server that answers PSYNC with some bytes, and then sends nothing more.
func FakeMaster(t *testing.T, sync string) (addr string) {
	t.Helper()
	ln, err := Listen("127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = ln.Close() })
	serve := func(conn net.Conn) {
		defer conn.Close()
		bare := false // the command has no arguments, as when the node finds out whether it may use it
		for lines := bufio.NewScanner(conn); lines.Scan(); {
			if strings.HasPrefix(lines.Text(), "*") {
				bare = lines.Text() == "*1"
			}
			if bare && (lines.Text() == "REPLCONF" || lines.Text() == "PSYNC") {
				fmt.Fprint(conn, "-ERR wrong number of arguments\r\n")
				continue
			}
			fmt.Fprint(conn, map[string]string{
				"INFO": "$0\r\n\r\n", "listening-port": "+OK\r\n", "eof": "+OK\r\n",
				"version": "-ERR Unrecognized REPLCONF option\r\n", "PSYNC": sync,
			}[lines.Text()])
		}
	}
	go func() {
		for conn, err := ln.Accept(); err == nil; conn, err = ln.Accept() {
			go serve(conn)
		}
	}()
	return ln.Addr().String()
}
