package command

import (
	"fmt"
	"strings"
	"testing"
)

// TestTimeOfDay has a log whose time is ten days ahead of the clocks, or behind them. Times to live count from the log
// time; what clients give or get as a wall-clock time is that of the clocks.
func TestTimeOfDay(t *testing.T) {
	const days10 = 10 * 24 * 3600 * 1000
	for _, ahead := range []int64{0, days10, -days10} {
		t.Run(fmt.Sprint(ahead), func(t *testing.T) {
			m := newMachine(t)
			m.expect("SET old 1 PX 5000", "+OK")
			m.now, m.ahead = m.now+1000, ahead
			clock := m.now - ahead
			at := func(line string, after int64) string { return fmt.Sprintf(line, clock+after) }
			number := func(after int64) string { return fmt.Sprintf(":%d", clock+after) }
			m.expect("PTTL old", ":4000", "PEXPIRETIME old", number(4000),
				"SET k 1", "+OK", at("PEXPIREAT k %d", 7000), ":1", "PTTL k", ":7000", "PEXPIRETIME k", number(7000),
				fmt.Sprintf("EXPIREAT k %d", clock/1000+60), ":1", "EXPIRETIME k", fmt.Sprintf(":%d", clock/1000+60),
				at("SET k 1 PXAT %d", 300), "+OK", "PTTL k", ":300", at("SET k 1 PXAT %d", -1), "+OK", "EXISTS k", ":0",
				"SET k 1", "+OK", at("GETEX k PXAT %d", 20), "$1\r\n1", "PTTL k", ":20", "SET k 1", "+OK",
				"PEXPIREAT k 1", ":1", "EXISTS k", ":0", "SET k 1 PXAT 1", "+OK", "EXISTS k", ":0",
				"SET k 1 PXAT 9223372036854775807", "+OK", "EXISTS k", ":1")
			m.expectText("TIME in a script", m.do("EVAL return(redis.call('TIME')[1]) 0"),
				fmt.Sprintf("$10\r\n%d\r\n", clock/1000))
			if id := m.do("XADD s * f v"); !strings.Contains(id, fmt.Sprintf("\r\n%d-0\r\n", clock)) {
				t.Errorf("XADD returned %q at %d", id, clock)
			}
			m.expect("XGROUP CREATE s g 0", "+OK", "XREADGROUP GROUP g c STREAMS s >", fmt.Sprintf(
				"%%1\r\n$1\r\ns\r\n*1\r\n*2\r\n$15\r\n%d-0\r\n*2\r\n$1\r\nf\r\n$1\r\nv", clock))
			m.now += 50
			m.expect(fmt.Sprintf("XCLAIM s g c 0 %d-0 TIME %d JUSTID", clock, clock+20),
				fmt.Sprintf("*1\r\n$15\r\n%d-0", clock))
			if pending := m.do("XPENDING s g - + 1"); !strings.Contains(pending, ":30\r\n") {
				t.Errorf("XPENDING returned %q", pending)
			}
			if full := m.do("XINFO STREAM s FULL"); !strings.Contains(full, number(20)) ||
				!strings.Contains(full, number(50)) {
				t.Errorf("XINFO STREAM returned %q", full)
			}
			m.restoreAtTimeOfDay(clock + 50)
		})
	}
}

// restoreAtTimeOfDay dumps a stream where the log has its own time, and restores it where it has that of the
// clocks.
func (m *machine) restoreAtTimeOfDay(clock int64) {
	m.t.Helper()
	dump := func(m *machine) []byte {
		reply, err := m.try(words("DUMP s"))
		if err != nil {
			m.t.Fatal(err)
		}
		return reply.Bytes
	}
	data := dump(m)
	other := newMachine(m.t)
	other.now = clock
	restore := append(words("RESTORE s"), fmt.Append(nil, clock+900), data, []byte("ABSTTL"))
	if reply, err := other.try(restore); err != nil || reply.IsError() {
		m.t.Fatal(reply.Text, err)
	}
	other.expect("PTTL s", ":900")
	if string(dump(other)) != string(data) {
		m.t.Error("the restored stream has other times")
	}
	restore[0], restore[1] = []byte("RESTORE"), []byte("copy")
	if reply, err := m.try(restore); err != nil || reply.IsError() {
		m.t.Fatal(reply.Text, err)
	}
	m.expect("PTTL copy", ":900")
}
