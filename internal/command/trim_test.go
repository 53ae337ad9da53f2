package command

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"redoubt/fsm"
	"redoubt/internal/cluster/gate"
	"redoubt/internal/redis/resp"
	"redoubt/test/tier"
)

// smallNodes returns nodes whose bounds are a 64th of the usual ones: 2 MB for a unit, 16 KB for what a trim deletes at
// once, and 64 KB for a reply that is not streamed. Only one of them has a cache.
func smallNodes(t *testing.T, custom ...Spec) *nodes {
	o := fsm.Options{Version: gate.BoundedCalls, Halvings: 6}
	other := newMachineWith(t, o, custom...)
	o.CacheBytes = 64 << 20
	return &nodes{t: t, asked: newMachineWith(t, o, custom...), other: other}
}

// send executes lines, as a transaction if there are several. A rejected transaction has one reply.
func (n *nodes) send(lines ...string) []resp.Reply {
	n.t.Helper()
	req := &fsm.Request{Users: fsm.Unchecked, Atomic: len(lines) > 1}
	for _, line := range lines {
		args := words(line)
		req.Calls = append(req.Calls, n.asked.table.Find(args).CallOf(0, args))
	}
	n.do(req)
	if req.Refusal.IsError() {
		return []resp.Reply{req.Refusal}
	}
	return req.Replies
}

// sweepAll sweeps until nothing is due, and returns the number of sweeps.
func (n *nodes) sweepAll() (sweeps int) {
	n.t.Helper()
	for ; n.asked.fsm.ExpireDue(n.asked.now); sweeps++ {
		n.send("SWEEPEXPIRED 512")
		if sweeps > 10_000 {
			n.t.Fatal("the sweeps do not end")
		}
	}
	return sweeps
}

func (n *nodes) check() {
	n.t.Helper()
	for _, m := range []*machine{n.asked, n.other} {
		if _, err := m.fsm.Check(func() error { return nil }); err != nil {
			n.t.Fatal(err)
		}
	}
	if n.asked.digest() != n.other.digest() {
		n.t.Fatal("the nodes have different rows")
	}
}

// series returns a format filled with the numbers [from, to), one after the other.
func series(format string, from, to int) string {
	var b strings.Builder
	for i := from; i < to; i++ {
		fmt.Fprintf(&b, " "+format, i)
	}
	return b.String()
}

// trimCalls makes random calls that add, remove and return many elements.
type trimCalls struct {
	*rand.Rand
	padding string
	most    int // elements of a call
	entries int // of the stream so far
}

func (g *trimCalls) next() []string {
	n, from := 1+g.IntN(g.most), g.IntN(2*g.most)
	element, key := "%[1]d"+g.padding, fmt.Sprint(g.IntN(2))
	l := "l" + key
	z := "z" + key
	h := "h" + key
	one := func(format string, args ...any) []string { return []string{fmt.Sprintf(format, args...)} }
	choices := []func() []string{
		func() []string { return one("RPUSH %s%s", l, series(element, from, from+g.most)) },
		func() []string { return one("ZADD %s%s", z, series("%[1]d "+element, from, from+g.most)) },
		func() []string { return one("ZADD %s%s", z, series("7 "+element, from, from+n/8+1)) },
		func() []string { return one("HSET %s%s", h, series("%[1]d "+element, from, from+n)) },
		func() []string { return one("SADD s%s", series(element, from, from+g.most)) },
		func() (adds []string) {
			for range n / 2 {
				g.entries++
				adds = append(adds, fmt.Sprintf("XADD x %d-1 f v%s", g.entries, g.padding))
			}
			return append(adds, "XLEN x")
		},
		func() []string { return one("LTRIM %s %d %d", l, from/4, -1-n/4) },
		func() []string { return one("LTRIM %s 0 %d", l, g.IntN(20)) },
		func() []string { return one("%s %s %d", []string{"LPOP", "RPOP"}[g.IntN(2)], l, n) },
		func() []string { return one("LMPOP 2 l0 l1 RIGHT COUNT %d", n) },
		func() []string { return one("ZREMRANGEBYSCORE %s %d %d", z, from, from+n) },
		func() []string { return one("ZREMRANGEBYRANK %s %d %d", z, from/8, from/8+n) },
		func() []string { return one("%s %s %d", []string{"ZPOPMIN", "ZPOPMAX"}[g.IntN(2)], z, n) },
		func() []string { return one("ZMPOP 2 z0 z1 MAX COUNT %d", n) },
		func() []string { return one("ZREM %s%s", z, series(element, from, from+n/8+1)) },
		func() []string { return one("ZMSCORE %s%s", z, series(element, from, from+n/8+1)) },
		func() []string { return one("ZUNION 2 z0 z1 WITHSCORES") },
		func() []string { return one("ZINTERCARD 2 z0 z1") },
		func() []string { return one("ZRANGE %s 0 -1 WITHSCORES", z) },
		func() []string { return one("LRANGE %s 0 -1", l) },
		func() []string { return one("HGETDEL %s FIELDS %d%s %d", h, n+1, series("%d", from, from+n), from) },
		func() []string { return one("HGETEX %s EX 1000 FIELDS %d%s", h, n, series("%d", from, from+n)) },
		func() []string { return one("HMGET %s%s", h, series("%d", from, from+n)) },
		func() []string { return one("SPOP s %d", n) },
		func() []string { return one("SRANDMEMBER s %d", g.most*10) },
		func() []string { return one("XTRIM x MAXLEN %s %d", []string{"=", "~"}[g.IntN(2)], n) },
		func() []string { return one("XTRIM x MINID ~ %d LIMIT %d", max(0, g.entries-n), from) },
		func() []string { return one("XTRIM x MAXLEN %d %s", n/2, []string{"ACKED", "DELREF"}[g.IntN(2)]) },
		func() []string {
			return []string{"XGROUP CREATE x g 0 MKSTREAM", "XREADGROUP GROUP g c" + key + " COUNT 20 STREAMS x >"}
		},
		func() []string {
			return one("XCLAIM x g c%s 0%s FORCE", key, series("%d-1", max(0, g.entries-n), g.entries+1))
		},
		func() []string {
			return one("%s", []string{"XGROUP DELCONSUMER x g c0", "XGROUP DESTROY x g"}[g.IntN(2)])
		},
		func() []string { return []string{"XRANGE x - + COUNT 900", "XREAD STREAMS x 0", "XPENDING x g"} },
		func() []string { return []string{"COPY l0 l1 REPLACE", "COPY z1 z0 REPLACE", "COPY x y REPLACE"} },
		func() []string { return []string{"RENAME l1 l0", "RENAME z0 z1"} },
		func() []string { return []string{"LRANGE l0 0 -1", "DEL l0"} },
	}
	if g.IntN(3) == 0 {
		choices = choices[:6]
	}
	return choices[g.IntN(len(choices))]()
}

// TestTrimsAndLongReplies compares nodes that cut ranges off and stream replies with nodes of the version before, which
// do neither. Replies are read after further calls have changed the state.
func TestTrimsAndLongReplies(t *testing.T) {
	tier.E2E(t)
	skipIfShort(t)
	for seed, g := range []trimCalls{{padding: "-", most: 3000}, {padding: strings.Repeat("p", 300), most: 400},
		{padding: strings.Repeat("p", 3000), most: 40}} {
		t.Run(fmt.Sprint(len(g.padding)), func(t *testing.T) {
			old := fsm.Options{Version: gate.BoundedCalls - 1, CacheBytes: 64 << 20}
			g.Rand = rand.New(rand.NewPCG(uint64(seed), 1))
			n, before := smallNodes(t), &nodes{t, newMachineWith(t, old), newMachineWith(t, old)}
			var unread, want []resp.Reply
			var earlier []string
			streamed, swept := 0, 0
			for range 150 {
				lines := g.next()
				for len(lines) < 4 && g.IntN(3) == 0 {
					lines = append(lines, g.next()...)
				}
				before.asked.index = n.asked.index // for the same random numbers
				got := n.send(lines...)
				for i := range unread {
					if a, b := sortedLines(unread[i]), sortedLines(want[i]); a != b {
						t.Fatalf("%.80s: got %d bytes, %.200q, want %d, %.200q", earlier[i], len(a), a, len(b), b)
					}
				}
				unread = nil
				if strings.Contains(got[0].Text, "was not executed") {
					continue
				}
				unread = got
				want = before.send(lines...)
				earlier = lines
				if slices.ContainsFunc(got, func(r resp.Reply) bool { return isStreamed(&r) }) {
					streamed++
				}
				if g.IntN(3) == 0 && n.asked.fsm.ExpireDue(n.asked.now) {
					n.send(fmt.Sprint("SWEEPEXPIRED ", 1+g.IntN(512)))
					swept++
				}
			}
			(&resp.Reply{Elems: append(unread, want...)}).Drop()
			n.check()
			if streamed < 5 || swept < 5 {
				t.Errorf("only %d replies were streamed, and %d sweeps had work", streamed, swept)
			}
			n.sweepAll()
			n.check()
			if got, want := n.asked.fsm.Memory().DataBytes, before.asked.fsm.Memory().DataBytes; got > want+want/5 {
				t.Errorf("%d bytes are left after all sweeps, want about %d", got, want)
			}
		})
	}
}

// sortedLines returns the bytes of a reply. Those of a set are sorted, since their order has no meaning.
func sortedLines(r resp.Reply) string {
	text := string(r.Append(nil, 3))
	if r.Kind != resp.Set {
		return text
	}
	return strings.Join(slices.Sorted(strings.Lines(text)), "")
}

// fill adds 8 MB to a key, which is four times the bound of smallNodes.
func (n *nodes) fill(command, element string) {
	n.t.Helper()
	const atOnce = 200
	padding := strings.Repeat("p", 1000)
	for i := 0; i < 8000; i += atOnce {
		lines := slices.Repeat([]string{command + " f " + padding}, atOnce)
		if element != "" {
			lines = []string{command + series(element+padding, i, i+atOnce)}
		}
		if reply := n.send(lines...)[0]; reply.IsError() {
			n.t.Fatal(reply.Text)
		}
	}
}

// TestTrimOfAnySize: elements vanish at once and at a low cost, and sweeps give their room back without a client
// noticing.
func TestTrimOfAnySize(t *testing.T) {
	tier.E2E(t)
	skipIfShort(t)
	for _, c := range []struct{ add, element, trim, length string }{
		{"RPUSH k", "%d", "LTRIM k 3000 3499", "LLEN k"},
		{"ZADD k", "%[1]d %[1]d", "ZREMRANGEBYSCORE k 0 (7500", "ZCARD k"},
		{"XADD k *", "", "XTRIM k MAXLEN 500", "XLEN k"},
		{"XADD k *", "", "XTRIM k MAXLEN 500 ACKED", "XLEN k"},
	} {
		t.Run(c.trim, func(t *testing.T) {
			n := smallNodes(t)
			n.fill(c.add, c.element)
			full := n.asked.fsm.Memory().DataBytes
			if reply := n.send(c.trim)[0]; reply.IsError() {
				t.Fatal(reply.Text)
			}
			if work := n.other.fsm.LastWork(); work.LoadedBytes > full/20 {
				t.Errorf("the trim has read %d of %d bytes", work.LoadedBytes, full)
			}
			if length := n.send(c.length)[0].Int; length != 500 {
				t.Errorf("%d elements are left", length)
			}
			if reply := n.send("COPY k copy DB 1", "EXISTS k")[0]; reply.Int != 1 {
				t.Errorf("COPY of what is left: %q", encoded(reply))
			}
			n.send("SWAPDB 0 1")
			if length := n.send(strings.Replace(c.length, " k", " copy", 1))[0].Int; length != 500 {
				t.Errorf("the copy has %d elements", length)
			}
			n.check()
			n.send("FLUSHDB", "SWAPDB 0 1")
			n.send("SWAPDB 0 3")
			n.send("SWEEPEXPIRED 1")
			n.send("SWAPDB 0 3")
			version := encoded(n.send("VERSION k")[0])
			if sweeps := n.sweepAll(); sweeps < 10 {
				t.Errorf("%d sweeps have deleted all pages", sweeps)
			}
			if now := encoded(n.send("VERSION k")[0]); now != version {
				t.Errorf("sweeps have changed the version from %q to %q", version, now)
			}
			if left := n.asked.fsm.Memory().DataBytes; left > full/7 {
				t.Errorf("%d of %d bytes are left", left, full)
			}
			if expired := n.asked.fsm.Stats().ExpiredKeys; expired != 0 {
				t.Errorf("the sweeps count as %d expired keys", expired)
			}
			n.check()
		})
	}
}

// TestViewsOfOneTransaction streams a list between changes, each time as it was. A rejected read leaves no snapshot
// behind, or the state could not be compacted.
func TestViewsOfOneTransaction(t *testing.T) {
	n := smallNodes(t)
	n.fill("RPUSH l", "%d")
	var lines []string
	for i := range 10 {
		lines = append(lines, fmt.Sprint("LSET l ", i, " changed"), "RPUSH l more", "LRANGE l 0 199")
	}
	for i, replies := 0, n.send(lines...); i < 10; i++ {
		if reply := replies[3*i+2]; reply.Stream == nil || strings.Count(encoded(reply), "changed") != i+1 {
			t.Errorf("range %d is not streamed, or shows another moment", i)
		}
	}
	n.fill("XADD x *", "")
	refused := n.send("SET a b", "XREAD STREAMS"+strings.Repeat(" x", 200)+strings.Repeat(" 0", 200))[1]
	if open := n.asked.fsm.EngineMetrics().Snapshots.Count; !refused.IsError() || open != 0 {
		t.Errorf("%d snapshots are open after %.80q", open, refused.Text)
	}
}

// TestScanOfTrimmedSet: members that are garbage are not shown.
func TestScanOfTrimmedSet(t *testing.T) {
	n := smallNodes(t)
	n.fill("ZADD k", "%[1]d %[1]d")
	n.send("ZREMRANGEBYRANK k 0 6999")
	found := 0
	for cursor := ""; cursor != "0"; {
		reply, err := n.send("ZSCAN k 0" + cursor + " COUNT 100")[0].Whole()
		if err != nil {
			t.Fatal(err)
		}
		cursor, found = reply.Elems[0].Text, found+len(reply.Elems[1].Elems)/2
	}
	if found != 1000 {
		t.Errorf("ZSCAN has found %d members", found)
	}
}

// TestRepliesAboveTheBound: a reply is streamed or cut short where that is possible, and rejected on all nodes
// elsewhere.
func TestRepliesAboveTheBound(t *testing.T) {
	n := smallNodes(t, Spec{Name: "DRAIN", Arity: 2, Flags: Write, Func: func(tx *Tx, args [][]byte) resp.Reply {
		reply, _ := tx.Call([][]byte{[]byte("LPOP"), args[1], []byte("8000")})
		return reply
	}})
	n.fill("RPUSH l", "%d")
	n.fill("XADD x *", "")
	n.send("SESSION OPEN s")
	for _, lines := range [][]string{
		{"DRAIN l"}, {"EVAL return(#redis.call('LPOP','l',8000)) 0"}, {"XINFO STREAM x FULL COUNT 0"},
		{"EVAL return(redis.pcall('XRANGE','x','-','+')) 0"}, slices.Repeat([]string{"LPOP l"}, 3000),
	} {
		if reply := n.send(lines...)[0]; !strings.Contains(reply.Text, "was not executed") {
			t.Errorf("%s: got %.80q", lines[0], encoded(reply))
		}
	}
	for _, line := range []string{"LPOP l 4000", "ONCE s 1 0 RPOP l 4000"} {
		if reply, err := n.send(line)[0].Whole(); err != nil || len(reply.Elems) != 4000 {
			t.Errorf("%s: %d elements, %q, %v", line, len(reply.Elems), reply.Text, err)
		}
	}
	n.send("XGROUP CREATE x g 0")
	for calls, got := 0, 0; got < 8000; calls++ {
		reply, err := n.send("XREADGROUP GROUP g c STREAMS x >")[0].Whole()
		if err != nil || reply.IsError() || reply.IsNull() || calls > 200 {
			t.Fatalf("after %d entries in %d calls: %q, %v", got, calls, reply.Text, err)
		}
		got += len(reply.Elems[1].Elems)
	}
	n.send("XCLAIM x g other 0 " + string(n.send("XRANGE x - + COUNT 1")[0].Elems[0].Elems[0].Bytes))
	if reply := n.send("XGROUP DELCONSUMER x g c")[0]; !strings.Contains(reply.Text, "XAUTOCLAIM") {
		t.Errorf("DELCONSUMER among the entries of others: %q", encoded(reply))
	}
	n.send("XGROUP DELCONSUMER x g other")
	if reply := n.send("XGROUP DELCONSUMER x g c")[0]; reply.Int != 7999 {
		t.Errorf("DELCONSUMER of the only consumer: %q", encoded(reply))
	}
	n.sweepAll()
	n.check()
}
