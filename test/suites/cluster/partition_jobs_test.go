package cluster_test

import (
	"fmt"
	"maps"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"redoubt/test/internal/harness"
	"redoubt/test/nodetest"
)

// jobs runs producers and blocked consumers on all nodes. There are three kinds of jobs: moved with BLMOVE,
// popped with BLPOP, and read by a consumer group with XREADGROUP.
type jobs struct {
	t                       *testing.T
	c                       harness.Nodes
	noMore, enough          chan struct{}
	producing, consuming    sync.WaitGroup
	moved, popped, streamed []*producer
	movers                  []*consumer
	poppers                 []*popper
	readers                 []*groupReader
	pushed, taken           atomic.Int64
}

func startJobs(t *testing.T, c harness.Nodes) *jobs {
	t.Helper()
	j := &jobs{t: t, c: c, noMore: make(chan struct{}), enough: make(chan struct{})}
	// The request timeout is short, so the outcome of a call may be unknown. The next one tells that the group exists.
	c.Leader(t).AwaitReply("BUSYGROUP", "XGROUP", "CREATE", "work", "group", "0", "MKSTREAM")
	produce := func(kind *[]*producer, p *harness.Node, push ...string) {
		from := &producer{push: push, pause: 30 * time.Millisecond}
		*kind = append(*kind, from)
		j.producing.Go(func() { from.run(p.Addr, fmt.Sprint("p", p.ID), j.noMore, &j.pushed) })
	}
	for _, p := range c {
		produce(&j.moved, p)
		produce(&j.popped, p, "RPUSH", "tasks")
		produce(&j.streamed, p, "XADD", "work", "*", "job")
		to := &consumer{list: fmt.Sprint("got:", p.ID)}
		j.movers = append(j.movers, to)
		j.consuming.Go(func() {
			if err := to.run(p.Addr, int64(p.ID), j.enough, &j.taken); err != nil {
				t.Error(err)
			}
		})
		for range 2 {
			pop := &popper{}
			j.poppers = append(j.poppers, pop)
			j.consuming.Go(func() { pop.run(p.Addr, j.enough) })
		}
		read := &groupReader{name: fmt.Sprint("reader", p.ID)}
		j.readers = append(j.readers, read)
		j.consuming.Go(func() { read.run(p.Addr, j.enough) })
	}
	return j
}

// finish waits until all jobs are taken and checks where each of them is.
func (j *jobs) finish() {
	j.t.Helper()
	close(j.noMore)
	j.producing.Wait()
	nodetest.Eventually(j.t, "all jobs are taken", func() bool {
		moved, err := j.c[0].Do("LLEN", "jobs")
		popped, err2 := j.c[0].Do("LLEN", "tasks")
		pending, err3 := j.c[0].Do("XPENDING", "work", "group")
		all, err4 := j.c[0].Do("XLEN", "work")
		return err == nil && err2 == nil && err3 == nil && err4 == nil && moved == 0 && popped == 0 &&
			pending.([]any)[0] == all
	})
	close(j.enough)
	j.consuming.Wait()
	checkJobs(j.t, j.c[0], j.moved, j.movers)
	j.checkPopped()
	j.checkStreamed()
}

// popper takes jobs from a list. If the reply to a BLPOP is lost, so is its job.
type popper struct {
	got     []string
	unknown int
}

func (p *popper) run(addr string, stop <-chan struct{}) {
	l := &reconnectingConn{addr: addr}
	defer l.close()
	for l.dialUntil(stop) {
		reply, err := l.do("BLPOP", "tasks", "1")
		if job, ok := reply.([]any); ok {
			p.got = append(p.got, job[1].(string))
		}
		if harness.Outcome(err) == "unknown" {
			p.unknown++
		}
	}
}

// checkPopped checks that every pushed job was popped exactly once. A job may be missing for each BLPOP with
// an unknown outcome.
func (j *jobs) checkPopped() {
	j.t.Helper()
	times := map[string]int{}
	unknown, missing := 0, 0
	for _, p := range j.poppers {
		unknown += p.unknown
		for _, job := range p.got {
			times[job]++
		}
	}
	for job, outcome := range outcomes(j.popped) {
		n := times[job]
		if n > 1 || n > 0 && outcome == "not done" {
			j.t.Errorf("pushing %s was %s, and it was popped %d times", job, outcome, n)
		}
		if n == 0 && outcome == "done" {
			missing++
		}
		delete(times, job)
	}
	if missing > unknown || len(times) > 0 {
		j.t.Errorf("%d jobs are missing, with %d pops of unknown outcome; popped but never pushed: %v",
			missing, unknown, times)
	}
	j.t.Logf("BLPOP: %d jobs, %d lost with the replies to pops, %d pops of unknown outcome",
		len(outcomes(j.popped)), missing, unknown)
}

// outcomes merges the outcomes of all producers' jobs.
func outcomes(all []*producer) map[string]string {
	out := map[string]string{}
	for _, p := range all {
		maps.Copy(out, p.outcomes)
	}
	return out
}

// groupReader reads entries as a consumer of a group. It never acknowledges them, so that XPENDING shows at
// the end which consumer received each entry.
type groupReader struct {
	name string
	got  []string // of the entries
}

func (r *groupReader) run(addr string, stop <-chan struct{}) {
	l := &reconnectingConn{addr: addr}
	defer l.close()
	for l.dialUntil(stop) {
		reply, _ := l.do("XREADGROUP", "GROUP", "group", r.name, "COUNT", "5", "BLOCK", "1000", "STREAMS", "work", ">")
		if streams, ok := reply.([]any); ok {
			for _, entry := range streams[0].([]any)[1].([]any) {
				r.got = append(r.got, entry.([]any)[0].(string))
			}
		}
	}
}

// checkStreamed checks that every job was added exactly once, and that every entry was delivered to exactly
// one consumer.
func (j *jobs) checkStreamed() {
	j.t.Helper()
	p := j.c[0]
	owner := map[string]string{}
	for _, entry := range p.MustDo("XPENDING", "work", "group", "-", "+", "1000000").([]any) {
		owner[entry.([]any)[0].(string)] = entry.([]any)[1].(string)
	}
	given := map[string]bool{}
	for _, r := range j.readers {
		for _, id := range r.got {
			if given[id] || owner[id] != r.name {
				j.t.Errorf("%s was given %s, which was given before (%v) or is pending for %q",
					r.name, id, given[id], owner[id])
			}
			given[id] = true
		}
	}
	added := map[string]int{}
	for _, entry := range p.MustDo("XRANGE", "work", "-", "+").([]any) {
		added[entry.([]any)[1].([]any)[1].(string)]++
	}
	for job, outcome := range outcomes(j.streamed) {
		if n := added[job]; n > 1 || outcome != "unknown" && (n == 1) != (outcome == "done") {
			j.t.Errorf("adding %s was %s, and it was added %d times", job, outcome, n)
		}
	}
	j.t.Logf("XREADGROUP: %d entries, %d lost with the replies to calls", len(owner), len(owner)-len(given))
}
