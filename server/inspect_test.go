package server

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/cluster/phase"
	"redoubt/internal/settings/dynamic"
	"redoubt/server/internal/monitoring/recorder"
	"redoubt/server/internal/monitoring/slowlog"
)

// statOf returns the statistics of a command.
func (s *testServer) statOf(name string) CommandStat {
	all := s.Statistics().Commands
	if at := slices.IndexFunc(all, func(c CommandStat) bool { return c.Name == name }); at >= 0 {
		return all[at]
	}
	return CommandStat{}
}

func (s *testServer) wantStat(t *testing.T, name string, calls, failed, rejected int64) {
	t.Helper()
	got := s.statOf(name)
	if got.Calls != calls || got.Failed != failed || got.Rejected != rejected {
		t.Errorf("%s: %d calls, %d failed, %d rejected; want %d, %d and %d",
			name, got.Calls, got.Failed, got.Rejected, calls, failed, rejected)
	}
}

func TestStatistics(t *testing.T) {
	s := startServer(t, Config{})
	c := s.dial(t)
	c.send(request("SET", "a", "x") + request("INCR", "a") + request("INCR", "b") + request("GET") +
		request("CONFIG", "GET", "port") +
		request("MULTI") + request("INCR", "b") + request("INCR", "a") + request("EXEC") + request("NOPE"))
	for range 10 {
		c.reply()
	}
	c.call("PING") // calls are counted after their reply; those before this one are counted now
	s.wantStat(t, "incr", 4, 2, 0)
	s.wantStat(t, "set", 1, 0, 0)
	s.wantStat(t, "get", 0, 0, 1)
	s.wantStat(t, "exec", 1, 0, 0)
	s.wantStat(t, "config|get", 1, 0, 0)
	if got := s.statOf("incr"); got.Took.Count != 4 || got.Busy <= 0 || got.Took.Sum < got.Busy {
		t.Errorf("times of INCR: %+v", got)
	}
	if got := s.Statistics().Errors["ERR"]; got != 4 {
		t.Errorf("%d errors, want 4", got)
	}
	c.call("CONFIG", "SET", "latency-tracking", "no")
	c.call("INCR", "b")
	if got := c.call("INFO", "latencystats"); strings.Contains(got, "incr") {
		t.Errorf("latencystats while latency-tracking is off: %q", got)
	}
	if got := s.statOf("incr").Took.Count; got != 4 {
		t.Errorf("%d times while latency-tracking is off", got)
	}
	c.call("CONFIG", "SET", "latency-tracking", "yes", "latency-tracking-info-percentiles", "0 50.00 99.95")
	if got := c.call("INFO",
		"latencystats"); !regexp.MustCompile(
		`latency_percentiles_usec_incr:p0=[\d.]+,p50=[\d.]+,p99.95=[\d.]+\r\n`).MatchString(got) {
		t.Errorf("latencystats: %q", got)
	}
	c.call("CONFIG", "RESETSTAT")
	s.wantStat(t, "incr", 0, 0, 0)
}

func TestRefusedForWantOfALeaderIsRejected(t *testing.T) {
	s := startServer(t, Config{})
	c := s.dial(t)
	for _, e := range []error{nodeinfo.ErrNoLeader, nodeinfo.ErrUncertain} {
		s.engine.err = e
		c.call("SET", "a", "1")
	}
	s.engine.err = nil
	c.call("PING")
	s.wantStat(t, "set", 1, 1, 1)
}

func TestPercentiles(t *testing.T) {
	for value, want := range map[string]string{"": "", "50": "50", "0.0 50.0 100.0": "0 50 100", "99.999": "99.999"} {
		if got, err := recorder.CheckPercentiles(value); got != want || err != nil {
			t.Errorf("%q: %q, %v", value, got, err)
		}
	}
	for _, value := range []string{"x", "50 101", "-1", "nan", "50 x"} {
		if _, err := recorder.CheckPercentiles(value); err == nil {
			t.Errorf("%q is accepted", value)
		}
	}
}

// slowWords returns the commands in SLOWLOG, newest first.
func (s *testServer) slowWords() (all []string) {
	for _, e := range s.recorder.SlowLog.Newest(1000) {
		var words []string
		for _, arg := range e.Args {
			words = append(words, string(arg))
		}
		all = append(all, strings.Join(words, " "))
	}
	return all
}

func TestSlowLog(t *testing.T) {
	s := startServer(t, Config{})
	c := s.dial(t)
	c.call("CONFIG", "SET", "slowlog-log-slower-than", "0") // first, so that no id depends on how long a call takes
	c.call("CLIENT", "SETNAME", "me")
	c.call("SLOWLOG", "RESET")
	long := strings.Repeat("x", 130)
	for _, call := range [][]string{
		{"SET", "a", long},
		append([]string{"DEL"}, strings.Split(strings.Repeat("k", 39), "")...),
		{"AUTH", "user", "secret"}, {"HELLO", "3", "AUTH", "user", "secret", "SETNAME", "n"},
		{"CONFIG", "SET", "maxclients", "5000", "requirepass", "secret"},
		{"MIGRATE", "127.0.0.1", "x", "k", "0", "1", "REPLACE", "AUTH2", "user", "secret", "KEYS"},
		{"MULTI"}, {"GET", "a"}, {"EXEC"},
	} {
		c.call(call...)
	}
	c.call("CONFIG", "SET", "slowlog-log-slower-than", "-1")
	want := []string{
		"GET a", "MULTI", "MIGRATE 127.0.0.1 x k 0 1 REPLACE AUTH2 (redacted) (redacted) KEYS",
		"CONFIG SET maxclients 5000 requirepass (redacted)", "HELLO 3 AUTH (redacted) (redacted) SETNAME n",
		"AUTH (redacted) (redacted)", "DEL" + strings.Repeat(" k", 30) + " ... (9 more arguments)",
		"SET a " + long[:128] + "... (2 more bytes)", "SLOWLOG RESET"}
	if got := s.slowWords(); !slices.Equal(got, want) {
		t.Errorf("entries %q, want %q", got, want)
	}
	entry := c.call("SLOWLOG", "GET", "1")
	if !regexp.MustCompile(`^\*1\r\n\*6\r\n:10\r\n:\d+\r\n:\d+\r\n\*2\r\n\$3\r\nGET\r\n\$1\r\na\r\n\$\d+\r\n` +
		c.LocalAddr().String() + `\r\n\$2\r\nme\r\n$`).MatchString(entry) {
		t.Errorf("the newest entry: %q", entry)
	}
	c.call("CONFIG", "SET", "slowlog-max-len", "2")
	for _, call := range [][2]string{
		{"SLOWLOG LEN", ":2\r\n"}, {"SLOWLOG GET -2", "-ERR count should be greater than or equal to -1\r\n"},
		{"SLOWLOG GET 0", "*0\r\n"}, {"SLOWLOG RESET", "+OK\r\n"}, {"SLOWLOG GET -1", "*0\r\n"},
	} {
		if got := c.call(strings.Fields(call[0])...); got != call[1] {
			t.Errorf("%s: got %q, want %q", call[0], got, call[1])
		}
	}
}

// A pipeline may be slow as a whole although no single call is known to be. SLOWLOG then gets its most likely
// call.
func TestSlowPipeline(t *testing.T) {
	s := startServer(t, Config{})
	s.dial(t).call("PING")
	ran := func(names ...string) (calls []recorder.Call) {
		for _, name := range names {
			calls = append(calls, recorder.Call{
				Entry: s.entries.Of(s.table.Lookup([]byte(name))),
				Args:  &[][]byte{[]byte(name)},
			})
		}
		return calls
	}
	s.recorder.SlowLog.Reset() // PING may have been slow
	s.recorder.SlowLog.SetThreshold(1000)
	for _, step := range []struct {
		names []string
		took  time.Duration
		want  []string
	}{
		{[]string{"GET", "SET"}, 999 * time.Microsecond, nil},
		{[]string{"GET", "SORT", "GET"}, 1500 * time.Microsecond, []string{"SORT"}},
		{[]string{"GET", "INCR"}, 1500 * time.Microsecond, []string{"GET"}},
		{[]string{"GET", "INCR"}, 2 * time.Millisecond, []string{"INCR", "GET"}},
		{[]string{"EXEC"}, time.Second, nil},
	} {
		s.recorder.Record(&recorder.Segment{
			From:  s.clients.listed()[0],
			Ran:   ran(step.names...),
			Took:  time.Hour,
			Waits: &phase.Times{},
			Busy:  step.took,
		})
		if got := s.slowWords(); !slices.Equal(got, step.want) {
			t.Errorf("%q that took %v: noted %q, want %q", step.names, step.took, got, step.want)
		}
		s.recorder.SlowLog.Reset()
	}
}

// line reads a line of MONITOR and returns it without the time and the client's address.
func (c *client) line() string {
	c.t.Helper()
	line := c.reply()
	m := regexp.MustCompile(`^\+\d+\.\d{6} \[(\d+) ([^\]]+)\] (.*)\r\n$`).FindStringSubmatch(line)
	if m == nil {
		c.t.Fatalf("not a line of MONITOR: %q", line)
	}
	return m[1] + " " + m[3]
}

func TestMonitor(t *testing.T) {
	s := startServer(t, Config{})
	m, c := s.dial(t), s.dial(t)
	c.call("SET", "before", "1")
	if got := m.call("MONITOR"); got != "+OK\r\n" {
		t.Fatalf("MONITOR: %q", got)
	}
	for _, call := range [][]string{
		{"set", "a", "\x00\a\b\t\n\v\r\"\\\x7f\xffé"}, {"CONFIG", "GET", "port"}, {"AUTH", "secret"}, {"SELECT", "3"},
		{"GET"}, {"MULTI"},
		{"GET", "a"}, {"INCR", "n"}, {"EXEC"},
	} {
		c.call(call...)
	}
	for _, want := range []string{
		`0 "set" "a" "\x00\a\b\t\n\x0b\r\"\\\x7f\xff\xc3\xa9"`, `0 "AUTH" "(redacted)"`, `3 "SELECT" "3"`,
		`3 "MULTI"`, `3 "GET" "a"`, `3 "INCR" "n"`, `3 "EXEC"`,
	} {
		if got := m.line(); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
	m.send(request("GET", "a") + request("PING") + request("MONITOR") + request("RESET") + request("GET", "a"))
	m.want("-ERR Replica can't interact with the keyspace\r\n+PONG\r\n")
	if got := m.line(); got != `0 "PING"` {
		t.Errorf("MONITOR shows its client's own call as %s", got)
	}
	m.want("+RESET\r\n$" + fmt.Sprint(len("\x00\a\b\t\n\v\r\"\\\x7f\xffé")) + "\r\n")
	if n := s.recorder.Monitors.Count(); n != 0 {
		t.Errorf("%d clients monitor after RESET", n)
	}
	if got := s.recorder.ReportThreshold(); got.Nanoseconds() != dynamic.SlowLogThreshold.Default*1000 {
		t.Errorf("the threshold is %d ns after the last MONITOR has ended", got)
	}
}

func TestMonitorEndsWithItsConnection(t *testing.T) {
	s := startServer(t, Config{})
	for _, end := range []func(c *client){func(c *client) { c.call("QUIT") }, func(c *client) { c.Close() }} {
		m := s.dial(t)
		m.call("MONITOR")
		end(m)
		eventually(t, "MONITOR ends", func() bool { return s.recorder.Monitors.Count() == 0 })
	}
	c := s.dial(t)
	c.send(request("MULTI") + request("MONITOR") + request("EXEC"))
	c.want("+OK\r\n+QUEUED\r\n*1\r\n-ERR MONITOR isn't allowed for DENY BLOCKING client\r\n")
}

// A MONITOR client that does not read is disconnected and does not delay others.
func TestMonitorThatDoesNotRead(t *testing.T) {
	s := startServer(t, Config{})
	m, c := s.dial(t), s.dial(t)
	c.call("CONFIG", "SET", "client-output-buffer-limit", "pubsub 1mb 0 0")
	m.call("MONITOR")
	value := strings.Repeat("v", 100_000)
	for range 1000 {
		if s.recorder.Monitors.Count() == 0 {
			return
		}
		c.call("SET", "a", value)
	}
	eventually(t, "the client is disconnected", func() bool { return s.recorder.Monitors.Count() == 0 })
}

func TestLatencyEvents(t *testing.T) {
	s := startServer(t, Config{})
	c := s.dial(t)
	l := &s.recorder.Latency
	c.call("CONFIG", "SET", "latency-monitor-threshold", "0")
	c.call("LATENCY", "RESET")
	l.Note(nodeinfo.EventApply, time.Hour)
	if got := c.call("LATENCY", "LATEST"); got != "*0\r\n" {
		t.Errorf("events are recorded although the threshold is 0: %q", got)
	}
	if got := c.call("LATENCY", "DOCTOR"); !strings.Contains(got, "The latency monitor is off") {
		t.Errorf("DOCTOR: %q", got)
	}
	c.call("CONFIG", "SET", "latency-monitor-threshold", "20")
	l.Note(nodeinfo.EventLogSync, 19*time.Millisecond)
	l.Note(nodeinfo.EventApply, 30*time.Millisecond)
	c.call("DEBUG", "SLEEP", "0.02")
	if got := c.call("LATENCY",
		"LATEST"); !regexp.MustCompile(
		`^\*2\r\n\*4\r\n\$5\r\napply\r\n:\d+\r\n:30\r\n:30\r\n\*4\r\n\$7\r\ncommand\r\n`).MatchString(got) {
		t.Errorf("LATEST: %q", got)
	}
	if got := c.call("LATENCY", "DOCTOR"); !strings.Contains(got, "- apply: ") ||
		strings.Contains(got, "- log-sync: ") {
		t.Errorf("DOCTOR: %q", got)
	}
	if got := c.call("LATENCY", "GRAPH", "nope"); got != "-ERR No samples available for event 'nope'\r\n" {
		t.Errorf("GRAPH: %q", got)
	}
	if got := c.call("LATENCY", "RESET", "APPLY", "nope"); got != ":1\r\n" {
		t.Errorf("RESET: %q", got)
	}
	if got := c.call("LATENCY", "HISTORY", "apply"); got != "*0\r\n" {
		t.Errorf("HISTORY: %q", got)
	}
}

// The sizes and errors are those of Valkey 9.1.
func TestCommandLog(t *testing.T) {
	s := startIdleServer(t)
	c := s.dial(t)
	long := strings.Repeat("v", 1<<20)
	c.send(request("SET", "long", long) + request("GET", "long") + request("SET", "k", "1234"))
	for range 3 {
		c.reply()
	}
	c.call("CONFIG", "SET", "commandlog-request-larger-than", "30", "commandlog-reply-larger-than", "10",
		"commandlog-execution-slower-than", "-1")
	for _, call := range []string{
		"SET k 123", "GET k", "SET k 1234", "MULTI", "GET k", "EXEC", "CONFIG SET commandlog-request-larger-than -1",
	} {
		c.call(strings.Fields(call)...)
	}
	for log, want := range map[*slowlog.Log]string{
		&s.recorder.LargeRequests: "SET 30,CONFIG 160,SET 1048611,", &s.recorder.LargeReplies: "GET 10,GET 1048588,",
	} {
		got := ""
		for _, e := range log.Newest(9) {
			got += fmt.Sprintf("%s %d,", e.Args[0], e.Amount)
		}
		if got != want {
			t.Errorf("logged %s, want %s", got, want)
		}
	}
	s.recorder.SlowLog.Add(slowlog.Entry{Amount: 7})
	for _, step := range [][2]string{
		{"COMMANDLOG LEN Large-Request", `^:3\r`},
		{"COMMANDLOG GET 1 large-request", `^\*1\r\n\*6\r\n:2\r\n:\d+\r\n:30\r\n\*3\r\n`},
		{"CONFIG SET commandlog-large-request-max-len 1", "OK"}, {"COMMANDLOG LEN large-request", "^:1"},
		{"COMMANDLOG GET -1 slow", `:7\r`}, {"COMMANDLOG RESET slow", "OK"}, {"SLOWLOG LEN", "^:0"},
		{"CONFIG GET slowlog-log-slower-than", `-1\r`},
		{"COMMANDLOG GET -2 x", "count should be"}, {"COMMANDLOG GET 1 x", "type should be"},
		{"COMMANDLOG LEN x", "type should be"},
		{"COMMANDLOG RESET x", "type should be"}, {"COMMANDLOG HELP", "RESET <type>"},
	} {
		if got := c.call(strings.Fields(step[0])...); !regexp.MustCompile(step[1]).MatchString(got) {
			t.Errorf("%s: got %q", step[0], got)
		}
	}
}

// In RESP3 a subscriber may use keys, but not if it monitors as well.
func TestMonitorThatSubscribesCannotUseKeys(t *testing.T) {
	c := startServer(t, Config{}).dial(t)
	c.call("HELLO", "3")
	c.send(request("SUBSCRIBE", "a") + request("GET", "k"))
	c.want(">3\r\n$9\r\nsubscribe\r\n$1\r\na\r\n:1\r\n_\r\n")
	c.send(request("MONITOR") + request("GET", "k"))
	c.want("+OK\r\n-ERR Replica can't interact with the keyspace\r\n")
}
