package request

import (
	"errors"
	"sync"
	"testing"

	"redoubt/fsm"
	"redoubt/internal/cluster/load"
	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/redis/resp"
)

// departed is the load.Origin of a client that has left.
type departed struct {
	embedder
	attention load.Attention
}

func (d departed) Attention() load.Attention { return d.attention }

func TestLockedKeysKeepWritesOfDepartedClients(t *testing.T) {
	for _, c := range []struct {
		line      string
		attention load.Attention
		want      error
		length    string
	}{
		{"RPUSH q b", load.Indifferent, nil, ":2"},
		{"RPUSH q b", load.GaveUp, nil, ":2"},
		{"DEL q", load.GaveUp, nil, ":0"},
		{"RPUSH q b", load.Killed, nodeinfo.ErrAbandoned, ":1"},
		{"LPOP q", load.GaveUp, nodeinfo.ErrSkipped, ":1"},
	} {
		n := newFakeNode(t, 0)
		n.must(clientRequest(n, "RPUSH q a"))
		release := sync.OnceFunc(lockKey(t, n, "q"))
		n.beforeReceive = func(<-chan struct{}) { release() }
		req := clientRequest(n, c.line)
		req.Origin = departed{attention: c.attention}
		req.Abandoned = func() bool { return true }
		err := n.Do(req)
		if length, _ := n.must(clientRequest(n, "LLEN q")); !errors.Is(err, c.want) || length != c.length {
			t.Errorf("%+v: %v, and the length is %s", c, err, length)
		}
	}
}

func TestWritesRunBehindSkippedCalls(t *testing.T) {
	n := newFakeNode(t, 0)
	req := clientRequest(n, "KEYS *", "LPOP q", "RPUSH q a")
	err := n.writer.execute(req, func(req *fsm.Request) outcome {
		if len(req.Replies) == 0 {
			return failure(nodeinfo.ErrSkipped)
		}
		return n.attemptNext(req)
	})
	if want := resp.Skipped.Text + "0 "; err != nil || texts(req) != want+want+"1 " {
		t.Errorf("%v: %s", err, texts(req))
	}
}
