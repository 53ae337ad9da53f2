package command

import (
	"testing"

	"redoubt/fsm"
	"redoubt/internal/command/running"
)

// Scripts that wait for a time in a loop end, in the log and outside of it.
func TestTimePassesInScripts(t *testing.T) {
	m := newFirstMachine(t)
	entry, _ := m.entry(SetVersionCall(2).Args, false)
	if err := m.fsm.Apply([]fsm.Entry{entry}); err != nil {
		t.Fatal(err)
	}
	ms := int64(0)
	m.table.Scripts().SetOutside(running.Outside{Now: func() int64 { ms++; return ms }, Memory: func() int64 { return 0 }})
	const wait = `local function now() local t = redis.call('TIME') return t[1] * 1000000 + t[2] end
local begun = now() while now() < begun + 20000 do end `
	if got := encoded(m.write("EVAL", wait+"return redis.call('SET', 'k', 'v')", "0")); got != "+OK\r\n" {
		t.Errorf("in the log: %q", got)
	}
	if got := encoded(m.read("EVAL", wait+"return redis.call('GET', 'k')", "0")); got != "$1\r\nv\r\n" {
		t.Errorf("as a read: %q", got)
	}
}
