package behaviour

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"redoubt/test/nodetest"
)

// TestWorkers checks what the workers of a queue rely on.
func TestWorkers(t *testing.T) {
	inShapes(t, func(t *testing.T, d *deployment) {
		d.run(t, "full queue", fullQueueIsNeverEmpty)
		d.run(t, "pipelines", waitersAreServedWithinPipelines)
		d.run(t, "stop", stopClosesBlockedWorker)
	})
}

func fullQueueIsNeverEmpty(t *testing.T, d *deployment) {
	const rounds = 5
	queue, workers := d.key("queue"), make([]*client, 20)
	for i := range workers {
		workers[i] = d.dial(t, i)
	}
	workers[0].must(append([]string{"RPUSH", queue}, slices.Repeat([]string{"job"}, rounds*len(workers))...)...)
	for range rounds {
		for _, w := range workers {
			w.post("BLPOP", queue, "0.001")
		}
		for _, w := range workers {
			w.wantNext([]string{queue, "job"})
		}
	}
	workers[0].want(nil, "BLPOP", queue, "0.001")
}

// blockedWorker returns a connection of the first client, once it waits in a call.
func blockedWorker(t *testing.T, d *deployment, args ...string) *client {
	t.Helper()
	w, observer := d.dial(t, 0), d.dial(t, 0)
	id := fmt.Sprint(w.must("CLIENT", "ID"))
	w.post(args...)
	nodetest.Eventually(t, "the worker is blocked", func() bool {
		return strings.Contains(fmt.Sprint(observer.must("CLIENT", "LIST", "ID", id)), "flags=b")
	})
	return w
}

func waitersAreServedWithinPipelines(t *testing.T, d *deployment) {
	if d.shape == shapeMoving || d.shape == shapeRelayed {
		return // a waiter is in no queue while it follows its slot, and relayed connections may end at different nodes
	}
	const entry = "[[@ [[1-0 [f v]]]]]"
	producer := d.dial(t, 0)
	for i, c := range []struct{ wait, add, remove, want string }{
		{"BLPOP @ 0", "RPUSH @ job", "DEL @", "[@ job]"},
		{"BLPOP @ 0", "RPUSH @ job", "LPOP @", "[@ job]"},
		{"BZPOPMIN @ 0", "ZADD @ 1 job", "ZREM @ job", "[@ job 1]"},
		{"XREAD BLOCK 0 STREAMS @ $", "XADD @ 1 f v", "DEL @", entry},
		{"XREAD BLOCK 0 STREAMS @ $", "XADD @ MAXLEN 1 1 f v", "XADD @ MAXLEN 1 2 f v", entry},
	} {
		withKey := strings.NewReplacer("@", d.key(strconv.Itoa(i))).Replace
		words := func(call string) (args []string) {
			for word := range strings.FieldsSeq(call) {
				args = append(args, withKey(word))
			}
			return args
		}
		w := blockedWorker(t, d, words(c.wait)...)
		_, err := producer.Write(append(nodetest.Command(words(c.add)...), nodetest.Command(words(c.remove)...)...))
		if err != nil {
			t.Fatal(err)
		}
		w.wantNext(withKey(c.want))
	}
}

func stopClosesBlockedWorker(t *testing.T, d *deployment) {
	if d.shape == shapeMoving {
		return // the node that stops drives the moves
	}
	w := blockedWorker(t, d, "BLPOP", d.key("queue"), "0")
	d.node(0).Signal(syscall.SIGTERM)
	reply, err := w.Receive()
	if !errors.Is(err, io.EOF) {
		t.Errorf("got %v, %v instead of the end of the connection", reply, err)
	}
	d.node(0).Kill()
}

// TestLateWorkersGetLargeJobs pops far more than maxmemory-clients before any worker reads.
func TestLateWorkersGetLargeJobs(t *testing.T) {
	inShapes(t, func(t *testing.T, d *deployment) {
		queue := d.key("queue")
		job := strings.Repeat("j", 8<<20)
		producer := d.dial(t, 0)
		pops := slices.Repeat([][][]string{
			{{"LPOP", queue}},
			{{"BLPOP", queue, "0"}},
			{{"EVAL", "return redis.call('LPOP', KEYS[1])", "1", queue}},
			{{"MULTI"}, {"LPOP", queue}, {"EXEC"}},
		}, 3)
		workers := make([]*client, len(pops))
		for i, calls := range pops {
			producer.must("RPUSH", queue, job)
			workers[i] = d.dial(t, 0)
			for _, call := range calls {
				workers[i].post(call...)
			}
		}
		nodetest.Eventually(t, "all jobs are taken", func() bool { return producer.must("LLEN", queue) == 0 })
		for i, calls := range pops {
			var reply any
			var err error
			for range calls {
				reply, err = workers[i].Receive()
			}
			if err != nil || !strings.Contains(fmt.Sprint(reply), job) {
				t.Errorf("%q has lost its job: %v", calls, err)
			}
		}
	}, withFlags("--maxmemory-clients=8mb"), selected(shapeSingle, shapeRouted))
}
