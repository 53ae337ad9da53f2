package main

import (
	"fmt"
	"math"
	"slices"
	"strconv"
	"time"

	"redoubt/test/bench/load"
	"redoubt/test/nodetest"
)

// workload is what an application does with a server.
type workload struct {
	name    string
	unit    string // "job" or "call"
	count   int    // at full speed
	mark    mark   // for the rate of one node
	prepare func(addr string) error
	// run does n jobs at a rate, or at full speed if the rate is 0.
	run func(addr string, n int, rate float64) (load.Result, error)
	// done returns the number of jobs that the server has on record as done since prepare. It is nil if the server
	// keeps no record, and run itself has to notice lost jobs.
	done func(addr string) (int, error)
}

func (b *bench) workloads() []workload {
	calls := func(request load.Request) func(string, int, float64) (load.Result, error) {
		return func(addr string, n int, rate float64) (load.Result, error) {
			result, err := load.Run(b.ctx, load.Load{
				Addr:     addr,
				Conns:    markConns,
				Requests: n,
				Rate:     rate,
				Request:  request,
			})
			if err == nil && result.Nils > 0 {
				err = fmt.Errorf("%d replies were nil", result.Nils)
			}
			return result, err
		}
	}
	return []workload{
		{name: "asynq", unit: "job", count: 2400, mark: atLeast(0.8), run: b.runAsynq, done: asynqDone},
		{
			name:    "consumer group",
			unit:    "job",
			count:   4500,
			mark:    atLeast(0.7),
			prepare: createGroup,
			run:     b.runGroup,
			done:    groupDone,
		},
		{name: "BLPOP queue", unit: "job", count: 6000, run: b.runList},
		{name: "rate limiter", unit: "call", count: 12_000, run: calls(b.limiterCall()), done: b.limiterDone},
		{
			name:    "leaderboard",
			unit:    "call",
			count:   12_000,
			prepare: b.fillRanking,
			run:     calls(b.rankingCalls()),
			done:    b.rankingDone,
		},
	}
}

// fullRows returns the figures at full speed.
func (w workload) fullRows() []row {
	return []row{
		rateRow(w.name+": "+w.unit+"s a second", w.mark, mark{}),
		costRow(w.name+": CPU µs per "+w.unit, mark{}),
	}
}

// pacedRows returns the figures at a fixed rate.
func (w workload) pacedRows() []row {
	if w.unit == "job" {
		return latencyRows(w.name + ": µs from push to start")
	}
	return latencyRows(w.name + ": µs to the reply")
}

// jobs compares the systems under job queues, a rate limiter and a leaderboard.
func jobs(b *bench, t *table) error {
	list := slices.DeleteFunc(b.workloads(), func(w workload) bool { return !b.rows.MatchString(w.name) })
	if len(list) == 0 {
		return nil
	}
	paces := map[string][]float64{}
	c, err := b.contestWithPeers([]int{1, 3}, func(c *contest, all []contender) error {
		for _, w := range list {
			pace, err := c.measureWorkload(w, all)
			if err != nil {
				return fmt.Errorf("%s on %w", w.name, err)
			}
			paces[w.name] = append(paces[w.name], pace)
		}
		return nil
	})
	if err != nil {
		return err
	}
	c.begin(t, "Jobs",
		fmt.Sprintf("asynq has %d producers, and %d servers of %d workers that poll every %v while the queue "+
			"is empty; its default of a second would hide the server. The consumer group has %d producers, and as "+
			"many consumers that read and acknowledge one job at a time. The BLPOP queue has as many of both on "+
			"one list. The rate limiter is a script of two calls. "+
			"The leaderboard gets ZINCRBY, ZREVRANK and the top ten of %s players in turns. Both have %d "+
			"connections. Rates and CPU times, which are those of all nodes together, are at full speed. "+
			"Latencies are at half the rate of the slowest system, and count from when a job or call was due.",
			asynqProducers, asynqServers, asynqConcurrency,
			asynqPoll, groupClients,
			whole(b.players()), markConns))
	for _, w := range list {
		c.report(t, w.fullRows()...)
		for _, r := range w.pacedRows() {
			r.suffix = ", at " + whole(median(paces[w.name])) + " a second"
			c.report(t, r)
		}
	}
	return nil
}

// measureWorkload runs a workload on all contenders at full speed, and then at a pace that all of them can sustain.
func (c *contest) measureWorkload(w workload, all []contender) (pace float64, err error) {
	full := inTurns(c.count(w.count, 30))
	pace = math.Inf(1)
	var able []contender
	err = each(all, func(s contender) error {
		if err := s.reset(w.prepare); err != nil {
			return err
		}
		run := func(addr string) (load.Result, error) { return w.run(addr, full, 0) }
		if err := c.record(s, run, w.fullRows()...); err != nil {
			return err
		}
		pace = min(pace, c.latest(w.fullRows()[0].name, s.entrant)/2)
		able = append(able, s)
		return nil
	})
	if err != nil {
		return 0, err
	}
	paced := inTurns(int(pace*c.duration(400*time.Millisecond, 0).Seconds()) + 1)
	return pace, each(able, func(s contender) error {
		run := func(addr string) (load.Result, error) { return w.run(addr, paced, pace) }
		if err := c.record(s, run, w.pacedRows()...); err != nil {
			return err
		}
		return w.verify(s, full+paced)
	})
}

// verify fails unless the server has n jobs on record, so that work that was refused or lost can't pass for speed.
func (w workload) verify(s contender, n int) error {
	if w.done == nil {
		return nil
	}
	addr, err := s.addr()
	if err != nil {
		return err
	}
	done, err := w.done(addr)
	if err == nil && done != n {
		err = fmt.Errorf("the server has done %d %ss of %d", done, w.unit, n)
	}
	return err
}

// limiterScript counts the calls of a user in a fixed window, and returns whether this one is within the limit.
const limiterScript = `local calls = redis.call('INCR', KEYS[1])
redis.call('PEXPIRE', KEYS[1], ARGV[2], 'NX')
if calls > tonumber(ARGV[1]) then return 0 end
return 1`

func (b *bench) users() int { return b.count(keyCount, 10) }

// limiterCall allows 100 calls in an hour, so that no counter expires before limiterDone reads it.
func (b *bench) limiterCall() load.Request {
	return load.Call(load.Random(uint64(b.users())), "EVAL", limiterScript, "1", "user:#", "100", "3600000")
}

func (b *bench) limiterDone(addr string) (int, error) {
	call := []string{"MGET"}
	for user := range b.users() {
		call = append(call, fmt.Sprintf("user:%012d", user))
	}
	return sumOfReply(addr, call...)
}

// sumOfReply adds up those elements of a reply that are whole numbers.
func sumOfReply(addr string, call ...string) (sum int, err error) {
	reply, err := nodetest.Do(addr, readyTimeout, call...)
	list, _ := reply.([]any)
	for _, item := range list {
		text, _ := item.(string)
		n, _ := strconv.Atoi(text) // all else gives 0
		sum += n
	}
	return sum, err
}

const (
	ranking = "ranking"
	// rankingTurn is the number of calls that the leaderboard makes in turns. One of them adds a point.
	rankingTurn = 3
)

// inTurns rounds a number of calls up to whole turns.
func inTurns(n int) int { return (n + rankingTurn - 1) / rankingTurn * rankingTurn }

// players is a multiple of fillElements.
func (b *bench) players() int { return b.count(keyCount/fillElements, 1) * fillElements }

// fillRanking gives each player their number as a score.
func (b *bench) fillRanking(addr string) error {
	words := []string{"ZADD", ranking}
	for range fillElements {
		words = append(words, "#", "player:#")
	}
	_, err := load.Run(b.ctx, load.Load{
		Addr:     addr,
		Conns:    4,
		Depth:    4,
		Requests: b.players() / fillElements,
		Request:  load.Call(func(i uint64) uint64 { return i / 2 }, words...),
	})
	return err
}

func (b *bench) rankingCalls() load.Request {
	players := load.Random(uint64(b.players()))
	return load.Interleave(load.Call(players, "ZINCRBY", ranking, "1", "player:#"),
		load.Call(players, "ZREVRANK", ranking, "player:#"),
		load.Call(nil, "ZREVRANGE", ranking, "0", "9", "WITHSCORES"))
}

func (b *bench) rankingDone(addr string) (int, error) {
	points, err := sumOfReply(addr, "ZRANGE", ranking, "0", "-1", "WITHSCORES")
	return (points - b.players()*(b.players()-1)/2) * rankingTurn, err
}
