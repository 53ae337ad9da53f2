package behaviour

import (
	"slices"
	"strconv"
	"sync/atomic"
)

// A limiter admits limiterQuota calls a day, so the duration of a test does not matter.
const limiterQuota = 100

func runLimiter(c *crowd, admits func(*crowdMember) bool) {
	c.together(func(m *crowdMember) {
		for range 10 {
			if admits(m) {
				m.require(c.count("admitted") <= limiterQuota, "more than %d calls are admitted", limiterQuota)
			} else {
				c.count("refused")
			}
		}
	})
}

func runScriptLimiter(c *crowd, script string) {
	runLimiter(c, func(m *crowdMember) bool {
		return m.do("EVAL", script, "1", c.key("limiter"), strconv.Itoa(limiterQuota)) == 1
	})
}

func fixedWindowLimiter(c *crowd) {
	key := c.key("limiter")
	runLimiter(c, func(m *crowdMember) bool {
		replies := m.checked(m.conn.Transaction([]string{"INCR", key}, []string{"EXPIRE", key, "86400", "NX"})).([]any)
		if replies[1] == 1 {
			c.count("windows")
		}
		return replies[0].(int) <= limiterQuota
	})
}

// slidingWindowLimiter relies on distinct times, which are the members of its set.
func slidingWindowLimiter(c *crowd) {
	runScriptLimiter(c, `
		local now = redis.call('TIME')
		redis.call('ZREMRANGEBYSCORE', KEYS[1], 0, now[1] - 86400)
		if redis.call('ZCARD', KEYS[1]) >= tonumber(ARGV[1]) then return 0 end
		redis.call('ZADD', KEYS[1], now[1], now[1] .. '.' .. now[2])
		redis.call('EXPIRE', KEYS[1], 86400)
		return 1`)
}

// tokenBucketLimiter relies on a time that never goes back, also for the refusals, which write nothing.
func tokenBucketLimiter(c *crowd) {
	runScriptLimiter(c, `
		local time = redis.call('TIME')
		local now = time[1] * 1e6 + time[2]
		local bucket = redis.call('HMGET', KEYS[1], 'tokens', 'at')
		local elapsed = now - (bucket[2] or now)
		if elapsed < 0 then return redis.error_reply('ERR the time has gone back') end
		local tokens = math.min(ARGV[1], (bucket[1] or ARGV[1]) + elapsed * ARGV[1] / 86400e6)
		if tokens < 1 then return 0 end
		redis.call('HSET', KEYS[1], 'tokens', tokens - 1, 'at', string.format('%.0f', now))
		return 1`)
}

// expiringLock guards a counter that its holders read and write with separate calls.
func expiringLock(c *crowd) {
	const unlock = `if redis.call('GET', KEYS[1]) == ARGV[1] then return redis.call('DEL', KEYS[1]) end return 0`
	lock, counter := c.key("lock"), c.keyInSlot(1, "counter")
	c.together(func(m *crowdMember) {
		for range 2 {
			for m.do("SET", lock, m.name(), "NX", "EX", "3600") == nil {
				m.backOff()
			}
			next := m.number(m.do("GET", counter)) + 1
			m.require(next == c.count("held"), "the lock has two holders at %d", next)
			m.do("SET", counter, strconv.Itoa(next))
			m.require(m.do("EVAL", unlock, "1", lock, m.name()) == 1, "the lock was lost")
		}
	})
}

// timestampSemaphore admits the clients with the oldest timestamps.
func timestampSemaphore(c *crowd) {
	const permits = 5
	const acquire = `
		local now = redis.call('TIME')
		redis.call('ZADD', KEYS[1], string.format('%d%06d', now[1], now[2]), ARGV[1])
		if redis.call('ZRANK', KEYS[1], ARGV[1]) < tonumber(ARGV[2]) then return 1 end
		redis.call('ZREM', KEYS[1], ARGV[1])
		return 0`
	holders := c.key("holders")
	c.together(func(m *crowdMember) {
		for range 3 {
			for m.do("EVAL", acquire, "1", holders, m.name(), strconv.Itoa(permits)) == 0 {
				m.backOff()
			}
			c.count("held")
			held := m.number(m.do("ZCARD", holders))
			m.require(held <= permits, "%d clients hold %d permits", held, permits)
			m.require(m.do("ZREM", holders, m.name()) == 1, "the permit was lost")
		}
	})
}

// optimisticCounter lets all clients compete until each has won several times.
func optimisticCounter(c *crowd) {
	counter := c.key("counter")
	var winsByNode [3]atomic.Int64
	c.together(func(m *crowdMember) {
		for wins := 0; c.counted("satisfied") < crowdSize; {
			m.do("WATCH", counter)
			next := m.number(m.do("GET", counter)) + 1
			if m.checked(m.conn.Transaction([]string{"SET", counter, strconv.Itoa(next)})) == nil {
				m.backOff()
				continue
			}
			winsByNode[m.id%3].Add(1)
			wins++
			if wins == 4 {
				c.count("satisfied")
			}
		}
	})
	wins := []int64{winsByNode[0].Load(), winsByNode[1].Load(), winsByNode[2].Load()}
	c.first().want(wins[0]+wins[1]+wins[2], "GET", counter)
	if c.shape == shapeSpread && slices.Max(wins) > 4*slices.Min(wins) {
		c.t.Errorf("the clients of the three nodes have won %v times", wins)
	}
}
