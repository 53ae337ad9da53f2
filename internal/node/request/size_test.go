package request

import (
	"errors"
	"strconv"
	"strings"
	"testing"

	"redoubt/fsm"
	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/redis/unit"
)

// repeatedCall returns a call of the words of head, followed by count times the arguments.
func repeatedCall(n *fakeNode, head string, count int, args ...[]byte) fsm.Call {
	c := clientCall(n, head)
	for range count {
		c.Args = append(c.Args, args...)
	}
	return c
}

func TestOversizedWritesAreNotLogged(t *testing.T) {
	n := newFakeNode(t, 0)
	one, megabyte := []byte("1"), make([]byte, 1<<20)
	manyKeys := clientCall(n, "MSET k 1")
	for i := range 660_000 {
		manyKeys.Args = append(manyKeys.Args, strconv.AppendInt(nil, int64(i), 10), one)
	}
	tooLarge := fsm.ErrUnitBytes(fsm.SizeLimit(0)).Text
	for _, c := range []fsm.Call{
		manyKeys,
		repeatedCall(n, "MSETNX k 1", 129, one, megabyte),
		repeatedCall(n, "HSET k f 1", 129, one, megabyte),
		repeatedCall(n, "SADD k 1", 129, megabyte),
		repeatedCall(n, "RPUSH k 1", 129, megabyte),
		repeatedCall(n, "ZADD k 1 m", 65, one, megabyte),
	} {
		req := clientRequest(n, "INCR before", "PING", "INCR after")
		req.Calls[1] = c
		n.must(req)
		if name := string(c.Args[0]); req.Replies[1].Text != tooLarge || n.logged[name] != 0 {
			t.Errorf("%s was logged %d times, and got %q", name, n.logged[name], req.Replies[1].Text)
		}
	}

	half := repeatedCall(n, "LPUSH k 1", 65, megabyte)
	marked := &fsm.Request{Users: fsm.Unchecked, Calls: []fsm.Call{half, half, clientCall(n, "INCR after")}}
	markTransaction(marked.Calls[:2])
	n.must(marked)
	err := n.Do(&fsm.Request{Users: fsm.Unchecked, Calls: []fsm.Call{half, half}, Atomic: true})
	refusal, _ := errors.AsType[nodeinfo.Refusal](err)
	aborted := strings.HasPrefix(texts(marked), unit.Begins.Refusal(refusal.Reply).Text)
	if !aborted || refusal.Reply.Text != tooLarge || n.logged["LPUSH"] != 0 {
		t.Errorf("transactions were logged %d times, and got %q and %v", n.logged["LPUSH"], texts(marked), err)
	}
	n.expect("6 7 ", "INCRBY before 0", "INCRBY after 0")
}

func TestNamesBeyondTheMemoryAreRefused(t *testing.T) {
	n := newFakeNode(t, 0)
	n.admission.nameMemory = 80 << 20
	for _, c := range []struct {
		line    string
		size    int
		refusal string
	}{
		{"INCR key", 2 << 20, ""},
		{"INCR key", 3 << 20, "over 2097152 can only be read, renamed or deleted"},
		{"DEL key", 6 << 20, ""},
		{"RENAME key short", 6 << 20, ""},
		{"DEL key", 7 << 20, "give each node 85 MB of memory"},
	} {
		req := clientRequest(n, c.line)
		req.Calls[0].Args[1] = make([]byte, c.size)
		got := ""
		if refusals := n.admission.refuseOversized(req, req.Calls, nil); refusals != nil {
			got = refusals[0].Text
		}
		if (got == "") != (c.refusal == "") || !strings.Contains(got, c.refusal) {
			t.Errorf("%s with a name of %d bytes gets %q", c.line, c.size, got)
		}
	}
}

func TestStoredBytes(t *testing.T) {
	n := newFakeNode(t, 0)
	for line, want := range map[string]int64{
		"MSET a 1 b 2":      4 + 2*fsm.RowOverhead,
		"MSET a 1 a 2":      4 + fsm.RowOverhead,
		"MSETEX 2 a 1 b 2":  5 + 2*fsm.RowOverhead,
		"DEL a b":           0,
		"PFADD a b":         0,
		"SUNIONSTORE a b c": 0,
		"EVAL return 1 a b": 0,
	} {
		if got := n.admission.storedBytes(clientRequest(n, line).Calls); got != want {
			t.Errorf("%s: got %d, want %d", line, got, want)
		}
	}
}
