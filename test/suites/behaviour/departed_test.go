package behaviour

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"redoubt/test/nodetest"
)

func (c *client) awaitValue(want any, args ...string) {
	c.t.Helper()
	nodetest.Eventually(c.t, fmt.Sprint(args, " returns ", want), func() bool {
		got, _ := c.Do(args...)
		return fmt.Sprint(got) == fmt.Sprint(want)
	})
}

// TestWritesBehindABlockedCallRun: a worker that has left takes no job, but the writes that it has sent are executed.
func TestWritesBehindABlockedCallRun(t *testing.T) {
	inShapes(t, func(t *testing.T, d *deployment) {
		c, worker := d.dial(t, 0), d.dial(t, 0)
		c.must("RPUSH", d.key("jobs"), "a")
		worker.postAll([]string{"BLPOP", d.key("empty"), "0"}, []string{"INCR", d.key("n")},
			[]string{"LPOP", d.key("jobs")}, []string{"WAIT", "9", "0"}, []string{"INCR", d.key("n")})
		time.Sleep(time.Second)
		worker.Close()
		c.awaitValue(2, "GET", d.key("n"))
		c.want(1, "LLEN", d.key("jobs"))
	}, backlogShapes)
}

// TestUnreadPipelineRunsToItsEnd has the node's replies fail while most of the pipeline has yet to be read.
func TestUnreadPipelineRunsToItsEnd(t *testing.T) {
	inShapes(t, func(t *testing.T, d *deployment) {
		c, writer := d.dial(t, 0), d.dial(t, 0)
		for _, p := range d.nodes() {
			p.Machine().Disk().Slow(time.Second)
			defer p.Machine().Disk().Repair()
		}
		const pipelines = 8
		for range pipelines {
			push := []string{"RPUSH", d.key("jobs"), strings.Repeat("x", 4000)}
			writer.postAll(push, []string{"INCR", d.key("n")}, []string{"CLIENT", "ID"})
			time.Sleep(time.Millisecond)
		}
		writer.Close()
		time.Sleep(4 * pipelines * time.Second)
		c.want(pipelines, "GET", d.key("n"))
	}, backlogShapes)
}

// isolate cuts all links between the nodes.
func (d *deployment) isolate() (heal func()) {
	var heals []func()
	for i, p := range d.nodes() {
		for _, other := range d.nodes()[:i] {
			link := p.LinkTo(other)
			link.Cut()
			heals = append(heals, link.Heal)
		}
	}
	return func() {
		for _, heal := range heals {
			heal()
		}
	}
}

// TestPopsWaitThroughAnOutage keeps calls in flight for longer than any timeout.
func TestPopsWaitThroughAnOutage(t *testing.T) {
	inShapes(t, func(t *testing.T, d *deployment) {
		c, jobs := d.dial(t, 0), d.key("jobs")
		pipelines := [][][]string{
			{{"LPOP", jobs}},
			{{"BLPOP", jobs, "1"}},
			{{"INCR", d.key("n")}, {"LPOP", jobs}},
			{{"EVAL", "return redis.call('LPOP', KEYS[1])", "1", jobs}},
			{{"MULTI"}, {"LRANGE", jobs, "0", "0"}, {"LTRIM", jobs, "1", "-1"}, {"EXEC"}},
		}
		c.must(append([]string{"RPUSH", jobs}, slices.Repeat([]string{"job"}, len(pipelines))...)...)
		c.must("SET", d.key("k"), "v")
		var workers []*client
		for range pipelines {
			workers = append(workers, d.dial(t, 0))
			workers[len(workers)-1].must("LLEN", jobs)
		}
		heal := d.isolate()
		for i, calls := range pipelines {
			workers[i].postAll(calls...)
		}
		c.post("DEL", d.key("k"))
		time.Sleep(time.Minute)
		if _, err := c.Receive(); !strings.HasPrefix(fmt.Sprint(err), "UNCERTAIN") {
			t.Errorf("a mere deletion: %v", err)
		}
		heal()
		left := len(pipelines)
		for i, calls := range pipelines {
			for range calls {
				reply, err := workers[i].Receive()
				if err != nil && !strings.HasPrefix(err.Error(), "CLUSTERDOWN") {
					t.Errorf("%v: %v", calls, err)
				}
				left -= strings.Count(fmt.Sprint(reply), "job") - strings.Count(fmt.Sprint(reply), "jobs")
			}
		}
		d.dial(t, 0).want(left, "LLEN", jobs)
	}, only("the proposals are pending at the leader, or forwarded", shapeLeader, shapeFollower))
}

// TestElectionKeepsUnawaitedWrites: only a writer that has waited for its reply may have sent the write elsewhere.
func TestElectionKeepsUnawaitedWrites(t *testing.T) {
	inShapes(t, func(t *testing.T, d *deployment) {
		heal := d.isolate()
		time.Sleep(5 * time.Second)
		send := func(key string, first ...[]string) *client {
			c := d.dial(t, 0)
			incr := []string{"INCR", d.key(key)}
			c.postAll(append(first, incr, []string{"CLIENT", "ID"}, incr)...)
			return c
		}
		send("prompt").Close()
		muted, impatient := send("muted", []string{"CLIENT", "REPLY", "OFF"}), send("impatient")
		time.Sleep(time.Second)
		muted.Close()
		impatient.Close()
		time.Sleep(time.Second)
		heal()
		d.dial(t, 0).awaitValue("[2 2 <nil>]", "MGET", d.key("prompt"), d.key("muted"), d.key("impatient"))
	}, only("the client's node has no leader", shapeFollower))
}
