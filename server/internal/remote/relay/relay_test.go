package relay

import (
	"fmt"
	"io"
	"net"
	"testing"
	"testing/synctest"
)

type engineFunc func(to uint64, about []byte, secret bool) (func(net.Conn), error)

func (f engineFunc) Relay(to uint64, about []byte, secret bool) (func(net.Conn), error) {
	return f(to, about, secret)
}

func TestCall(t *testing.T) {
	echo := engineFunc(func(_ uint64, about []byte, secret bool) (func(net.Conn), error) {
		c, err := Accept(1, about, nil)
		if !c.IsCall() || c.Proto != 2 || c.RemoteAddr().String() != "client:1" || !c.IsTLS() || !secret {
			t.Errorf("the other node sees %+v, secret %v", c.Client, secret)
		}
		return func(conn net.Conn) { _, _ = io.Copy(conn, conn) }, err
	})
	reply, err := Call(echo, 2, Client{Addr: "client:1", TLS: true}, []byte("PING"))
	if string(reply) != "*1\r\n$4\r\nPING\r\n" || err != nil {
		t.Errorf("got %q, %v", reply, err)
	}
}

func TestCallAllLeavesOutSlowNodes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		engine := engineFunc(func(to uint64, _ []byte, _ bool) (func(net.Conn), error) {
			return func(conn net.Conn) {
				if to == 3 {
					<-t.Context().Done()
				}
				_, _ = fmt.Fprintf(conn, ":%d\r\n", to)
			}, nil
		})
		replies := CallAll(t.Context(), engine, []uint64{2, 3}, Client{}, [][]byte{[]byte("PING")})
		if len(replies) != 1 || replies[0].Int != 2 {
			t.Errorf("got %v", replies)
		}
	})
}
