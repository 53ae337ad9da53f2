package command

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"testing"

	"redoubt/fsm"
	"redoubt/internal/redis/resp"
	"redoubt/test/tier"
)

// longSize is a number of elements for which a reply is created while it is sent.
const longSize = 100_000

func longMachine(t *testing.T) *machine {
	m := newMachine(t)
	const atOnce = 1000
	for from := 0; from < longSize; from += atOnce {
		var list, zset strings.Builder
		var stream []fsm.Call
		for i := from; i < from+atOnce; i++ {
			fmt.Fprintf(&list, " element:%d", i)
			fmt.Fprintf(&zset, " %d member:%d", i/3, i)
			stream = append(stream, fsm.Call{Args: words(fmt.Sprintf("XADD x 1-%d field value:%d", i+1, i))})
		}
		m.do("RPUSH l" + list.String())
		m.do("ZADD z" + zset.String())
		m.index++
		e := fsm.Entry{Position: fsm.Position{Index: m.index, Term: 1}, Time: m.now,
			Batches: []fsm.Batch{{Local: &fsm.Request{Calls: stream}}}}
		if err := m.fsm.Apply([]fsm.Entry{e}); err != nil {
			t.Fatal(err)
		}
	}
	for from := 0; from < longSize; from += atOnce {
		m.do("ZADD lex " + strings.TrimSpace(numbered("0 m", from, from+atOnce)))
	}
	for i := range 3 {
		m.do(fmt.Sprintf("SET s%d %s", i, strings.Repeat(fmt.Sprint(i), 4_500_000)))
	}
	return m
}

// isStreamed reports whether a reply, or one inside it, is made while it is sent.
func isStreamed(r *resp.Reply) bool {
	return r.Stream != nil || slices.ContainsFunc(r.Elems, func(e resp.Reply) bool { return isStreamed(&e) })
}

// TestLongReplies compares replies that are created while they are sent with those that are created as a
// whole, as in a transaction that writes.
func TestLongReplies(t *testing.T) {
	tier.E2E(t)
	skipIfShort(t)
	m := longMachine(t)
	for _, line := range []string{
		"MGET s0 s1 none l s2 s0", "LRANGE l 0 -1", "LRANGE l 7 -9",
		"ZRANGE z 0 -1", "ZRANGE z 3 -2 WITHSCORES", "ZRANGE z 3 -2 REV WITHSCORES", "ZREVRANGE z 0 -1",
		"ZRANGEBYSCORE z 5 (33000", "ZRANGE z -inf inf BYSCORE WITHSCORES LIMIT 17 90000",
		"ZREVRANGEBYSCORE z inf 10 LIMIT 5 -1",
		"ZRANGEBYLEX lex - +", "ZRANGE lex [m2 - BYLEX REV LIMIT 100 30000", "ZREVRANGEBYLEX lex + (m3",
		"XRANGE x - +", "XRANGE x 1-10 1-90000 COUNT 80000", "XREVRANGE x + -", "XREVRANGE x 1-90000 (1-5 COUNT 70000",
		"XREAD STREAMS x 0", "XREAD COUNT 80000 STREAMS none x 0 1-15000",
		"SORT l ALPHA", "SORT l ALPHA DESC LIMIT 10 70000", "SORT l BY constant GET # GET none*", "ZUNION 2 z lex",
		"ZINTER 2 z z WITHSCORES",
		"ZDIFF 2 z lex", "ZSCAN z 0 COUNT 100000",
	} {
		for proto := 2; proto <= 3; proto++ {
			whole, err := m.try(words(line))
			if err != nil || whole.IsError() {
				t.Fatalf("%s: %v %s", line, err, whole.Text)
			}
			req := &fsm.Request{Calls: []fsm.Call{{Args: words(line), Read: true}}}
			if _, err := m.fsm.Read(req, m.now); err != nil {
				t.Fatal(err)
			}
			reply := req.Replies[0]
			if !isStreamed(&reply) {
				t.Fatalf("%s: a reply of %d elements is held in memory", line, len(reply.Elems))
			}
			for i := range req.Calls[0].Args { // the caller may reuse them
				clear(req.Calls[0].Args[i])
			}
			if !bytes.Equal(reply.Append(nil, proto), whole.Append(nil, proto)) {
				t.Errorf("%s: another reply if it is made while it is written", line)
			}
		}
	}
}

// TestXReadCountsLookups: the statistics and keymiss events of XREAD do not depend on whether it could have a long
// reply.
func TestXReadCountsLookups(t *testing.T) {
	m := newMachine(t)
	m.do("XADD a 1-1 f v")
	m.do("XADD b 1-1 f v")
	var counted [2][2]uint64
	for i, line := range []string{"XREAD COUNT 5 STREAMS a b none 0 0 0", "XREAD STREAMS a b none 0 0 0"} {
		before := m.fsm.Stats()
		m.read(strings.Fields(line)...)
		after := m.fsm.Stats()
		counted[i] = [2]uint64{after.KeyHits - before.KeyHits, after.KeyMisses - before.KeyMisses}
	}
	if counted[0] != counted[1] {
		t.Errorf("%d hits and misses with COUNT, %d without", counted[0], counted[1])
	}
}

// TestManyPoppedElements: LPOP does not hold a reply for each of many elements, since all nodes execute it.
func TestManyPoppedElements(t *testing.T) {
	m := newMachine(t)
	elements := make([]string, 20_000)
	for i := range elements {
		elements[i] = fmt.Sprint("element", i)
	}
	m.write(append([]string{"RPUSH", "l"}, elements...)...)
	for _, pop := range [][]string{{"LPOP", "l", "15000"}, {"LMPOP", "1", "l", "LEFT", "COUNT", "15000"}} {
		if reply := m.write(pop...); len(elements) > 5000 && !isStreamed(&reply) {
			t.Errorf("%s holds all elements", pop[0])
		} else if want := elements[:min(15_000, len(elements))]; !strings.HasSuffix(encoded(reply),
			encoded(resp.BulkArray(want))) {
			t.Errorf("%s returned others", pop[0])
		} else {
			elements = elements[len(want):]
		}
	}
}
