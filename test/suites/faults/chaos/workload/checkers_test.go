package workload

import (
	"bufio"
	"cmp"
	"io"
	"strings"
	"testing"
	"time"
)

var home = Node{Addr: "home", Shard: homeShard}

func ms(n int64) time.Time { return time.UnixMilli(n) }

// made returns a call between two milliseconds. wire is its reply, with | between the lines.
func made(begin, end int64, line, wire string) *call {
	r, err := readReply(bufio.NewReader(strings.NewReader(strings.ReplaceAll(wire+"|", "|", "\r\n"))))
	if err != nil {
		panic(err)
	}
	k := &call{node: home, args: strings.Fields(line), reply: r, proven: ms(begin)}
	k.begin = moment{seq: begin, at: ms(begin)}
	k.end = moment{seq: end, at: ms(end)}
	k.outcome, _ = classify(k.args, r)
	return k
}

// calmLater returns conditions that are calm from 10 s to 20 s.
func calmLater() *conditions {
	c := &conditions{}
	c.calms.add(calm{from: ms(10_000), to: ms(20_000), nodes: []Node{home}})
	return c
}

// expect requires an error that contains want, or none if want is empty.
func expect(t *testing.T, want string, err error) {
	t.Helper()
	if (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
		t.Errorf("got %v, want %q", err, want)
	}
}

func TestJudge(t *testing.T) {
	for _, tc := range []struct {
		line, wire string
		want       outcome // empty if the reply is illegal
	}{
		{line: "GET k", wire: "$-1", want: done},
		{line: "GET k", wire: "_"},
		{line: "GET k", wire: ":1"},
		{line: "GET k", wire: "-MASTERDOWN"},
		{line: "GET k", wire: "-MOVED 1 elsewhere"},
		{line: "MGET a b", wire: "*1|$-1"},
		{line: "SET k v", wire: "-CLUSTERDOWN", want: refused},
		{line: "SET k v", wire: "-UNCERTAIN", want: unknown},
		{line: "SUBSCRIBE c", wire: "-LOADING"},
		{line: "EXEC", wire: "-EXECABORT Transaction discarded because of: OOM", want: refused},
		{line: "EXEC", wire: "-EXECABORT Transaction discarded because of previous errors."},
	} {
		k := made(1, 2, tc.line, tc.wire)
		if legal := (&conn{proto: 2}).judge(k, ""); legal != (tc.want != "") || legal && k.outcome != tc.want {
			t.Errorf("%v: legal is %v, want %q", k, legal, tc.want)
		}
	}
}

func TestCheckCalm(t *testing.T) {
	check := func(k *call) error { return calmLater().checkCalm([]*call{k}) }
	expect(t, "", check(made(9_000, 15_000, "GET k", "-CLUSTERDOWN")))
	expect(t, "", check(made(19_999, 25_000, "GET k", "-CLUSTERDOWN")))
	expect(t, "failed", check(made(11_000, 11_001, "GET k", "-CLUSTERDOWN")))
	expect(t, "slow", check(made(11_000, 25_000, "GET k", "_")))
}

func TestCheckRegister(t *testing.T) {
	check := func(steps int, calls ...*call) error {
		var ops []registerOp
		for _, k := range calls {
			ops = append(ops, registerOps(k, 0)...)
		}
		return checkRegister(ops, steps)
	}
	set, hit := made(1, 2, "SET k a", "+OK"), made(5, 6, "GET k", "$1|a")
	uncertain := made(1, 2, "MSET k a", "-UNCERTAIN")
	expect(t, "", check(99, set, hit))
	expect(t, "gave up", check(1, set, hit))
	expect(t, "", check(99, uncertain, made(3, 4, "GET k", "_"), hit))
	expect(t, "not linearizable", check(99, uncertain, hit, made(7, 8, "GET k", "_")))
	expect(t, "not linearizable", check(99, made(1, 2, "SET k a", "-CLUSTERDOWN"), hit))
	expect(t, "not linearizable", check(99, set, made(1, 3, "GET k", "_"))) // one pipeline
	expect(t, "not linearizable", check(99, set, made(3, 4, "SET k b GET IFEQ a", "$1|a"), hit))
}

func TestCheckCounter(t *testing.T) {
	const a, b = "v000001", "v000002"
	op := func(at int64, token, wire string) counterOp {
		k := made(at, at+1, "APPEND", wire)
		return counterOp{call: k, token: token, length: k.reply.number()}
	}
	check := func(final string, ops ...counterOp) error {
		return checkCounter(ops, made(9000, 9001, "GET", "+"+final), []time.Time{ms(5000)})
	}
	expect(t, "", check(b+a, op(1, a, "-UNCERTAIN"), op(3, b, ":7"), op(5, a, ":14"), op(7, b, ":7")))
	expect(t, "twice", check(a+a, op(1, a, "-UNCERTAIN")))
	expect(t, "refused", check(a, op(1, a, "-TRYAGAIN")))
	expect(t, "wrong count", check(a, op(1, a, ":14")))
	expect(t, "already counted", check(b+a, op(1, a, ":14"), op(3, b, ":7")))
	expect(t, "went back", check(a, op(1, a, ":7"), op(3, "", ":0")))
	expect(t, "", check(b, op(4500, a, ":7"), op(6000, b, ":7")))
	expect(t, "lost", check(b, op(4500, a, ":7"), op(4600, b, ":7")))
	expect(t, "lost", check("", op(3000, a, ":7")))
	expect(t, "lost", check("", op(6000, a, ":7")))
}

func TestCheckQueue(t *testing.T) {
	push := func(at int64, job string) jobOp { return jobOp{call: made(at, at+1, "RPUSH", ":1"), job: job} }
	pop := func(begin, end int64, job string) jobOp {
		return jobOp{call: made(begin, end, "BLPOP", "*0"), job: job}
	}
	check := func(pushes []jobOp, pops ...jobOp) error {
		return (&queueHistory{conditions: calmLater(), pushes: pushes, pops: pops}).check()
	}
	jobs := []jobOp{push(10, "a"), push(12, "b")}
	uncertain, early := jobOp{call: made(3, 4, "BLPOP", "-UNCERTAIN")}, pop(1, 2, "")
	early.blocks = time.Second
	broken := jobOp{call: &call{begin: uncertain.begin, end: uncertain.end, err: io.EOF, outcome: unknown}}
	expect(t, "", check(jobs, broken, pop(20, 21, "b")))
	expect(t, "lost", check(jobs, uncertain, pop(20, 21, "b")))
	expect(t, "lost", check(jobs, broken))
	expect(t, "lost", check(jobs[:1], jobOp{call: broken.call, fence: made(5, 6, "SET", "+OK")}))
	expect(t, "lost", check([]jobOp{push(15_000, "a")}, broken))
	expect(t, "not pushed", check(jobs, pop(1, 2, "a")))
	expect(t, "twice", check(jobs, pop(20, 21, "a"), pop(22, 23, "a")))
	expect(t, "overtook", check(jobs, pop(20, 21, "b"), pop(22, 23, "a")))
	expect(t, "overlooked", check(jobs[:1], pop(20, 21, ""), pop(22, 23, "a")))
	expect(t, "early", check(nil, early))
	expect(t, "not woken", check([]jobOp{push(15_000, "a")}, pop(14_000, 16_000, "a")))
	expect(t, "idle", check(nil, jobOp{call: made(1, 2, "BLPOP", "_")}, uncertain))
	for retained, want := range map[string]string{"a b": "", "a": "not retained", "a a b": "more often", "b a": "overtook"} {
		expect(t, want, (&queueHistory{pushes: jobs}).checkRetained(strings.Fields(retained), nil))
	}
}

func TestCheckLock(t *testing.T) {
	hold := func(at int64, token string) lockAttempt {
		return lockAttempt{ttl: time.Second, acquire: made(at, at+1, "SET", "+OK"), token: made(at+2, at+3, "VERSION", token)}
	}
	deny := func(at int64) lockAttempt { return lockAttempt{acquire: made(at, at+1, "SET", "_")} }
	check := func(attempts ...lockAttempt) error { return checkLock(attempts, calmLater()) }
	expect(t, "", check(hold(1, ":1"), deny(500), hold(1100, ":2")))
	expect(t, "two holders", check(hold(1, ":1"), hold(500, ":2")))
	expect(t, "did not rise", check(hold(1, ":2"), hold(1100, ":2")))
	expect(t, "vanished", check(hold(1, "_")))
	expect(t, "denied", check(hold(1, ":1"), deny(15_000)))
}

func TestCheckBank(t *testing.T) {
	check := func(transfer bool, wire string) error {
		first := bankOp{call: made(1, 2, "EXEC", "*3|:-1|:1|:1"), transfer: true}
		return checkBank([]bankOp{first, {call: made(3, 4, "EXEC", wire), transfer: transfer}})
	}
	expect(t, "", check(true, "*3|:-2|:2|:2"))
	expect(t, "cancel out", check(true, "*3|:-2|:1|:2"))
	expect(t, "at most 1", check(false, "*3|:-2|:2|:2"))
	expect(t, "missed", check(true, "*3|:-1|:1|:1"))
	expect(t, "missed", check(false, "*3|_|_|_"))
}

func TestCheckFreshness(t *testing.T) {
	check := func(value string, lag time.Duration) error {
		return sighting{call: made(500, 501, "GET", "_"), matches: equals(value), lag: lag}.check([]version{
			{call: made(1, 2, "SET", "-UNCERTAIN"), value: "late"},
			{call: made(3, 4, "SET", "+OK"), value: "old"},
			{call: made(5, 6, "SET", "+OK"), value: "new"},
			{call: made(7, 8, "SET", "-OOM"), value: "refused"},
			{call: made(600, 601, "SET", "+OK"), value: "future"},
		})
	}
	expect(t, "", cmp.Or(check("new", 0), check("late", 0), check("old", time.Second)))
	for _, value := range []string{"", "old", "refused", "future"} {
		expect(t, "stale", check(value, Beat))
	}
}

func TestCheckSearch(t *testing.T) {
	check := func(colour, wire string) error {
		s := &search{}
		s.writes.add(version{call: made(1, 2, "HSET", ":2"), key: "doc:0", value: "doc:0red"})
		return cmp.Or(s.noteResults(made(3, 4, "FT.SEARCH", wire), colour), s.check())
	}
	const found = "*3|:1|+doc:0|*2|+body|+doc:0red"
	expect(t, "", cmp.Or(check("red", found), check("blue", "*1|:0")))
	expect(t, "stale", check("red", "*1|:0"))
	expect(t, "results", check("blue", found))
}

func TestCheckSubscription(t *testing.T) {
	topics := []string{mainChannel}
	messages := []message{
		{call: made(11_000, 11_001, "EXEC", "*0"), id: "a", topics: topics, route: logged},
		{call: made(11_002, 11_003, "PUBLISH", ":1"), id: "b", topics: topics},
		{call: made(11_004, 11_005, "PUBLISH", "-CLUSTERDOWN"), id: "c", topics: topics},
	}
	for ids, want := range map[string]string{
		"a b": "", "a": "did not arrive", "b a": "without a", "a a b": "twice", "a b c": "refused", "d": "not published",
	} {
		s := subscription{topic: mainChannel, confirmed: made(1, 2, "SUBSCRIBE", "*0")}
		s.pings = append(s.pings, made(12_000, 12_002, "PING", "+PONG"))
		for id := range strings.FieldsSeq(ids) {
			s.pushes = append(s.pushes, made(12_001, 12_001, "push", "*3|+message|+news.main|+"+id))
		}
		expect(t, want, s.check(messages, calmLater()))
	}
}

func TestCheckSubscriptionInRealTime(t *testing.T) {
	messages := []message{{call: made(10, 11, "PUBLISH", ":1"), id: "a", topics: []string{mainChannel}}}
	for pinged, want := range map[int64]string{3000: "", 30_000: "stayed connected"} {
		s := subscription{topic: mainChannel, confirmed: made(1, 2, "SUBSCRIBE", "*0")}
		s.pings = append(s.pings, made(pinged, pinged+1, "PING", "+PONG"))
		expect(t, want, s.check(messages, &conditions{realTime: true}))
	}
}

func TestCheckItem(t *testing.T) {
	it := &item{}
	read := func(version int) error {
		return it.checkRead(&call{outcome: done, reply: reply{kind: '$', text: it.value(version)}})
	}
	for version, result := range []outcome{done, unknown, done, refused} {
		it.noteWrite(&call{outcome: result}, version)
	}
	expect(t, "lost version 2", read(0))
	expect(t, "lost version 2", read(3))
	expect(t, "", cmp.Or(read(2), read(1)))
	expect(t, "lost version 1", read(2))
}
