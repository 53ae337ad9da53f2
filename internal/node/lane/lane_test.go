package lane

import (
	"errors"
	"fmt"
	"runtime"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"redoubt/fsm"
	"redoubt/internal/cluster/load"
	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/cluster/phase"
	"redoubt/internal/command"
)

const requestTimeout = 5 * time.Second

// client is a load.Origin whose attention changes at a set time.
type client struct {
	name     string
	leaves   time.Time
	leavesAs load.Attention
	backlog  load.Backlog
}

func (c *client) Identify() (addr, name, user string) { return "10.0.0.7:4000", c.name, "app" }
func (*client) NoteWait(phase.Phase)                  {}
func (c *client) Backlog() load.Backlog               { return c.backlog }

func (c *client) Attention() load.Attention {
	if time.Now().Before(c.leaves) {
		return load.Waiting
	}
	return c.leavesAs
}

// rig is a lane on a fake clock.
type rig struct {
	*Lane
	t *testing.T
}

func inRig(t *testing.T, test func(t *testing.T, r rig)) {
	table, err := command.NewTable()
	if err != nil {
		t.Fatal(err)
	}
	synctest.Test(t, func(t *testing.T) {
		begun := time.Now()
		r := rig{Lane: New(table, func() time.Duration { return time.Since(begun) }, requestTimeout), t: t}
		test(t, r)
		synctest.Wait()
		if len(r.flows) > 0 || r.queued.Load() != 0 || r.pacedInFlight != 0 {
			t.Errorf("left over: %d flows, %d queued, %v paced", len(r.flows), r.queued.Load(), r.pacedInFlight)
		}
	})
}

func wait(signal <-chan struct{}, limit, _ time.Duration) error {
	select {
	case <-signal:
	case <-time.After(limit):
	}
	return nil
}

func (r rig) request(lines ...string) *fsm.Request {
	req := &fsm.Request{}
	req.Origin = &client{name: "worker"}
	for _, line := range lines {
		var args [][]byte
		for word := range strings.FieldsSeq(line) {
			args = append(args, []byte(word))
		}
		req.Calls = append(req.Calls, r.table.Find(args).CallOf(0, args))
	}
	return req
}

// apply imitates the applier, which executes a request's first call in the given time.
func (r rig) apply(req *fsm.Request, took time.Duration) {
	run := r.Begin(load.Metered{Args: req.Calls[0].Args, Origin: req.Origin, Logged: true})
	run.Lap(load.Lap{Units: int64(costly / unitTime)})
	time.Sleep(took)
	req.Timed += run.End(load.Lap{Ran: int64(took - firstSlice)})
	r.NoteApply(took)
}

func (r rig) learn(line string, took time.Duration) {
	for range 20 {
		r.apply(r.request(line), took)
	}
}

func (r rig) enter(req *fsm.Request) *Turn {
	turn, err := r.EnterWrite(req, req.Calls, wait)
	if err != nil {
		r.t.Error(err)
	}
	return turn
}

func TestPrediction(t *testing.T) {
	inRig(t, func(t *testing.T, r rig) {
		r.learn("LREM big 0 x", 50*time.Millisecond)
		r.learn("HSET indexed f v", 5*time.Millisecond)
		r.learn("EVAL slow 1 k", 5*time.Millisecond)
		r.learn("DEL"+strings.Repeat(" key", 1000), 20*time.Millisecond)
		for line, want := range map[string]bool{
			"lrem big 0 y": true, "LREM new 0 x": true, "HSET indexed f v": true, "HSET other f v": false,
			"EVAL slow 1 k": true, "EVAL fast 1 k": false, "DEL key": false, "SET k v": false,
			"SET k " + strings.Repeat("v", 1<<20): true,
		} {
			if got := !r.Bypasses(r.request(line)); got != want {
				t.Errorf("%.30s: costly is %v", line, got)
			}
		}
		own := r.request("LREM big 0 x")
		own.Origin = nil
		if !r.Bypasses(own) {
			t.Error("the node's own request queues")
		}
	})
}

func TestOutlierIsForgotten(t *testing.T) {
	inRig(t, func(t *testing.T, r rig) {
		const line = "EVAL script 1 queue"
		r.NoteCheap(r.request("GET k"))
		r.apply(r.request(line), 2*time.Second)
		begun, runs := time.Now(), 0
		for ; !r.Bypasses(r.request(line)) && runs < 100; runs++ {
			req := r.request(line)
			turn := r.enter(req)
			turn.NoteExecuted(req)
			turn.Leave()
		}
		if runs == 0 || runs > 10 || time.Since(begun) > 0 {
			t.Errorf("%d cheap runs have taken turns, and waited for %v", runs, time.Since(begun))
		}
	})
}

func TestCheapKeyEscapesTheGuess(t *testing.T) {
	inRig(t, func(t *testing.T, r rig) {
		r.apply(r.request("EVAL script 1 first"), time.Second)
		req := r.request("EVAL script 1 cheap")
		turn := r.enter(req)
		turn.NoteExecuted(req)
		turn.Leave()
		if !r.Bypasses(req) || r.Bypasses(r.request("EVAL script 1 next")) {
			t.Error("a cheap key is not told apart from new ones")
		}
	})
}

func TestPortion(t *testing.T) {
	inRig(t, func(t *testing.T, r rig) {
		const cheap, short = "SET k v", "LREM list 0 x"
		r.learn(short, 4*time.Millisecond)
		req := r.request(cheap, short, cheap, short, cheap, short)
		if got := r.Portion(req, req.Calls); got != 5 {
			t.Errorf("%d calls fit in the window", got)
		}
		held := r.enter(r.request(short, short, short))
		go func() { r.enter(r.request(short)).Leave() }()
		synctest.Wait()
		if got := r.Portion(req, req.Calls); got != 1 {
			t.Errorf("%d calls go ahead of a queue", got)
		}
		held.Leave()
		synctest.Wait()
	})
}

func TestWindowCoversRoundTrip(t *testing.T) {
	inRig(t, func(t *testing.T, r rig) {
		const line, roundTrip = "EVAL script 0", 100 * time.Millisecond
		r.learn(line, 2*time.Millisecond)
		for range 50 {
			req := r.request(line)
			turn := r.enter(req)
			time.Sleep(roundTrip)
			r.apply(req, 2*time.Millisecond)
			turn.NoteExecuted(req)
			turn.Leave()
		}
		if got := r.pacer.window(costly) - soloWindow; got < roundTrip || got > 5*roundTrip {
			t.Errorf("the window is %v", got)
		}
	})
}

func TestLongWritesPauseForOthersOnly(t *testing.T) {
	const line, took = "EVAL script 0", 50 * time.Millisecond
	for other, want := range map[uint64]time.Duration{1: 0, 2: took} {
		inRig(t, func(t *testing.T, r rig) {
			r.learn(line, took)
			r.pacer.lastClient.Store(1)
			cheap := r.request("SET k v")
			cheap.Client = other
			r.NoteCheap(cheap)
			r.apply(r.request(line), took)
			begun := time.Now()
			r.enter(r.request(line)).Leave()
			if got := time.Since(begun); got != want {
				t.Errorf("beside client %d, the pause takes %v", other, got)
			}
		})
	}
}

func TestFlowsTakeTurns(t *testing.T) {
	inRig(t, func(t *testing.T, r rig) {
		const took = 50 * time.Millisecond
		r.learn("EVAL a 0", took)
		r.learn("EVAL b 0", took)
		r.NoteCheap(r.request("GET k"))
		r.apply(r.request("EVAL a 0"), took)
		order := make(chan rune, 6)
		for _, script := range "aaaabb" {
			go func() {
				req := r.request(fmt.Sprintf("EVAL %c 0", script))
				defer r.enter(req).Leave()
				r.NoteCheap(r.request("GET k"))
				r.apply(req, took)
				order <- script
			}()
			synctest.Wait()
		}
		got := ""
		for range cap(order) {
			got += string(<-order)
		}
		synctest.Wait()
		if got != "ababaa" {
			t.Errorf("the order is %s", got)
		}
	})
}

func TestWaitingEnds(t *testing.T) {
	const slow, pop, large = "EVAL script 0", "LPOP jobs 1000", "SET k "
	for _, c := range []struct {
		name      string
		line      string
		attention load.Attention
		held      time.Duration
		want      error
	}{
		{"gives up a pop in a burst", pop, load.GaveUp, standingAfter, nil},
		{"gives up a pop in a standing queue", pop, load.GaveUp, 2 * standingAfter, nodeinfo.ErrSkipped},
		{"gives up a script", slow, load.GaveUp, time.Minute, nil},
		{"is killed in a burst", slow, load.Killed, standingAfter, nodeinfo.ErrAbandoned},
		{"bulk load", large + strings.Repeat("v", 16<<20), load.GaveUp, 2 * standingAfter, nil},
		{"waits too long", slow, load.Waiting, time.Minute, nodeinfo.ErrBusy},
		{"reads no reply", slow, load.Indifferent, time.Minute, nil},
	} {
		inRig(t, func(t *testing.T, r rig) {
			r.learn(slow, time.Second)
			r.learn(pop, time.Second)
			time.AfterFunc(c.held, r.enter(r.request(c.line)).Leave)
			req := r.request(c.line)
			req.Origin = &client{leaves: time.Now().Add(100 * time.Millisecond), leavesAs: c.attention}
			turn, err := r.EnterWrite(req, req.Calls, wait)
			turn.Leave()
			time.Sleep(time.Hour)
			_, dropped := r.Counts()
			if !errors.Is(err, c.want) || (dropped == 1) != (err != nil && !errors.Is(err, nodeinfo.ErrBusy)) {
				t.Errorf("%s: %v, and %d dropped", c.name, err, dropped)
			}
		})
	}
}

func TestDepartedClientsFillOnlyTheirOwnQueue(t *testing.T) {
	inRig(t, func(t *testing.T, r rig) {
		const slow, other = "EVAL script 0", "LREM list 0 x"
		r.learn(slow, time.Second)
		r.learn(other, time.Second)
		first := r.enter(r.request(slow))
		refuses := func(line string, c *client) bool {
			req, refused := r.request(line), make(chan bool, 1)
			req.Origin = c
			go func() {
				turn, err := r.EnterWrite(req, req.Calls, wait)
				turn.Leave()
				refused <- errors.Is(err, nodeinfo.ErrBusy)
			}()
			synctest.Wait()
			return len(refused) > 0 && <-refused
		}
		departed := &client{leavesAs: load.GaveUp, backlog: load.Backlog{Held: load.PortionOf(1, 30)}}
		for i := range 4 {
			if refuses(slow, departed) != (i == 3) {
				t.Errorf("wrong verdict behind %d departed clients of 30", i)
			}
		}
		if refuses(other, &client{}) || refuses(slow, &client{backlog: load.Backlog{Admitted: true}}) {
			t.Error("another command, or the rest of a pipeline, is refused")
		}
		first.Leave()
		time.Sleep(time.Hour)
		if refuses(slow, departed) {
			t.Error("the queue stays full")
		}
	})
}

// beginRead starts a read, and reports whether it may go on after a costly slice.
func (r rig) beginRead(line string) (_ *Reading, _ load.Run, proceeds bool) {
	req := r.request(line)
	req.Clock = func() int64 { return int64(r.clock()) }
	reading := r.BeginRead(req)
	run := reading.Begin(load.Metered{Args: req.Calls[0].Args, Origin: req.Origin})
	return reading, run, run.Lap(load.Lap{Units: int64(costly / unitTime)})
}

func TestReadsTakeTurns(t *testing.T) {
	inRig(t, func(t *testing.T, r rig) {
		var runs []load.Run
		for range max(2, runtime.GOMAXPROCS(0)) {
			reading, run, _ := r.beginRead("KEYS *")
			defer reading.End()
			runs = append(runs, run)
		}
		other, _, proceeds := r.beginRead("HGETALL h")
		other.End()
		if !proceeds {
			t.Error("another command has to wait")
		}

		timed, _, _ := r.beginRead("KEYS *")
		timed.req.SearchDeadline = int64(r.clock() + time.Second)
		if err := timed.Wait(wait); err != nil || timed.req.Queued != int64(time.Second) {
			t.Errorf("with a deadline: %v after %d ns", err, timed.req.Queued)
		}
		timed.End()

		for i, lap := range []load.Lap{{DiskWait: int64(long)}, {Ran: int64(2 * readTurnMax)}} {
			reading, _, proceeds := r.beginRead("KEYS *")
			defer reading.End()
			if proceeds || !reading.MustWait() {
				t.Fatal("a read has found a turn although all are taken")
			}
			time.AfterFunc(time.Second, func() { runs[i].Lap(lap) })
			if err := reading.Wait(wait); err != nil {
				t.Errorf("after %+v: %v", lap, err)
			}
			synctest.Wait() // Lap may still be running
		}
	})
}

func TestReport(t *testing.T) {
	inRig(t, func(t *testing.T, r rig) {
		for i := range 10 * usagesMax {
			r.apply(r.request(fmt.Sprintf("LREM list:%d 0 x", i)), 200*time.Microsecond)
		}
		time.Sleep(period)
		r.learn("EVAL return 1 jobs", 100*time.Millisecond)
		const want = `[{Call:{Command:EVAL 63143b6f Logged:true Key:jobs} Busy:2s Queued:0 Dropped:0 ` +
			`Clients:[{Host:10.0.0.7 Name:worker User:app Connections:1 Busy:2s}]}]`
		shapes := r.Report().Shapes
		if got := fmt.Sprintf("%+v", shapes[:1]); got != want || shapes[1].Busy != 512*time.Millisecond {
			t.Errorf("%+v", shapes)
		}
		if entries := len(r.tally.sum(r.clock())); entries > 2*usagesMax {
			t.Errorf("the tally has %d entries", entries)
		}
		time.Sleep(load.Window)
		if shapes := r.Report().Shapes; len(shapes) > 0 {
			t.Errorf("old calls are reported: %+v", shapes)
		}
	})
}
