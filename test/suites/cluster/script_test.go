package cluster_test

import (
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"redoubt/raftnode"
	"redoubt/test/internal/harness"
	"redoubt/test/nodetest"
	"redoubt/test/tier"
)

const (
	transferScript = `local have = tonumber(redis.call('get', KEYS[1]) or '0')
local sum = tonumber(ARGV[1])
if have < sum then return 0 end
redis.call('decrby', KEYS[1], sum)
redis.call('incrby', KEYS[2], sum)
redis.call('incr', KEYS[3])
return 1`
	totalScript = `local sum = 0 for _, k in ipairs(KEYS) do sum = sum + tonumber(redis.call('get', k)) end return sum`
)

// scriptSHA loads a script through a node and returns its SHA.
func scriptSHA(t *testing.T, p *harness.Node, text string) string {
	t.Helper()
	return p.MustDo("SCRIPT", "LOAD", text).(string)
}

// transfers is a client that moves money with EVALSHA until stop and counts the outcomes.
type transfers struct {
	done, unknown int
	problem       error
}

func (w *transfers) run(addr, sha, counter string, stop <-chan struct{}, progress *atomic.Int64) {
	var c *nodetest.Conn
	for n := 0; !harness.Ended(stop); n++ {
		if c == nil {
			c = harness.DialUntil(addr, stop)
			if c == nil {
				return
			}
		}
		from, to := fmt.Sprint("account:", n%5), fmt.Sprint("account:", (n*3+1)%5)
		if from == to {
			continue
		}
		time.Sleep(harness.Pace)
		reply, err := c.Do("EVALSHA", sha, "3", from, to, counter, "1")
		var refused nodetest.ReplyError
		switch {
		case err == nil:
			if reply == int64(1) || fmt.Sprint(reply) == "1" {
				w.done++
			}
			progress.Add(1)
			continue
		case errors.As(err, &refused) && strings.HasPrefix(string(refused), "NOSCRIPT"):
			w.problem = err
			return
		case errors.As(err, &refused) && !strings.HasPrefix(string(refused), "UNCERTAIN"):
			continue // not executed
		}
		w.unknown++
		c.Close()
		c = nil
	}
}

// TestScriptsAndKills moves money with a script through all nodes while leaders are killed. The sum must stay
// the same in every read, every acknowledged transfer must be executed exactly once, and the script must stay
// loaded.
func TestScriptsAndKills(t *testing.T) {
	tier.E2E(t)
	t.Parallel()
	const accounts, each = 5, 100
	c := harness.StartCluster(t)
	keys := []string{"EVALSHA", scriptSHA(t, c[1], totalScript), fmt.Sprint(accounts)}
	for i := range accounts {
		name := fmt.Sprint("account:", i)
		c[0].MustDo("SET", name, fmt.Sprint(each))
		keys = append(keys, name)
	}
	sha := scriptSHA(t, c[0], transferScript)
	stop := make(chan struct{})
	var progress atomic.Int64
	var wg sync.WaitGroup
	var all []*transfers
	for _, p := range c {
		w := &transfers{}
		all = append(all, w)
		wg.Go(func() {
			w.run(p.Addr, sha, fmt.Sprint("count:", p.ID), stop, &progress)
		})
	}
	for range 3 {
		harness.AwaitProgress(t, &progress, 50)
		victim := c.Leader(t)
		victim.Kill()
		for _, p := range c.Others(victim) {
			nodetest.Eventually(t, "the sum is read", func() bool {
				sum, err := p.Do(keys...)
				if err == nil && fmt.Sprint(sum) != fmt.Sprint(accounts*each) {
					t.Errorf("node %d: the sum is %v", p.ID, sum)
				}
				return err == nil
			})
		}
		victim.Start()
	}
	harness.AwaitProgress(t, &progress, 50)
	close(stop)
	wg.Wait()
	for i, p := range c {
		w := all[i]
		if w.problem != nil {
			t.Errorf("node %d: %v", p.ID, w.problem)
		}
		if sum := fmt.Sprint(p.MustDo(keys...)); sum != fmt.Sprint(accounts*each) {
			t.Errorf("node %d: the sum is %s", p.ID, sum)
		}
		var count int
		fmt.Sscan(fmt.Sprint(p.MustDo("GET", fmt.Sprint("count:", p.ID))), &count)
		if count < w.done || count > w.done+w.unknown {
			t.Errorf("node %d: %d transfers, where %d were acknowledged and %d uncertain",
				p.ID, count, w.done, w.unknown)
		}
	}
	c.AwaitAgreement(t)
}

// TestScriptsSurvive restarts all nodes: every node must still know the scripts and functions, and no scripts
// after SCRIPT FLUSH.
func TestScriptsSurvive(t *testing.T) {
	tier.E2E(t)
	t.Parallel()
	c := harness.StartCluster(t)
	sha := scriptSHA(t, c[0], "return redis.call('incr', KEYS[1])")
	c[1].MustDo("FUNCTION", "LOAD",
		"#!lua name=lib\nredis.register_function('add', function(keys, args) return redis.call('incrby', keys[1], args[1]) end)")
	if got := fmt.Sprint(c[2].MustDo("EVAL", "return 7", "0")); got != "7" {
		t.Fatalf("EVAL answered %s", got)
	}
	for _, p := range c {
		p.Kill()
	}
	for _, p := range c {
		p.Launch()
	}
	for _, p := range c {
		p.AwaitAnswer()
	}
	c.Leader(t)
	for i, p := range c {
		if got := fmt.Sprint(p.MustDo("EVALSHA", sha, "1", "n")); got != fmt.Sprint(2*i+1) {
			t.Errorf("node %d: EVALSHA answered %s", p.ID, got)
		}
		if got := fmt.Sprint(p.MustDo("FCALL", "add", "1", "n", "1")); got != fmt.Sprint(2*i+2) {
			t.Errorf("node %d: FCALL answered %s", p.ID, got)
		}
		if got := fmt.Sprint(p.MustDo("EVALSHA_RO", "59b6ab2fbe0ee4b25733de0f62e6cda4899ef8e9", "0")); got != "7" {
			t.Errorf("node %d: a script that was only run: %s", p.ID, got)
		}
	}
	c[0].MustDo("SCRIPT", "FLUSH")
	for _, p := range c {
		if _, err := p.Do("EVALSHA", sha, "1", "n"); err == nil || !strings.HasPrefix(err.Error(), "NOSCRIPT") {
			t.Errorf("node %d: after SCRIPT FLUSH: %v", p.ID, err)
		}
	}
	c.AwaitAgreement(t)
}

// TestRunawayScripts runs endless scripts on the leader and on a follower. SCRIPT KILL or the instruction
// limit must end them, other clients must be served meanwhile, and the nodes must agree afterwards.
func TestRunawayScripts(t *testing.T) {
	tier.E2E(t)
	t.Parallel()
	c := harness.StartCluster(t)
	leader := c.Leader(t)
	c.AwaitVersion(t, fmt.Sprint(raftnode.VersionMax)) // which undoes scripts that reach their limit
	c[0].MustDo("CONFIG", "SET", "lua-instruction-limit", "3000000")
	for _, p := range []*harness.Node{leader, c.Others(leader)[0]} {
		before := fmt.Sprint("before:", p.ID)
		runaway, err := nodetest.Dial(p.Addr)
		if err != nil {
			t.Fatal(err)
		}
		defer runaway.Close()
		if err := runaway.Send("EVAL", "while true do end redis.call('set', KEYS[1], 1)", "1", before); err != nil {
			t.Fatal(err)
		}
		nodetest.Eventually(t, "others are served, and the script is killed", func() bool {
			for _, other := range c {
				other.MustDo("INCR", "others")
			}
			_, err := p.Do("SCRIPT", "KILL")
			return err == nil
		})
		if _, err := runaway.Receive(); err == nil ||
			!strings.Contains(err.Error(), "Script killed by user with SCRIPT KILL") {
			t.Errorf("a script that was killed answered with %v", err)
		}
		after := fmt.Sprint("after:", p.ID)
		if _, err := p.Do("EVAL", "redis.call('set', KEYS[1], 1) while true do pcall(function() end) end", "1",
			after); err == nil ||
			!strings.Contains(err.Error(), "3000000") {
			t.Errorf("a script without an end answered with %v", err)
		}
		if got := fmt.Sprint(p.MustDo("EXISTS", before, after)); got != "0" {
			t.Errorf("%s keys of the scripts exist, want none", got)
		}
	}
	c.AwaitAgreement(t)
}
