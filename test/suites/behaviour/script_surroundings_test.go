package behaviour

import (
	"crypto/sha1"
	"fmt"
	"slices"
	"strconv"
	"sync"
	"testing"
)

// TestScriptSurroundings checks what scripts learn of things outside the keyspace.
func TestScriptSurroundings(t *testing.T) {
	inShapes(t, func(t *testing.T, d *deployment) {
		d.run(t, "time", timeRises)
		d.run(t, "unique time", timeIsUnique)
		d.run(t, "time in a transaction", timeRisesInTransaction)
		d.run(t, "few channels", func(t *testing.T, d *deployment) { scriptsCountSubscribers(t, d, 0) })
		d.run(t, "many channels", func(t *testing.T, d *deployment) { scriptsCountSubscribers(t, d, 200) })
		d.run(t, "digest", digestFollowsText)
	})
}

const (
	readTime  = "local t = redis.call('TIME') return t[1] * 1000000 + t[2]"
	writeTime = "redis.call('INCR', KEYS[1]) " + readTime
)

func timeRises(t *testing.T, d *deployment) {
	clients := []*client{d.dial(t, 0), d.dial(t, 1), d.dial(t, 2)}
	scripts := []string{writeTime, "redis.call('TIME') for i = 1, 100000 do end " + writeTime, readTime, writeTime}
	last := 0
	for i := range 24 {
		if i == 14 {
			d.awaitMove(t)
		}
		now, _ := clients[i%len(clients)].must("EVAL", scripts[i%len(scripts)], "1", d.key("n")).(int)
		if now <= last {
			t.Fatalf("call %d: %d after %d", i, now, last)
		}
		last = now
	}
	for _, write := range []string{"", "redis.call('INCR', KEYS[1]) "} {
		clients[0].want(1, "EVAL", write+"return redis.call('TIME')[2] == redis.call('TIME')[2]", "1", d.key("n"))
	}
}

func timeIsUnique(t *testing.T, d *deployment) {
	var given sync.Map
	var clients sync.WaitGroup
	for i := range 20 {
		c, script := d.dial(t, i), []string{readTime, writeTime}[i%2]
		clients.Go(func() {
			for range 20 {
				now, err := c.Do("EVAL", script, "1", d.key("n"))
				_, repeated := given.LoadOrStore(now, nil)
				if err != nil || repeated {
					t.Errorf("got %v, %v; repeated: %v", now, err, repeated)
					return
				}
			}
		})
	}
	clients.Wait()
}

func timeRisesInTransaction(t *testing.T, d *deployment) {
	for _, script := range []string{readTime, writeTime} {
		now, eval := []string{"TIME"}, []string{"EVAL", script, "1", d.key("n")}
		reply, err := d.dial(t, 0).Transaction(now, eval, now, eval)
		if err != nil {
			t.Fatal(err)
		}
		var s1, us1, first, s2, us2, second int
		_, err = fmt.Sscanf(fmt.Sprint(reply), "[[%d %d] %d [%d %d] %d]", &s1, &us1, &first, &s2, &us2, &second)
		if err != nil || !slices.IsSorted([]int{s1*1e6 + us1, first, s2*1e6 + us2, second}) {
			t.Errorf("%s: %v, %v", script, reply, err)
		}
	}
}

// scriptsCountSubscribers uses channels whose names the scripts build, beside a number of other channels.
func scriptsCountSubscribers(t *testing.T, d *deployment, others int) {
	c := d.dial(t, 0)
	key := d.key("n")
	idle := d.dial(t, 1)
	channel, subscribe := key+":c", []string{"SUBSCRIBE", key + ":c"}
	for i := range others {
		subscribe = append(subscribe, "other"+strconv.Itoa(i))
	}
	idle.must(subscribe...)
	for i := range others {
		idle.wantNext([]any{"subscribe", subscribe[i+2], i + 2})
	}
	listener := d.dial(t, 0)
	listener.must("SUBSCRIBE", channel)
	d.dial(t, 2).must("PSUBSCRIBE", key+"?c")
	d.dial(t, 2).must("SSUBSCRIBE", channel)

	const body = `local n, c = redis.call('INCR', KEYS[1]), KEYS[1] .. ':c'
return {n, redis.call('PUBLISH', c, n), redis.call('SPUBLISH', c, n), redis.call('PUBLISH', c .. redis.call('TIME')[2], n)}`
	name := "count" + strconv.Itoa(others)
	// A move may bring the library to a shard before the call does: see docs/concepts/sharding.md.
	c.must("FUNCTION", "LOAD", "REPLACE",
		"#!lua name="+name+"\nredis.register_function('"+name+"', function(KEYS) "+body+" end)")
	c.must("SESSION", "OPEN", name)
	c.want([]any{1, 3, 1, 0}, "EVAL", body, "1", key)
	c.want([]any{2, 3, 1, 0}, "FCALL", name, "1", key)
	once := []string{"ONCE", name, "1", "0"}
	if d.shape == shapeMoving { // a session that is opened during a move may be lost: see docs/concepts/sharding.md
		once = nil
	}
	c.want([]any{3, 3, 1, 0}, append(once, "EVAL", body+" ", "1", key)...)
	reply, err := c.Transaction([]string{"INCR", key + "m"}, []string{"EVAL", body + "  ", "1", key})
	if err != nil || fmt.Sprint(reply) != fmt.Sprint([]any{1, []any{4, 3, 1, 0}}) {
		t.Errorf("in a transaction: %v, %v", reply, err)
	}
	for n := 1; n <= 4 && d.shape != shapeMoving; n++ { // two shards may deliver in either order
		listener.wantNext([]any{"message", channel, n})
	}
	for _, write := range []string{"", "redis.call('INCR', KEYS[1]) "} {
		eval := []string{"EVAL", write + "return redis.call('PUBSUB', unpack(ARGV))", "1", key}
		c.want([]any{channel, 2, "none", 0}, append(eval, "NUMSUB", channel, "none")...)
		c.want([]any{channel, 1}, append(eval, "SHARDNUMSUB", channel)...)
		c.want([]any{channel}, append(eval, "CHANNELS", key+"*")...)
	}
}

// digestFollowsText does as ioredis, which sends the text of a script once on each connection.
func digestFollowsText(t *testing.T, d *deployment) {
	const script = "return #KEYS > 0 and redis.call('INCR', KEYS[1])"
	c := d.dial(t, 0)
	c.must("EVAL", script, "0")
	for n := 1; n <= 2; n++ {
		reply, err := c.Transaction([]string{"EVALSHA", fmt.Sprintf("%x", sha1.Sum([]byte(script))), "1", d.key("n")})
		if err != nil || fmt.Sprint(reply) != fmt.Sprint([]int{n}) {
			t.Fatalf("got %v, %v", reply, err)
		}
	}
}
