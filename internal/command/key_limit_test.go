package command

import (
	"fmt"
	"strings"
	"testing"

	"redoubt/fsm"
	"redoubt/internal/cluster/gate"
	"redoubt/internal/command/following"
)

var (
	longName    = strings.Repeat("k", fsm.KeyBytesMax+1)
	errLongName = "-" + fsm.ErrLongKey([]byte(longName)).Text
)

// expectNamed is expect for lines in which LONG stands for name.
func (m *machine) expectNamed(name string, linesAndReplies ...string) {
	m.t.Helper()
	for i := 0; i < len(linesAndReplies); i += 2 {
		line, want := linesAndReplies[i], linesAndReplies[i+1]
		if got := m.do(strings.ReplaceAll(line, "LONG", name)); !strings.HasPrefix(got, want) {
			m.t.Errorf("%s: got %.200q, want %q", line, got, want)
		}
	}
}

func TestNewKeysHaveShortNames(t *testing.T) {
	m := newMachine(t)
	m.expect("SET string 1", "+OK", "RPUSH list 1", ":1", "SADD set 1", ":1")
	for _, line := range []string{
		"SET LONG 1", "MSET other 1 LONG 1", "INCR LONG", "SETBIT LONG 1000000 1", "HSET LONG f 1", "ZADD LONG 1 m",
		"XADD LONG * f 1", "XGROUP CREATE LONG g $ MKSTREAM", "PFADD LONG", "JSON.SET LONG $ 1", "BF.ADD LONG 1",
		"FT.SUGADD LONG a 1", "RENAME string LONG", "COPY list LONG DB 1", "LMOVE list LONG LEFT LEFT",
		"SMOVE set LONG 1", "SUNIONSTORE LONG set", "SORT list STORE LONG",
		"EVAL redis.call('set','other',1);redis.pcall('set',('k'):rep(2^20+1),1) 0",
	} {
		m.expectNamed(longName, line, errLongName, "DBSIZE", ":3", "EXISTS string list set", ":3")
	}
	m.expectNamed(longName, "GET LONG", "_", "DEL LONG", ":0")
	// The companion row of expiring fields has a longer name than its key.
	m.expectNamed(longName[1:], "HSET LONG f 1", ":1", "HEXPIRE LONG 100 FIELDS 1 f", "*1\r\n:1")
}

func TestStoredLongNames(t *testing.T) {
	m := newMachineWith(t, fsm.Options{Version: gate.ShortKeys - 1, Halvings: 2})
	huge := longName + longName
	m.expectNamed(longName, "SET LONG 1", "+OK")
	m.expectNamed(huge, "SET LONG 1", "+OK", "SET LONG2 2", "+OK")
	m.do(fmt.Sprint("SETVERSION ", gate.ShortKeys))
	m.expectNamed(longName, "INCR LONG", ":2", "SET LONG 3", "+OK", "EXPIRE LONG 100", ":1", "GETDEL LONG", "$1\r\n3",
		"SET LONG 1", errLongName)
	m.expectNamed(huge, "EXPIRE LONG 100", "-ERR a key whose name has more than 2097152 bytes can only be read",
		"GET LONG", "$1\r\n1", "DEL LONG", ":1", "RENAME LONG2 short", "+OK", "DBSIZE", ":1")
}

func TestFollowingSkipsLongNames(t *testing.T) {
	m := newFollower(t)
	m.do(fmt.Sprint("SETVERSION ", gate.ShortKeys))
	m.steps(keyStep(following.StepNewKey, longName, "1"))
	m.loaded()
	if reply := m.steps(sent("SET a 1&", "SET "+longName+" 1", "SET b "+longName)...); reply.IsError() {
		t.Errorf("got %.200s", reply.Text)
	}
	m.expect("EXISTS a b", ":2", "DBSIZE", ":2")
	if lost := m.state().Copy.Lost; lost != 2 {
		t.Errorf("%d losses, want 2", lost)
	}
}
