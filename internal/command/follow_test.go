package command

import (
	"crypto/sha1"
	"slices"
	"strconv"
	"strings"
	"testing"

	"redoubt/fsm"
	"redoubt/internal/cluster/gate"
	"redoubt/internal/command/following"
	"redoubt/internal/redis/rdb"
	"redoubt/internal/redis/resp"
)

// follower is a machine that follows a server with one master, and logs what a node would.
type follower struct{ *machine }

func newFollower(t *testing.T) follower {
	t.Helper()
	m := follower{newFirstMachine(t)}
	m.expect("SETVERSION 2", "+OK", "SET own 1", "+OK")
	m.log(following.BeginCall("source:6379", 1, false))
	m.log(following.LoadCall(m.state().Turn, []following.Master{{Addr: "source:6379"}}))
	return m
}

func (m follower) state() *following.Following { return following.RecordOf(m.fsm.Settings().Following) }

func (m follower) log(call fsm.Call) resp.Reply {
	m.t.Helper()
	reply, err := m.try(call.Args)
	if err != nil {
		m.t.Fatal(err)
	}
	if _, err := m.fsm.Check(func() error { return nil }); err != nil {
		m.t.Fatal(err)
	}
	return reply
}

// stepsCall returns the call with steps from the present offset on, each of which moves it by one.
func (m follower) stepsCall(steps ...following.Step) fsm.Call {
	f := m.state()
	from := f.Latest().Masters[0].Offset
	var args [][]byte
	for i, s := range steps {
		s.Offset = from + int64(i) + 1
		if from < 0 && s.Kind == following.StepResume {
			s.Offset = 100
		} else if from < 0 {
			s.Offset = from - int64(i) - 1
		}
		args = append(append(args, s.AppendHead(nil)), s.Args...)
	}
	return following.StepsCall(f.Turn, 0, from, args)
}

func (m follower) steps(steps ...following.Step) resp.Reply { return m.log(m.stepsCall(steps...)) }

func (m follower) loaded() { m.steps(following.ResumeStep(following.Master{ID: "id"})) }

func keyStep(kind following.StepKind, key, value string) following.Step {
	return following.Step{Kind: kind, Args: [][]byte{[]byte(key), rdb.AppendString(nil, []byte(value))}}
}

// sent returns steps of commands. One that ends with & is joined to the next.
func sent(lines ...string) (steps []following.Step) {
	for _, line := range lines {
		line, joined := strings.CutSuffix(line, "&")
		steps = append(steps, following.Step{Kind: following.StepCommand, Joined: joined, Args: words(line)})
	}
	return steps
}

var refused = "-" + ErrFollowing.Text

func TestCopyIsHiddenUntilItIsWhole(t *testing.T) {
	m := newFollower(t)
	m.observed.listens = true
	m.expect("SETCONFIG ALWAYS notify-keyspace-events KEAn", "+OK")
	library := following.Step{Kind: following.StepCommand, Args: [][]byte{[]byte("FUNCTION"), []byte("LOAD"),
		[]byte("#!lua name=l\nredis.register_function{function_name='f', callback=function() return 7 end, flags={'no-writes'}}")}}
	m.steps(keyStep(following.StepNewKey, "a", "1"), keyStep(following.StepMore, "a", "2"),
		keyStep(following.StepKey, "b", "1"),
		keyStep(following.StepKey, "b", "3"), library)
	m.expect("DBSIZE", ":1", "GET own", "$1\r\n1", "GET a", "_", "FCALL_RO f 0", "-ERR Function not found")
	m.loaded()
	m.expect("DBSIZE", ":2", "GET own", "_", "GET a", "$2\r\n12", "GET b", "$1\r\n3", "FCALL_RO f 0", ":7")
	if len(m.observed.list) != 0 {
		t.Errorf("subscribers got %q", m.observed.list)
	}
	m.steps(sent("DEL a")...)
	if !slices.Contains(m.observed.list, "__keyevent@0__:del a") {
		t.Errorf("subscribers got %q", m.observed.list)
	}
}

func TestCopyThatIsNotWholeIsDropped(t *testing.T) {
	for name, end := range map[string]func(m follower){
		"no one":       func(m follower) { m.log(following.EndCall()) },
		"another node": func(m follower) { m.log(following.ClaimCall(2, m.state().Calls)) },
		"restored backup": func(m follower) {
			m.index++
			if err := m.fsm.Apply(
				[]fsm.Entry{{Position: fsm.Position{Index: m.index, Term: 1}, Succeeds: true}}); err != nil {
				t.Fatal(err)
			}
		},
	} {
		m := newFollower(t)
		before := m.fsm.Memory().DataBytes
		m.steps(keyStep(following.StepNewKey, "a", "1"))
		late := m.stepsCall(following.ResumeStep(following.Master{ID: "id"}))
		end(m)
		if reply := m.log(late); reply.Text != following.ErrTurnOver.Text || m.fsm.Memory().DataBytes != before {
			t.Errorf("%s: %v, and %d bytes in place of %d", name, reply, m.fsm.Memory().DataBytes, before)
		}
		m.expect("GET own", "$1\r\n1", "DBSIZE", ":1")
		if active := m.state().Active; active != (name == "another node") {
			t.Errorf("%s: follows: %v", name, active)
		}
	}
}

func TestStepsApplyOnce(t *testing.T) {
	m := newFollower(t)
	m.loaded()
	silent := m.state().Calls
	call := m.stepsCall(sent("INCR n", "INCR n")...)
	for range 2 {
		if reply := m.log(call); reply.Int != 102 {
			t.Errorf("got %v", reply)
		}
	}
	m.expect("GET n", "$1\r\n2")
	if reply := m.log(following.ClaimCall(2, silent)); !reply.IsError() || m.state().Node != 1 {
		t.Errorf("a claim after the node was heard: %v", reply)
	}
}

func TestStepsLeaveTheRestToAnotherEntry(t *testing.T) {
	m := newFollower(t)
	m.loaded()
	large := " " + strings.Repeat("x", 9<<20)
	if reply := m.steps(sent("SET a"+large, "SET b"+large+"&", "SET c 1", "SET d 1")...); reply.Int != 103 {
		t.Errorf("got %v", reply)
	}
	m.expect("EXISTS a b c", ":3", "EXISTS d", ":0")
}

func TestCommandBeyondTheBoundsNeedsNewCopy(t *testing.T) {
	m := newFollower(t)
	m.loaded()
	m.expect("SETCONFIG ALWAYS lua-instruction-limit 1000", "+OK")
	endless := following.Step{
		Kind: following.StepCommand,
		Args: [][]byte{[]byte("EVAL"), []byte("while true do end"), []byte("0")},
	}
	call := m.stepsCall(append(sent("SET before 1", "SET with 1&"), endless)...)
	for range 2 {
		if reply := m.log(call); !strings.HasPrefix(reply.Text, following.ErrNewCopy.Text) {
			t.Errorf("got %v", reply)
		}
	}
	m.expect("EXISTS before", ":1", "EXISTS with", ":0")
	if master := m.state().Copy.Masters[0]; master.ID != "" || master.Offset != 101 {
		t.Errorf("got %+v", master)
	}
}

func TestSourceDecidesWhatExpires(t *testing.T) {
	m := newFollower(t)
	old := keyStep(following.StepNewKey, "old", "5")
	old.ExpireAt = 1
	m.steps(old)
	m.loaded()
	m.steps(sent("SET n 1 PX 10", "HSET h f 1 g 1", "HPEXPIREAT h 2 FIELDS 1 f", "SET gone 1 PXAT 3")...)
	m.now += 1000
	m.expect("GET n", "_", "DBSIZE", ":1", "HLEN h", ":1", "SWEEPEXPIRED 100", ":0",
		"SETCONFIG ALWAYS maxmemory 1 maxmemory-policy allkeys-random", "+OK")
	m.write("EVAL", "return redis.call('get', 'n')", "0")
	if m.fsm.ExpireDue(m.now) || m.fsm.Memory().Over() {
		t.Error("the leader would delete keys")
	}
	m.steps(sent("INCR n", "PERSIST n", "INCR old", "PERSIST old", "HINCRBY h f 1", "HPERSIST h FIELDS 1 f")...)
	m.expect("GET n", "$1\r\n2", "GET old", "$1\r\n6", "HGET h f", "$1\r\n2")
	m.log(following.EndCall())
	if !m.fsm.ExpireDue(m.now) || !m.fsm.Memory().Over() {
		t.Error("the leader would not delete keys")
	}
	m.expect("SWEEPEXPIRED 100", ":1")
}

func TestLogRefusesWritesWhileFollowing(t *testing.T) {
	m := newFollower(t)
	for _, line := range []string{
		"SET a 1", "DEL own", "FLUSHALL", "SWAPDB 0 1", "TRY 1 1 BLPOP l 0", "LINEUP 1 1 BLPOP l 0",
		"MIGRATEDEL own 2", "EVICT own 2", "ADDTODRAFT name x", "ONCE s 1 0 SET a 1", "FUNCTION FLUSH",
		"SCRIPT FLUSH",
	} {
		m.expect(line, refused)
	}
	if reply := m.write("EVAL", "return redis.call('del', 'own')", "0"); !strings.HasPrefix(reply.Text, "READONLY") {
		t.Errorf("a script got %v", reply)
	}
	m.expect("GET own", "$1\r\n1", "ACL SETUSER bob on", "+OK")
	m.log(following.EndCall())
	m.expect("DEL own", ":1")
}

func TestLagIsOfFreshReports(t *testing.T) {
	const reportTTL = 3000
	for _, c := range []struct {
		link    following.Link
		silence int64
		want    int64
	}{
		{following.Link{Up: true, Offset: 110}, 0, 9}, {following.Link{Up: true, Offset: 110}, reportTTL + 1, -1},
		{following.Link{Up: true, Offset: 101, Mute: true}, 0, -1},
	} {
		m := newFollower(t)
		m.loaded()
		m.log(following.ReportCall(m.state().Turn, c.link))
		m.steps(sent("SET a 1")...)
		if got := m.state().AsOf(m.now + c.silence).Behind(); got != c.want {
			t.Errorf("%+v: %d bytes behind", c, got)
		}
	}
}

func TestLossesAreNamed(t *testing.T) {
	m := newFollower(t)
	m.steps(keyStep(following.StepNewKey, "torn", "1"), following.Step{Kind: following.StepMore, Args: words("torn @")},
		keyStep(following.StepMore, "torn", "3"))
	m.loaded()
	m.steps(sent("JSON.SET doc $ 1", "ACL SETUSER eve on", "FOLLOWEND", "SET a 1", "MOVE a 99")...)
	m.steps(following.Step{Kind: following.StepCommand, DB: 16, Args: words("SET high 1")},
		following.Step{Kind: following.StepCommand, DB: 16, Args: words("FLUSHDB")})
	want := []string{
		`key "torn" in database 0: its value is damaged or too large`,
		`JSON.SET "doc" in database 0: ERR unknown command`,
		`ACL "SETUSER" in database 0: ERR not a command on data`, `FOLLOWEND in database 0: ERR unknown command`,
		`MOVE "a" in database 0: ERR DB index is out of range`,
		`SET "high" in database 16: there are only 16 databases here`,
	}
	if got := m.state().Copy.Named; !slices.Equal(got, want) {
		t.Errorf("got %q", got)
	}
	m.expect("DBSIZE", ":0")
	m.steps(sent(slices.Repeat([]string{"NOSUCH"}, 30)...)...)
	if c := m.state().Copy; c.Lost != 36 || len(c.Named) != following.LossesNamed {
		t.Errorf("%d losses, %d of them named", c.Lost, len(c.Named))
	}
}

// Redis 5 and 6 may send scripts as they were called.
func TestScriptsOfTheSource(t *testing.T) {
	m := newFollower(t)
	m.loaded()
	const text = "redis.call('rpush','l',math.random(1000000))"
	m.steps(sent("EVAL " + text + " 0")...)
	for i := range fsm.RanScriptsMax + 1 {
		m.write("EVAL", "return "+string(resp.Decimal(int64(i))), "0")
	}
	m.steps(sent("EVALSHA " + hexSHA(sha1.Sum([]byte(text))) + " 0")...)
	m.expect("LRANGE l 0 -1", "*2\r\n$6\r\n170829\r\n$6\r\n170829") // the first number after srand48(0)
}

func TestReplacedValueIsNotKept(t *testing.T) {
	m := newFollower(t)
	m.loaded()
	m.steps(sent("SET live old", "VADD new x", "RENAME new live")...)
	m.expect("GET live", "_")
	if named := m.state().Copy.Named; !slices.Contains(named, `key "live" in database 0: its new value was left out`) {
		t.Errorf("the losses are %q", named)
	}
}

func TestCopyOfRestartedSource(t *testing.T) {
	for _, c := range []struct {
		name, id string
		keys     []string
		halts    bool
	}{
		{"it has deleted its keys", "id", nil, false},
		{"it has restarted with most keys", "new", []string{"a", "b"}, false},
		{"it has restarted with few keys", "new", []string{"x"}, true},
	} {
		m := newFollower(t)
		m.loaded()
		m.steps(sent("MSET a 1 b 2 c 3")...)
		load := func() {
			m.log(following.LoadCall(m.state().Turn, []following.Master{{Addr: "source:6379"}}))
			for _, key := range c.keys {
				m.steps(keyStep(following.StepNewKey, key, "1"))
			}
			m.steps(following.ResumeStep(following.Master{ID: c.id}))
		}
		load()
		if m.state().Halted != c.halts {
			t.Fatalf("%s: %+v", c.name, m.state())
		}
		if c.halts {
			m.expect("DBSIZE", ":3")
			if !m.log(following.ClaimCall(2, m.state().Calls)).IsError() ||
				!m.log(following.BeginCall("source:6379", 1, true)).IsNull() {
				t.Errorf("%s: a node or a Sentinel goes on", c.name)
			}
			m.log(following.BeginCall("source:6379", 1, false))
			load()
		}
		m.expect("DBSIZE", ":"+strconv.Itoa(len(c.keys)))
	}
}

func TestRestartIsNoticedAfterNewCopyWasNeeded(t *testing.T) {
	for id, halts := range map[string]bool{"id": false, "new": true} {
		m := newFollower(t)
		m.expect("SETVERSION "+strconv.Itoa(gate.FormerMasterID), "+OK")
		m.loaded()
		m.steps(append(sent("MSET a 1 b 2 c 3"), following.Step{Kind: following.StepRestart, Args: words("why")})...)
		m.log(following.LoadCall(m.state().Turn, []following.Master{{Addr: "source:6379"}}))
		m.steps(following.ResumeStep(following.Master{ID: id}))
		if m.state().Halted != halts {
			t.Errorf("an empty copy with the id %q: %+v", id, m.state())
		}
	}
}
