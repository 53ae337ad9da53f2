package recorder

import (
	"bytes"
	"math"
	"strings"
	"testing"
	"time"

	"redoubt/internal/cluster/phase"
	"redoubt/internal/command"
	"redoubt/internal/redis/resp"
	"redoubt/internal/settings/dynamic"
	"redoubt/server/internal/commands"
	"redoubt/server/internal/monitoring/stats"
	"redoubt/server/internal/socket/connection"
)

func TestRecorderThreshold(t *testing.T) {
	rec := New(&stats.Server{}, nil, nil, dynamic.NewValues())
	want := func(what string, threshold time.Duration) {
		t.Helper()
		if got := time.Duration(rec.reportThreshold.Load()); got != threshold {
			t.Errorf("%s: the threshold is %v, want %v", what, got, threshold)
		}
	}
	want("SLOWLOG", 10*time.Millisecond)
	rec.Latency.SetThreshold(2)
	remove := rec.AddMonitor(&connection.Output{}, false)
	want("MONITOR", math.MinInt64)
	remove()
	want("LATENCY", 2*time.Millisecond)
}

func TestQueuedLatencyIsApart(t *testing.T) {
	specs, err := command.NewTable()
	if err != nil {
		t.Fatal(err)
	}
	rec := New(&stats.Server{}, commands.NewTable(specs), nil, dynamic.NewValues())
	get := []Call{{Entry: rec.Entries.Lookup([]byte("get")), Args: &[][]byte{}}}
	rec.Record(&Segment{Ran: get, Took: 100, Waits: &phase.Times{}})
	rec.Record(&Segment{Ran: get, Took: 200, Waits: &phase.Times{phase.Queue: 1}})
	for _, want := range [][2]time.Duration{{100, 200}, {0, 0}} {
		if got := [2]time.Duration{rec.Ordinary.TakeQuantile(1), rec.Queued.TakeQuantile(1)}; got != want {
			t.Errorf("the ordinary and queued latencies are %v, want %v", got, want)
		}
	}
}

// If a script runs again, the calls of its discarded run are neither counted nor shown.
func TestCallsOfDiscardedScripts(t *testing.T) {
	specs, err := command.NewTable()
	if err != nil {
		t.Fatal(err)
	}
	rec := New(&stats.Server{}, commands.NewTable(specs), nil, dynamic.NewValues())
	n := &ScriptCalls{entries: rec.Entries, monitored: true}
	bad, ok := resp.NewError("WRONGTYPE no"), resp.OK
	called := func(call int, word string, reply *resp.Reply) {
		n.Called(call, 2, [][]byte{[]byte("set"), []byte(word)}, reply)
	}
	for range 2 {
		n.Begin(0)
		called(0, "a", &ok)
		called(0, "b", &bad)
		called(0, "c", &bad)
		n.Begin(3)
		called(3, "d", &ok)
	}
	at := time.Unix(1, 2000)
	if got, want := string(appendTrace(nil, at, n.trace(0))),
		"+1.000002 [2 lua] \"set\" \"a\"\r\n+1.000002 [2 lua] \"set\" \"b\"\r\n"+
			"+1.000002 [2 lua] \"set\" \"c\"\r\n"; got != want {
		t.Errorf("lines %q, want %q", got, want)
	}
	rec.recordScripts(n)
	// The script returned an error of its command, which is counted already.
	rec.CountFailure(n, 0, "WRONGTYPE no script: abc")
	rec.CountFailure(n, 3, "WRONGTYPE no")
	if got := rec.Entries.Lookup([]byte("set")).Stats.Totals(); got != (stats.Totals{Calls: 4, Failed: 2}) {
		t.Errorf("SET has %+v, want 4 calls of which 2 have failed", got)
	}
	if got := rec.Stats.Errors()["WRONGTYPE"]; got != 3 {
		t.Errorf("%d errors, want 3", got)
	}
}

func TestReleasedScriptCallsKeepOnlyMemory(t *testing.T) {
	specs, err := command.NewTable()
	if err != nil {
		t.Fatal(err)
	}
	c := &ScriptCalls{entries: commands.NewTable(specs), monitored: true}
	c.Called(0, 0, [][]byte{[]byte("get"), []byte("key")}, new(resp.NewError("WRONGTYPE no")))
	c.Release()
	if len(c.counts)+len(c.lines)+len(c.failures)+c.lineBytes > 0 || cap(c.counts) == 0 {
		t.Errorf("the next request gets %+v", c)
	}
}

func TestRedacted(t *testing.T) {
	specs, err := command.NewTable()
	if err != nil {
		t.Fatal(err)
	}
	for _, call := range []string{
		"ACL,SETUSER,u,on,SECRET,~k,db=1,(+get %R~k),resetpass", "CONFIG,SET,timeout,1,primaryauth,SECRET",
		"CONFIG,SET,timeout,SECRET,SECRET", "SENTINEL,SET,m,auth-pass,SECRET", "RAFT,JOIN,a,b,1,5,SECRET,SECRET,SECRET",
	} {
		for _, secret := range []string{"x", ">x", "<x", "#x", "!x", "(>x)", "~k >x", "onx"} {
			args := bytes.Split([]byte(strings.ReplaceAll(call, "SECRET", secret)), []byte(","))
			got := string(bytes.Join(specs.WithoutSecrets(args), []byte(",")))
			if got != strings.ReplaceAll(call, "SECRET", command.Redacted) {
				t.Errorf("%q is shown as %s", args, got)
			}
		}
	}
}
