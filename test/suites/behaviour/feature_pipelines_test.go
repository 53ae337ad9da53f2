package behaviour

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"redoubt/test/internal/scenario"
	"redoubt/test/nodetest"
	"redoubt/test/ports"
)

var pipelineCases = []featureCase{
	{"units", unitsRunOnce}, {"waiters", waitersPrecedeLaterUnits}, {"tracking", unitsAreTracked},
	{"messages", pipelinedMessagesOutliveRefusals}, {"replies", longTransactionRepliesArrive},
	{"users", usersApplyToUnits}, {"count", leavingSubscribersAreCounted},
}

// script splits calls at semicolons, and replaces the words that begin with @ by keys.
func (d *deployment) script(text string) (calls [][]string) {
	for line := range strings.SplitSeq(text, ";") {
		words := strings.Fields(line)
		for i := range words {
			if name, isKey := strings.CutPrefix(words[i], "@"); isKey {
				words[i] = d.key(name)
			}
		}
		calls = append(calls, words)
	}
	return calls
}

// wantReplies sends a pipeline, and compares its replies. Only the code of an error counts.
func (c *client) wantReplies(want string, calls [][]string) {
	c.t.Helper()
	c.postAll(calls...)
	var got []string
	for range calls {
		reply, err := c.Receive()
		if err != nil {
			reply, _, _ = strings.Cut(err.Error(), " ")
		}
		got = append(got, fmt.Sprint(reply))
	}
	if text := strings.Join(got, " "); text != want {
		c.t.Fatalf("%.300q:\n got %.300s\nwant %.300s", calls, text, want)
	}
}

// unitsRunOnce has transactions whose slot moves between writes whose slot does not.
func unitsRunOnce(t *testing.T, d *deployment) {
	c, stays := d.dial(t, 1), d.keyElsewhere("n")
	for round := range 10 {
		var want []string
		for n := 20*round + 1; n <= 20*round+20; n++ {
			want = append(want, fmt.Sprintf("%d OK QUEUED [%d] OK QUEUED QUEUED [PONG %d] PONG", n, min(n-1, 1), n))
		}
		unit := d.script("INCR " + stays + ";MULTI;EXISTS @n;EXEC;MULTI;PING;INCR @n;EXEC;PING")
		c.wantReplies(strings.Join(want, " "), slices.Repeat(unit, 20))
		if round%4 == 0 {
			d.awaitMove(t)
		}
	}
}

func waitersPrecedeLaterUnits(t *testing.T, d *deployment) {
	const push, pop = "EVAL return(redis.call('RPUSH',KEYS[1],'job')) 1 @q", "EVAL return(redis.call('LPOP',KEYS[1])) 1 @q"
	const either = "EVAL return(redis.call(ARGV[1],KEYS[1],unpack(ARGV,2))) 1 @q"
	const toggle = "EVAL return(redis.call('LPOP',KEYS[1])or(redis.call('RPUSH',KEYS[1],'job'))) 1 @q"
	const counted = "EVAL return({redis.call('INCR',KEYS[2]),pcall(redis.pcall,'LPOP',KEYS[1])}) 2 @q @n"
	for calls, want := range map[string]string{
		"DEL @n;" + push + ";MULTI;INCR @n;" + counted + ";EXEC": "0 1 OK QUEUED QUEUED [1 [2 1 <nil>]]",
		"MULTI;" + pop + ";EXEC;" + push + ";" + pop:             "OK QUEUED [<nil>] 1 <nil>",
		push + ";" + either + " LTRIM 10 99999":                  "1 OK",
		push + ";" + either + " PEXPIRE 1":                       "1 0",
		"RPUSH @q job;LTRIM @q -1000 -2":                         "1 OK",
		push + ";" + either + " EXPIRE 0":                        "1 0",
		toggle + ";" + toggle + ";DEL @q":                        "1 1 1",
		"RPUSH @q job;" + pop:                                    "1 <nil>",
		"MULTI;RPUSH @q job;EXEC;" + pop:                         "OK QUEUED [1] <nil>",
		"MULTI;RPUSH @q job;EXEC;MULTI;LPOP @q;EXEC":             "OK QUEUED [1] OK QUEUED [<nil>]",
		push + ";PING;MULTI;" + pop + ";EXEC":                    "1 PONG OK QUEUED [<nil>]",
		either + " RPUSH job;" + either + " LPOP 1":              "1 <nil>",
		"DEL @x;MULTI;RPUSH @q own;LPOP @q;EXEC;RPUSH @q job":    "0 OK QUEUED QUEUED [1 own] 1",
	} {
		d.betweenMoves(func() {
			waiter, _ := d.blockClient(t, 0, "BLPOP", d.key("q"), "0")
			d.dial(t, 0).wantReplies(want, d.script(calls))
			waiter.wantNext([]string{d.key("q"), "job"})
		})
	}
}

func unitsAreTracked(t *testing.T, d *deployment) {
	cache, writer, _ := d.trio(t)
	cache.must("HELLO", "3")
	cache.must("CLIENT", "TRACKING", "ON", "OPTIN")
	d.betweenMoves(func() {
		cache.mustAll(d.script("INCR @n;GET @a;CLIENT CACHING YES;MULTI;PTTL @b;GET @c;EXEC;GET @d;" +
			"CLIENT CACHING YES;GET @e;MULTI;GET @f;INCR @n;EXEC")...)
		for _, key := range []string{"a", "b", "c", "d", "f", "e"} {
			writer.must("SET", d.key(key), "1")
			if strings.Contains("bce", key) {
				d.awaitInvalidation(cache, d.key(key))
			}
		}
	})
}

func pipelinedMessagesOutliveRefusals(t *testing.T, d *deployment) {
	publisher, subscriber, _ := d.trio(t)
	channel := d.key("news")
	subscriber.must("SUBSCRIBE", channel)
	publisher.wantReplies("OK 1 1 1", d.script("SET @a 1;PUBLISH @news 0;DEL @a;PUBLISH @news 1"))
	d.betweenMoves(func() {
		publisher.must("SET", d.key("b"), "1")
		d.configure(t, "maxmemory", "1")
		defer d.configure(t, "maxmemory", "0")
		publisher.wantReplies("OOM 1 OOM 1", d.script("SET @a 1;PUBLISH @news 2;SET @a 1;PUBLISH @news 3"))
	})
	for i := range 4 {
		subscriber.wantNext([]any{"message", channel, i})
	}
}

// leavingSubscribersAreCounted has a subscriber leave while the reply to PUBLISH is held up by a long reply.
func leavingSubscribersAreCounted(t *testing.T, d *deployment) {
	publisher, subscriber, other := d.trio(t)
	channel := d.key("news")
	subscriber.must("SUBSCRIBE", channel)
	other.must("SET", d.key("long"), strings.Repeat("v", 8<<20))
	publisher.postAll(d.script("MULTI;INCR @n;GET @long;PUBLISH @news 1;EXEC")...)
	subscriber.wantNext([]any{"message", channel, 1})
	subscriber.must("UNSUBSCRIBE", channel)
	for range 4 {
		publisher.nextFrame()
	}
	if frame := publisher.nextFrame(); !strings.HasSuffix(frame, "v\r\n:1\r\n") {
		t.Errorf("EXEC ends with %q, want one receiver", frame[max(0, len(frame)-20):])
	}
}

// A node that lags must not deliver a broadcast ahead of a logged message that was acknowledged before it.
func TestBroadcastFollowsLoggedMessage(t *testing.T) {
	broadcastAfter(t, "SET a 1;PUBLISH news first")
	broadcastAfter(t, "SET a 1;MULTI;PUBLISH news first;EXEC")
}

func broadcastAfter(t *testing.T, pipeline string) {
	scenario.Simulate(t, func(t *testing.T) {
		c := nodetest.NewCluster(t, "", ports.Behaviour, 3, suiteFlags...)
		lagging := c.Nodes[2]
		filter := c.FilterLog(lagging)
		startFounders(t, c)
		if c.Leader() == lagging {
			lagging.MustDo("RAFT", "TRANSFER", "1")
		}
		subscriber := dialAddr(t, lagging.Addr)
		subscriber.must("SUBSCRIBE", "news")
		filter.Withhold()
		time.AfterFunc(time.Second, filter.Release)
		dialAddr(t, c.Nodes[0].Addr).mustAll(new(deployment).script(pipeline)...)
		c.Nodes[1].MustDo("PUBLISH", "news", "second")
		subscriber.wantNext([]string{"message", "news", "first"})
		subscriber.wantNext([]string{"message", "news", "second"})
	})
}

// longTransactionRepliesArrive exceeds the size at which a pipeline of reads pauses, in the middle of transactions.
func longTransactionRepliesArrive(t *testing.T, d *deployment) {
	c, value := d.dial(t, 1), strings.Repeat("v", 400<<10)
	c.must("SET", d.key("long"), value)
	unit := "MULTI;GET @long;GET @long;GET @long;GET @long;GET @long;EXEC"
	replies := "OK" + strings.Repeat(" QUEUED", 5) + fmt.Sprint(" ", slices.Repeat([]string{value}, 5))
	c.wantReplies(replies+" "+replies+" 0 "+replies, d.script(unit+";"+unit+";EXISTS @none;"+unit))
	c.wantReplies("1 "+replies+" 2 "+replies, d.script("INCR @n;"+unit+";INCR @n;"+unit))
}

func usersApplyToUnits(t *testing.T, d *deployment) {
	admin, c, _ := d.trio(t)
	user := d.prefix + "user"
	admin.must("ACL", "SETUSER", user, "on", "nopass", "+@all", "-decr", "~*", "resetchannels")
	defer admin.must("ACL", "DELUSER", user)
	c.must("AUTH", user, "any")
	c.wantReplies("1 NOPERM OK QUEUED NOPERM EXECABORT OK QUEUED [2] 3",
		d.script("INCR @n;PUBLISH @news 1;MULTI;INCR @n;DECR @n;EXEC;MULTI;INCR @n;EXEC;INCR @n"))
}
