package behaviour

import (
	"bytes"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"

	"redoubt/test/nodetest"
)

// incrementer sends pipelines of INCR until it is ended or its connection closes, and checks each reply.
type incrementer struct {
	count  atomic.Int64
	ending atomic.Bool
	done   sync.WaitGroup
	closed bool
}

func startIncrementer(t *testing.T, c *client, key string, depth int) *incrementer {
	w := &incrementer{}
	w.done.Go(func() {
		for !w.ending.Load() {
			_, _ = c.Write(bytes.Repeat(nodetest.Command("INCR", key), depth)) // a failure shows in the replies
			for i := range depth {
				reply, err := c.Receive()
				if _, refused := err.(nodetest.ReplyError); err != nil && !refused && i == 0 {
					w.closed = true
					return
				}
				if reply != int(w.count.Add(1)) {
					t.Errorf("call %d of a pipeline on %s: got %v, %v, want %d", i, key, reply, err, w.count.Load())
					return
				}
			}
		}
	})
	t.Cleanup(func() { w.end() })
	nodetest.Eventually(t, "the client writes", func() bool { return w.count.Load() > 50 })
	return w
}

// end reports whether the connection is still open.
func (w *incrementer) end() (open bool) {
	w.ending.Store(true)
	w.done.Wait()
	return !w.closed
}

// A pipeline is either answered as a whole or not executed, so a client may repeat it.
func TestGracefulStopCutsNoPipeline(t *testing.T) {
	inShapes(t, func(t *testing.T, d *deployment) {
		writers := map[string]*incrementer{}
		for _, depth := range []int{1, 10, 1000} {
			key := d.key(fmt.Sprint(depth))
			writers[key] = startIncrementer(t, d.dial(t, 0), key, depth)
		}
		d.node(0).Stop()
		d.node(0).Start()
		for key, w := range writers {
			w.end()
			if got := d.node(0).MustDo("GET", key); got != fmt.Sprint(w.count.Load()) {
				t.Errorf("%v writes of %s were executed, and %d answered", got, key, w.count.Load())
			}
		}
	}, selected(shapeLeader, shapeRelayed, shapeRouted))
}

// The node that serves a relayed worker stops, and the worker's own node cannot take it back.
func TestStopOfServingNodeCutsNoPipeline(t *testing.T) {
	inShapes(t, func(t *testing.T, d *deployment) {
		worker := d.dial(t, 0)
		serving := d.cluster.Nodes[worker.must("CLIENT", "ID").(int)%clientIDNodes-1]
		witness := dialAddr(t, serving.Addr)
		witness.post("BLPOP", "jobs", "0")
		serving.Signal(syscall.SIGTERM)
		_, _ = witness.Receive() // the stop has begun when the connection ends
		_, _ = worker.Write(append(nodetest.Command("INCR", "done"), nodetest.Command("BLPOP", "jobs", "0")...))
		reply, err := worker.Receive()
		if err == nil {
			t.Errorf("the first call was executed: %v", reply)
		}
		serving.Kill()
	}, only("the client needs another node to serve it", shapeRelayed))
}

func TestGracefulStopOfAnotherShard(t *testing.T) {
	inShapes(t, func(t *testing.T, d *deployment) {
		w := startIncrementer(t, d.dial(t, 0), d.key("n"), 5)
		owner := d.shards.Owner(d.key("n")).Nodes[0]
		owner.Stop()
		owner.Start()
		before := w.count.Load()
		nodetest.Eventually(t, "the client writes again", func() bool { return w.count.Load() > before || t.Failed() })
	}, only("the client needs a guest", shapeRouted))
}

func TestGracefulStopAnswersWait(t *testing.T) {
	inShapes(t, func(t *testing.T, d *deployment) {
		c := d.dial(t, 0)
		c.must("SET", d.key("k"), "v")
		c.post("WAIT", "99", "0")
		nodetest.Eventually(t, "the client waits", func() bool {
			return strings.Contains(fmt.Sprint(d.node(0).MustDo("CLIENT", "LIST")), "flags=b")
		})
		d.node(0).Stop()
		d.node(0).Start()
		reply, err := c.Receive()
		if _, isCount := reply.(int); !isCount {
			t.Errorf("got %v, %v, want the number of replicas", reply, err)
		}
	}, selected(shapeLeader, shapeRouted))
}

func TestRelayedClientsReturn(t *testing.T) {
	inShapes(t, func(t *testing.T, d *deployment) {
		other := dialAddr(t, d.cluster.Nodes[0].Addr)
		checks := []func(){relayIdleClient(t, d, other), relayBlockedClients(t, d, other), relaySubscriber(t, d)}
		writer, watcher := startIncrementer(t, d.dial(t, 0), "n", 100), d.dial(t, 0)
		watcher.must("WATCH", "w")
		other.must("SET", "w", "changed")
		awaitRelayed := func(count string) {
			nodetest.Eventually(t, count+" clients are relayed", func() bool {
				return infoField(d.node(0).MustDo("INFO", "clients"), "relayed_clients") == count
			})
		}
		d.logFilter.Release()
		awaitRelayed("1")
		watcher.must("MULTI")
		watcher.want(nil, "EXEC")
		awaitRelayed("0")
		if !writer.end() {
			t.Error("a busy client was disconnected")
		}
		for _, check := range checks {
			check()
		}
		for _, p := range d.cluster.Nodes[:2] {
			p.Kill()
		}
		watcher.want("PONG", "PING")
	}, only("only relayed clients return", shapeRelayed))
}

func relayIdleClient(t *testing.T, d *deployment, other *client) (check func()) {
	other.must("ACL", "SETUSER", "ann", "on", ">secret", "~k", "+@all")
	c := d.dial(t, 0)
	c.must("HELLO", "3", "AUTH", "ann", "secret", "SETNAME", "pooled")
	c.must("SELECT", "2")
	c.must("CLIENT", "TRACKING", "ON")
	id := fmt.Sprint(c.must("CLIENT", "ID"))
	return func() {
		c.wantNext([]any{"invalidate", nil})
		entry := fmt.Sprint(other.must("CLIENT", "LIST", "ID", id))
		for _, field := range []string{"name=pooled", "db=2", "user=ann", "resp=3", "flags=t"} {
			if !strings.Contains(entry, field) {
				t.Errorf("%s is missing in %q", field, entry)
			}
		}
	}
}

func relayBlockedClients(t *testing.T, d *deployment, other *client) (check func()) {
	worker, reader := d.dial(t, 0), d.dial(t, 0)
	worker.post("BLPOP", "jobs", "1000")
	worker.post("ECHO", "behind")
	reader.post("XREAD", "BLOCK", "0", "STREAMS", "stream", "$")
	nodetest.Eventually(t, "both wait", func() bool {
		return strings.Count(fmt.Sprint(other.must("CLIENT", "LIST")), "flags=b") == 2
	})
	return func() {
		other.must("RPUSH", "jobs", "job")
		worker.wantNext([]any{"jobs", "job"})
		worker.wantNext("behind")
		other.must("XADD", "stream", "1-1", "f", "v")
		reader.wantNext([]any{[]any{"stream", []any{[]any{"1-1", []any{"f", "v"}}}}})
	}
}

// relaySubscriber has a subscriber whose messages never pause. They come from two nodes and from the log.
func relaySubscriber(t *testing.T, d *deployment) (check func()) {
	c := d.dial(t, 0)
	c.must("PSUBSCRIBE", "news*")
	var ending atomic.Bool
	var publishers sync.WaitGroup
	logged := []string{"EVAL", "redis.call('INCR', 'sent') return redis.call('PUBLISH', ARGV[1], ARGV[2])", "0"}
	for i, call := range [][]string{{"PUBLISH"}, {"PUBLISH"}, logged} {
		publisher := dialAddr(t, d.cluster.Nodes[i%2].Addr)
		publishers.Go(func() {
			for n := 0; !ending.Load(); n++ {
				if _, err := publisher.Do(append(call, fmt.Sprint("news", i), fmt.Sprint(n))...); err != nil {
					return
				}
			}
		})
	}
	return func() {
		ending.Store(true)
		publishers.Wait()
		d.node(0).MustDo(append(logged, "news", "0")...)
		for next := map[any]int{}; next["news"] == 0; {
			reply, err := c.Receive()
			m, _ := reply.([]any)
			if len(m) != 4 || m[3] != fmt.Sprint(next[m[2]]) {
				t.Fatalf("got %v, %v after %v", reply, err, next)
			}
			next[m[2]]++
		}
	}
}
