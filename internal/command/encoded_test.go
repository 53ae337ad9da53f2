package command

import (
	"bytes"
	"fmt"
	"strings"
	"testing"

	"redoubt/fsm"
	"redoubt/internal/cluster/gate"
	"redoubt/internal/redis/resp"
)

// TestEncodedReplies compares the replies that reads encode early with those that they return as values: outside the
// log, between writes, and when they are deferred for lack of memory.
func TestEncodedReplies(t *testing.T) {
	for _, longText := range []int{300, 120_000} { // with the longer texts, replies are streamed
		n := newNodes(t, gate.Next, nil, nil)
		var fill [][]string
		names := " missing h"
		for i := range 200 {
			name := fmt.Sprint("name", i)
			text := name + strings.Repeat("x", i)
			if i%20 == 7 {
				text += strings.Repeat("y", longText)
			}
			names += " " + name
			fill = append(fill, []string{"SET", name, text}, []string{"HSET", "h", name, text},
				[]string{"RPUSH", "l", text}, []string{"SADD", "s", name},
				[]string{"ZADD", "z", fmt.Sprint(float64(i) / 3), text},
				[]string{"XADD", "x", "*", name, text, "more", name}[:5+i/50%2*2])
		}
		n.write(fill...)
		for _, line := range []string{
			"HGETALL h", "HKEYS h", "HSCAN h 0 COUNT 500", "HMGET h" + names, "MGET" + names, "LRANGE l 0 -1",
			"SMEMBERS s", "SSCAN s 0 COUNT 500", "ZRANGE z 0 -1 WITHSCORES", "ZSCAN z 0 COUNT 500", "XRANGE x - +",
			"XREVRANGE x + - COUNT 150", "XREAD STREAMS x 0", "XINFO STREAM x FULL COUNT 60",
			"EVAL_RO return(redis.call('HGETALL','h')) 0",
		} {
			for proto := 2; proto <= 3; proto++ {
				n.compareEncoded(line, proto)
			}
		}
	}
}

func (n *nodes) compareEncoded(line string, proto int) {
	n.t.Helper()
	request := func(proto int) *fsm.Request {
		req := &fsm.Request{Users: fsm.Unchecked}
		req.Calls = []fsm.Call{{Args: bytesOf(strings.Fields(line)...), Read: true}}
		req.Protocol = proto
		return req
	}
	read := func(req *fsm.Request) resp.Reply {
		if _, err := n.asked.fsm.Read(req, 0); err != nil {
			n.t.Fatal(err)
		}
		return req.Replies[0]
	}
	values, early := read(request(0)), read(request(proto))
	if isWhole := values.Memory() < resp.PartBytes; isWhole && early.Memory() >= values.Memory() {
		n.t.Errorf("%.30s takes %d bytes, and %d as values", line, early.Memory(), values.Memory())
	}
	replies := []resp.Reply{early}
	for _, room := range []bool{true, strings.HasPrefix(line, "EVAL")} { // a script cannot be deferred
		req := request(proto)
		req.Calls = append(req.Calls, fsm.Call{Args: bytesOf("INCR", "n")})
		req.Room = func(_, _ int64) bool { return room }
		replies = append(replies, n.do(req)[0])
	}
	want := values.Append(nil, proto)
	for i, reply := range replies {
		if got := reply.Append(nil, proto); !bytes.Equal(got, want) {
			n.t.Errorf("%.30s in RESP%d, way %d: got %.80q, want %.80q", line, proto, i, got, want)
		}
	}
}

// All nodes count the replies to writes, and sessions store them, so their form must not depend on the client.
func TestRepliesToWritesStayValues(t *testing.T) {
	n := newNodes(t, gate.Next, nil, nil)
	n.write([]string{"RPUSH", "l", "a", "b"})
	req := &fsm.Request{Users: fsm.Unchecked, Calls: []fsm.Call{
		{Args: bytesOf("LPOP", "l", "2")}, {Args: bytesOf("EVAL", "return {1, 2}", "0")},
	}}
	req.Protocol = 3
	for i, reply := range n.do(req) {
		if len(reply.Elems) != 2 {
			t.Errorf("%s has %d elements", req.Calls[i].Args[0], len(reply.Elems))
		}
	}
}
