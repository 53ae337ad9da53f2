package embedding_test

import (
	"strings"
	"testing"
	"time"

	"redoubt"
	"redoubt/fsm"
	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/command"
)

// request makes a request. Each call is a text of words.
func request(calls ...string) *fsm.Request {
	req := &fsm.Request{Users: fsm.Unchecked}
	for _, call := range calls {
		var args [][]byte
		for word := range strings.FieldsSeq(call) {
			args = append(args, []byte(word))
		}
		req.Calls = append(req.Calls, fsm.Call{Args: args, Read: call[0] == 'G'})
	}
	return req
}

// begun executes a request with BeginWrite, and waits for its end.
func begun(t *testing.T, n *redoubt.Node, req *fsm.Request) error {
	t.Helper()
	done := make(chan error, 1)
	if got := n.Engine().BeginWrite(req, func(err error) { done <- err }); got != nodeinfo.Later {
		t.Fatalf("a write is begun: %v", got)
	}
	select {
	case err := <-done:
		return err
	case <-time.After(time.Minute):
		t.Fatal("nobody tells what became of a write")
		return nil
	}
}

// TestWithoutWaiting: TryRead and BeginWrite execute a request as Do does, or leave it alone.
func TestWithoutWaiting(t *testing.T) {
	t.Parallel()
	nodes := cluster(t, 3, nil)
	for _, n := range nodes {
		if got := text(n, "SET", "key", "value"); got != "OK" {
			t.Fatal(got)
		}
	}
	for _, n := range nodes {
		req := request("SET key other", "GET key", "INCR key")
		if err := begun(t, n, req); err != nil {
			t.Fatal(err)
		}
		if string(req.Replies[1].Bytes) != "other" || !req.Replies[2].IsError() {
			t.Errorf("replies: %v", req.Replies)
		}
		before := n.View()
		got := n.Engine().TryRead(request("GET key"), false, func(error) {})
		if before.Role == "follower" && n.View().Term == before.Term && got != nodeinfo.MustWait {
			t.Errorf("a node that does not lead has to ask: %v", got)
		}
	}
	for _, n := range nodes {
		if err := n.Close(); err != nil {
			t.Error(err)
		}
		engine := n.Engine()
		if engine.TryRead(request("GET key"), false, nil) != nodeinfo.MustWait ||
			engine.BeginWrite(request("SET key x"), nil) != nodeinfo.MustWait {
			t.Error("a closed node begins something")
		}
	}
}

// TestTryReadSeesWrites reads while another goroutine writes, so that some reads have to wait. The node is alone, so it
// remains the leader.
func TestTryReadSeesWrites(t *testing.T) {
	n := cluster(t, 1, nil)[0]
	stop, stopped := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(stopped)
		for {
			select {
			case <-stop:
				return
			default:
				n.Do(background, "INCR", "n")
			}
		}
	}()
	defer func() {
		close(stop)
		<-stopped
	}()
	seen := map[nodeinfo.Progress]int{}
	last := int64(0)
	for end := time.Now().Add(time.Minute); seen[nodeinfo.Done] < 200 && time.Now().Before(end); {
		at, _ := n.Do(background, "INCR", "n").Int()
		req, ready := request("GET n"), make(chan error, 1)
		got := n.Engine().TryRead(req, false, func(err error) { ready <- err })
		seen[got]++
		if got == nodeinfo.Later {
			if err := <-ready; err != nil {
				t.Fatal(err)
			}
			got = n.Engine().TryRead(req, true, nil)
			seen[got]++
		}
		if got != nodeinfo.Done {
			continue // the lease has to be renewed
		}
		now, _ := fsm.ParseInt(req.Replies[0].Bytes)
		if now < at || now < last {
			t.Fatalf("%d was read after %d had been written and %d read", now, at, last)
		}
		last = now
	}
	if seen[nodeinfo.Done] < 200 {
		t.Errorf("progress of reads: %v", seen)
	}
}

// TestReadsFromMemory: TryRead leaves a row that is not in memory to Do.
func TestReadsFromMemory(t *testing.T) {
	cfg := redoubt.Config{DataDir: t.TempDir(), RaftListen: "127.0.0.1:0", CacheBytes: 1 << 20}
	n := open(t, cfg)
	if got := text(n, "SET", "key", "value"); got != "OK" {
		t.Fatal(got)
	}
	if err := n.Close(); err != nil {
		t.Fatal(err)
	}
	n = open(t, cfg)
	if got := text(n, "GET", "none"); got != "(nil)" { // from now on it leads, and soon it has its lease
		t.Fatal(got)
	}
	eventually(t, "Do has read the row into memory", func() bool {
		req := request("GET key")
		got := n.Engine().TryRead(req, false, func(error) {})
		if got != nodeinfo.Done {
			if len(req.Replies) > 0 || text(n, "GET", "key") != "value" {
				t.Fatalf("the request that was left alone has %v", req.Replies)
			}
			return false
		}
		return string(req.Replies[0].Bytes) == "value"
	})
}

// TestWithoutWaitingWithin: BeginWrite keeps to the limit of the data set.
func TestWithoutWaitingWithin(t *testing.T) {
	n := open(t, redoubt.Config{DataDir: t.TempDir(), RaftListen: "127.0.0.1:0", MaxMemory: 1 << 20})
	eventually(t, "the limit is known", func() bool { return n.Engine().Memory().MaxMemory > 0 })
	value := strings.Repeat("x", 64<<10)
	full := false
	for i := 0; i < 100 && !full; i++ {
		done := make(chan error, 1)
		req := &fsm.Request{
			Users: fsm.Unchecked,
			Calls: []fsm.Call{{Args: [][]byte{[]byte("APPEND"), []byte("key"), []byte(value)}}},
		}
		switch n.Engine().BeginWrite(req, func(err error) { done <- err }) {
		case nodeinfo.Later:
			if err := <-done; err != nil {
				t.Fatal(err)
			}
		case nodeinfo.MustWait:
			full = true
			if err := n.Engine().Do(req); err != nil || req.Replies[0].Text != command.OutOfMemory.Text {
				t.Errorf("Do returns %v, %v", req.Replies, err)
			}
		}
	}
	if !full {
		t.Error("the data set has no limit")
	}
	if err := begun(t, n, request("DEL key")); err != nil {
		t.Error(err)
	}
}
