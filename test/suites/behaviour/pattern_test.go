package behaviour

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"runtime"
	"strconv"
	"sync"
	"testing"
	"time"

	"redoubt/test/nodetest"
	"redoubt/test/tier"
)

// pattern is a building block of applications. It checks its invariant, and counts outcomes that no schedule may
// change.
type pattern struct {
	name string
	run  func(*crowd)
	want outcomes
}

var (
	limiterOutcomes = outcomes{"admitted": 100, "refused": 400}
	queueOutcomes   = outcomes{"producers done": crowdProducers, "satisfied": crowdConsumers}
)

var patterns = []pattern{
	{name: "fixed-window", run: fixedWindowLimiter, want: outcomes{"admitted": 100, "refused": 400, "windows": 1}},
	{name: "sliding-window", run: slidingWindowLimiter, want: limiterOutcomes},
	{name: "token-bucket", run: tokenBucketLimiter, want: limiterOutcomes},
	{name: "lock", run: expiringLock, want: outcomes{"held": 2 * crowdSize}},
	{name: "semaphore", run: timestampSemaphore, want: outcomes{"held": 3 * crowdSize}},
	{name: "optimistic-counter", run: optimisticCounter, want: outcomes{"satisfied": crowdSize}},
	{name: "plain-queue", run: plainQueue, want: queueOutcomes},
	{name: "reliable-queue", run: reliableQueue, want: queueOutcomes},
	{name: "delayed-queue", run: delayedQueue, want: queueOutcomes},
	{name: "consumer-group", run: consumerGroup, want: queueOutcomes},
	{name: "fan-out", run: fanOut, want: outcomes{"PUBLISH reaches 40": 50, "EVAL reaches 40": 50, "heard": 4000}},
	{name: "client-cache", run: trackedCache, want: outcomes{"current": crowdConsumers}},
}

func TestPatterns(t *testing.T) { inShapes(t, testPatterns) }

// TestPatternsOnRedis confirms that the expected outcomes are those of Redis.
func TestPatternsOnRedis(t *testing.T) {
	tier.E2E(t)
	testPatterns(t, redisAt(nodetest.Redis(t, "7.0").Addr))
}

func testPatterns(t *testing.T, d *deployment) {
	for _, p := range patterns {
		d.run(t, p.name, p.check)
	}
}

const crowdSize = 50

// outcomes counts what has happened to the clients of a pattern.
type outcomes map[string]int

// crowd is the clients of one run of a pattern.
type crowd struct {
	*deployment
	t        *testing.T
	members  []*crowdMember
	deadline time.Time // a client that is not done by then counts as starved
	failure  sync.Once

	mu       sync.Mutex
	outcomes outcomes
}

func (p pattern) check(t *testing.T, d *deployment) {
	c := &crowd{deployment: d, t: t, outcomes: outcomes{}}
	for i := range crowdSize {
		m := &crowdMember{crowd: c, conn: d.dial(t, i), id: i, random: rand.New(rand.NewPCG(1, uint64(i)))}
		m.conn.must("EXISTS", d.key(""))
		c.members = append(c.members, m)
	}
	c.deadline = time.Now().Add(4 * nodetest.Patience)
	p.run(c)
	if !maps.Equal(c.outcomes, p.want) {
		t.Errorf("the outcomes are %v, want %v", c.outcomes, p.want)
	}
}

func (c *crowd) close() {
	for _, m := range c.members {
		m.conn.Close()
	}
}

// first returns a connection for preparations and final checks.
func (c *crowd) first() *client { return c.members[0].conn }

// together runs work for all clients at once. The first failure ends all of them, and the test.
func (c *crowd) together(work func(*crowdMember)) {
	var running sync.WaitGroup
	for _, m := range c.members {
		running.Go(func() { work(m) })
	}
	running.Wait()
	if c.t.Failed() {
		c.t.FailNow()
	}
}

// count records an outcome, and returns how often it has occurred.
func (c *crowd) count(outcome string) int {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.outcomes[outcome]++
	return c.outcomes[outcome]
}

func (c *crowd) counted(outcome string) int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.outcomes[outcome]
}

// crowdMember is one client. Its methods are for the function that crowd.together runs.
type crowdMember struct {
	crowd  *crowd
	conn   *client
	id     int
	random *rand.Rand
}

func (m *crowdMember) name() string { return strconv.Itoa(m.id) }

func (m *crowdMember) require(holds bool, format string, args ...any) {
	if holds {
		return
	}
	m.crowd.failure.Do(func() {
		m.crowd.t.Errorf("%s, %s client %d: %s", m.crowd.shape, m.crowd.prefix, m.id, fmt.Sprintf(format, args...))
		m.crowd.close()
	})
	runtime.Goexit()
}

// checked returns a reply, which must not be an error.
func (m *crowdMember) checked(reply any, err error) any {
	m.require(err == nil, "%v", err)
	m.require(time.Now().Before(m.crowd.deadline), "the pattern does not come to its end")
	return reply
}

func (m *crowdMember) do(args ...string) any { return m.checked(m.conn.Do(args...)) }

// number returns the number in a string reply. Null stands for 0.
func (m *crowdMember) number(reply any) int {
	if reply == nil {
		return 0
	}
	n, err := strconv.Atoi(fmt.Sprint(reply))
	m.require(err == nil, "%v", err)
	return n
}

// backOff sleeps before a retry, as libraries do.
func (m *crowdMember) backOff() {
	time.Sleep(time.Duration(m.random.Int64N(int64(40 * time.Millisecond))))
}
