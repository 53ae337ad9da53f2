package command

import (
	"testing"

	"redoubt/fsm"
	"redoubt/internal/command/running"
)

// Scripts that wait for a time in a loop end, in the log and outside it.
func TestTimePassesInScripts(t *testing.T) {
	m := newFirstMachine(t)
	entry, _ := m.entry(SetVersionCall(2).Args, false)
	if err := m.fsm.Apply([]fsm.Entry{entry}); err != nil {
		t.Fatal(err)
	}
	ms := int64(0)
	m.table.Scripts().SetOutside(running.Outside{Now: func() int64 {
		ms++
		return ms
	}, Memory: func() int64 { return 0 }})
	const wait = `local function now() local t = redis.call('TIME') return t[1] * 1000000 + t[2] end
local begun = now() while now() < begun + 20000 do end `
	if got := encoded(m.write("EVAL", wait+"return redis.call('SET', 'k', 'v')", "0")); got != "+OK\r\n" {
		t.Errorf("in the log: %q", got)
	}
	if got := encoded(m.read("EVAL", wait+"return redis.call('GET', 'k')", "0")); got != "$1\r\nv\r\n" {
		t.Errorf("as a read: %q", got)
	}
}

const timeScript = "local t = redis.call('TIME') return t[1] * 1000000 + t[2]"

func TestTimeRisesWhileTheLogStandsStill(t *testing.T) {
	m := newMachine(t)
	last := int64(0)
	for _, script := range []string{
		timeScript, timeScript, "redis.call('TIME') for i = 1, 100000 do end " + timeScript, timeScript,
	} {
		logged, read := m.write("EVAL", script, "0").Int, m.read("EVAL", timeScript, "0").Int
		if logged <= last || read <= logged {
			t.Errorf("%s: %d and %d after %d", script, logged, read, last)
		}
		last = read
	}
	m.now += 1000
	got := m.write("EVAL", "for i = 1, 100000 do end "+timeScript, "0").Int
	if got/1000 != m.now {
		t.Errorf("a long script has got %d at %d ms", got, m.now)
	}
}
