package alarm

import (
	"testing"
	"time"

	"redoubt/internal/cluster/load"
	"redoubt/internal/cluster/phase"
)

func TestRequestsWaiting(t *testing.T) {
	mailer := load.Client{Host: "10.0.3.7", Name: "mailer", User: "app", Connections: 31}
	shapes := []load.Shape{
		{Call: load.Call{Command: "KEYS"}, Busy: 20 * time.Second},
		{
			Call: load.Call{Command: "EVALSHA 2c21b416", Logged: true, Key: "jobs\r\n"},
			Busy: 15 * time.Second, Queued: 30, Dropped: 412, Clients: []load.Client{mailer},
		},
	}
	waiting := func(p phase.Phase) Sample {
		return Sample{Load: load.Report{Waiting: 2100 * time.Millisecond, Shapes: shapes}, Phase: p, Pauser: mailer}
	}
	queued := Sample{Load: load.Report{Queued: 300 * time.Millisecond, Shapes: shapes}}
	const (
		script = " EVALSHA 2c21b416 used 50% of the applier in the last 30s. Commands queued: 30; dropped: 412."
		client = `10.0.3.7 (name "mailer"; user "app"; 31 connections).`
		source = "|The commands came mostly from " + client + ` Their costliest key is "jobs\r\n".`
		waited = "critical Requests have waited up to 2.1s in the phase "
	)
	for _, c := range []struct {
		sample      Sample
		count, calm int
		want        string
	}{
		{waiting(phase.Applier), 9, 0, ""},
		{waiting(phase.Applier), 10, 4, waited + `"applier".` + script + source},
		{waiting(phase.Applier), 20, 5, ""},
		{waiting(phase.Disk), 10, 0, waited + `"disk".|`},
		{waiting(phase.Leader), 10, 0,
			waited + `"leader". KEYS used 66% of a CPU in the last 30s.|The commands came through other nodes.`},
		{waiting(phase.Paused), 10, 0, waited + `"paused". CLIENT PAUSE is in effect.` +
			"|The pause came from " + client},
		{queued, 26, 0, ""},
		{queued, 100, 0, `warning Costly requests have waited up to 300ms in the phase "queue".` + script + source},
		{Sample{Routed: 2 * time.Second}, 30, 0, `warning Requests have waited up to 2s in the phase "shard".|`},
	} {
		facts := healthy()
		for range c.count {
			facts.Waits = facts.Waits.With(c.sample)
		}
		for range c.calm {
			facts.Waits = facts.Waits.With(Sample{Load: load.Report{Shapes: shapes}})
		}
		got := ""
		for _, a := range Find(facts) {
			got += string(a.Level) + " " + a.Evidence + "|" + a.Detail
		}
		if got != c.want {
			t.Errorf("got  %s\nwant %s", got, c.want)
		}
	}
}
