package command

import (
	"strings"
	"testing"

	"redoubt/fsm"
	"redoubt/internal/cluster/gate"
)

func TestDeletedCollectionsLeaveTheCache(t *testing.T) {
	m := newMachineWith(t, fsm.Options{Version: gate.Next, CacheBytes: 64 << 20})
	m.write("EVAL", "for i = 1, 1000 do redis.call('zadd', 'z', i, i) end", "0")
	m.write("COPY", "z", "copy")
	want := encoded(m.read("ZRANGE", "z", "0", "-1"))
	for _, calls := range []string{
		"ZUNIONSTORE copy 1 z",
		"DEL copy; COPY z copy",
		"SET copy text; ZRANGESTORE copy z 0 -1",
		"COPY z new; RENAME new copy",
		"SORT z STORE queue; LPOP queue 990; LPOP queue 10",
		"EVAL redis.call('copy','z','new')redis.call('del','new') 0",
	} {
		var first int64
		for round := range 5 {
			for call := range strings.SplitSeq(calls, ";") {
				if reply := m.write(strings.Fields(call)...); reply.IsError() {
					t.Fatalf("%s: %s", call, reply.Text)
				}
			}
			if encoded(m.read("ZRANGE", "copy", "0", "-1")) != want {
				t.Fatalf("%s: the copy differs", calls)
			}
			if rows := m.fsm.Stats().CacheKeys; round == 0 {
				first = rows
			} else if rows != first {
				t.Fatalf("%s: the cache has grown from %d to %d rows", calls, first, rows)
			}
		}
	}
}
