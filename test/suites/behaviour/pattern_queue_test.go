package behaviour

import (
	"fmt"
	"strconv"
	"strings"
	"sync"
)

// The first clients of a crowd produce, and the others consume.
const (
	crowdProducers = 10
	crowdConsumers = crowdSize - crowdProducers
)

// runJobs lets producers add jobs until every consumer has had several, so it does not end if a consumer starves. Each
// job has to be taken once.
func runJobs(c *crowd, add func(m *crowdMember, job string), take func(*crowdMember) string) {
	const last = "last"
	var pending sync.Map
	produce := func(m *crowdMember) {
		for i := 0; c.counted("satisfied") < crowdConsumers; i++ {
			job := fmt.Sprint(m.id, "-", i)
			pending.Store(job, true)
			add(m, job)
		}
		if c.count("producers done") == crowdProducers {
			for i := range crowdConsumers {
				add(m, fmt.Sprint(last, i))
			}
		}
	}
	consume := func(m *crowdMember) {
		for taken := 1; ; taken++ {
			job := take(m)
			if strings.HasPrefix(job, last) {
				return
			}
			_, ok := pending.LoadAndDelete(job)
			m.require(ok, "the job %q is taken twice", job)
			if taken == 4 {
				c.count("satisfied")
			}
		}
	}
	c.together(func(m *crowdMember) {
		if m.id < crowdProducers {
			produce(m)
		} else {
			consume(m)
		}
	})
	for job := range pending.Range {
		c.t.Fatalf("the job %v is lost", job)
	}
}

// plainQueue first works off a backlog with the shortest timeout, and then waits for jobs.
func plainQueue(c *crowd) {
	const each = 8
	queue := c.key("queue")
	backlog := []string{"RPUSH", queue}
	for i := range each * crowdSize {
		backlog = append(backlog, strconv.Itoa(i))
	}
	c.first().must(backlog...)
	c.together(func(m *crowdMember) {
		previous := -1
		for range each {
			popped, ok := m.do("BLPOP", queue, "0.001").([]any)
			m.require(ok, "the queue is called empty beside its backlog")
			job := m.number(popped[1])
			m.require(job > previous, "the job %d comes after %d", job, previous)
			previous = job
		}
	})
	runJobs(c, func(m *crowdMember, job string) { m.do("RPUSH", queue, job) },
		func(m *crowdMember) string { return m.do("BLPOP", queue, "0").([]any)[1].(string) })
}

func reliableQueue(c *crowd) {
	queue, working := c.key("queue"), c.key("working")
	runJobs(c, func(m *crowdMember, job string) { m.do("LPUSH", queue, job) }, func(m *crowdMember) string {
		job := m.do("BLMOVE", queue, working, "RIGHT", "LEFT", "0").(string)
		m.require(m.do("LREM", working, "0", job) == 1, "the job %s is not in the working list once", job)
		return job
	})
	c.first().want(0, "EXISTS", queue, working)
}

// delayedQueue has a key for each job that expires halfway through its delay, and so tells whether the job is early.
func delayedQueue(c *crowd) {
	const schedule = `
		local now = redis.call('TIME')
		redis.call('SET', KEYS[2], 1, 'PX', 25)
		return redis.call('ZADD', KEYS[1], string.format('%.0f', now[1] * 1e6 + now[2] + 50000), ARGV[1])`
	const takeDue = `
		local now = redis.call('TIME')
		local job = redis.call('ZRANGEBYSCORE', KEYS[1], 0, string.format('%d%06d', now[1], now[2]), 'LIMIT', 0, 1)[1]
		if job then redis.call('ZREM', KEYS[1], job) end
		return job`
	queue := c.key("queue")
	runJobs(c, func(m *crowdMember, job string) { m.do("EVAL", schedule, "2", queue, c.key(job), job) },
		func(m *crowdMember) string {
			for {
				if job, ok := m.do("EVAL", takeDue, "1", queue).(string); ok {
					// A move keeps the remaining lifetime of a key, so it postpones the expiry by its own duration.
					m.require(c.shape == shapeMoving || m.do("EXISTS", c.key(job)) == 0, "the job %s is early", job)
					return job
				}
				m.backOff()
			}
		})
	c.first().want(0, "EXISTS", queue)
}

func consumerGroup(c *crowd) {
	stream := c.key("stream")
	c.first().must("XGROUP", "CREATE", stream, "group", "0", "MKSTREAM")
	runJobs(c, func(m *crowdMember, job string) { m.do("XADD", stream, "*", "job", job) }, func(m *crowdMember) string {
		streams := m.do("XREADGROUP", "GROUP", "group", m.name(), "COUNT", "1", "BLOCK", "0", "STREAMS",
			stream, ">").([]any)
		entries := streams[0].([]any)[1].([]any)
		entry := entries[0].([]any)
		m.require(m.do("XACK", stream, "group", entry[0].(string)) == 1, "the entry %v is not pending", entry)
		return entry[1].([]any)[1].(string)
	})
	c.first().want("[]", "XPENDING", stream, "group", "-", "+", "1")
}
