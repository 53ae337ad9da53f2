package server

import (
	"math"
	"time"

	"redoubt/internal/command"
	"redoubt/internal/resp"
)

// origin is where calls come from: a session, or a Caller of another listener.
type origin interface {
	// shownAs returns what SLOWLOG and MONITOR show of it: its address, and the name that it has given
	// itself, or "".
	shownAs() (addr, name string)
	// clientInfo returns what ACL LOG shows of it: a line as in CLIENT LIST.
	clientInfo() string
}

// ranCall is a command that was executed, for the statistics.
type ranCall struct {
	route   *route
	args    *[][]byte // a pointer, since each call of a pipeline has one of these
	db      int32
	call    int32 // its index in the engine's request, or noCall
	failed  bool
	refused bool // it was not executed; failed is set, too
	shown   bool // by MONITOR, when it began to wait
}

// noCall is the index of a call that the engine did not get, or got by itself.
const noCall = -1

// noteRun notes an executed call for the statistics.
func (s *session) noteRun(r *route, args *[][]byte, failed bool) {
	s.ran = append(s.ran, ranCall{route: r, args: args, db: s.db.Load(), call: noCall, failed: failed})
}

// executed are calls of one client that were executed together. Only the time of all of them is known. In the
// statistics each call has an even share of it as its cost, and all of it as its latency.
type executed struct {
	from    origin
	ran     []ranCall    // at least one
	scripts *scriptCalls // what their scripts have called; nil: there are none
	took    time.Duration
	busy    time.Duration // of that, how long the engine has run them; 0 if it did not run them itself
}

func (e *executed) share() time.Duration { return e.took / time.Duration(len(e.ran)) }

// account adds calls to the statistics, and reports them if they took long enough: see setAttention.
func (s *Server) account(e *executed) {
	s.stats.commands.Add(int64(len(e.ran)))
	if e.scripts != nil {
		s.accountScripts(e.scripts)
	}
	if int64(e.took) >= s.attention.Load() {
		s.reportCalls(e)
	}
	noted := e.took
	if !s.latencyTracking.Load() {
		noted = -1
	}
	share := e.share()
	for i := 0; i < len(e.ran); {
		r := e.ran[i].route
		var calls, failed int64
		for ; i < len(e.ran) && e.ran[i].route == r; i++ {
			switch {
			case e.ran[i].refused:
				r.stats.rejected.Add(1)
				continue
			case e.ran[i].failed:
				failed++
			}
			calls++
		}
		if calls > 0 {
			r.stats.add(calls, failed, share, noted)
		}
	}
}

// reportCalls hands executed calls to SLOWLOG, the latency monitor and the clients that monitor.
func (s *Server) reportCalls(e *executed) {
	s.noteSlow(e)
	if s.latency.Wants(e.took) {
		fast, slow := false, false
		for i := range e.ran {
			if e.ran[i].route.spec.Flags&command.Fast != 0 {
				fast = true
			} else {
				slow = true
			}
		}
		if slow {
			s.latency.Note(command.EventCommand, e.took)
		}
		if fast {
			s.latency.Note(command.EventFastCommand, e.took)
		}
	}
	if s.monitors.count.Load() > 0 {
		s.showCalls(e)
	}
}

// setAttention computes from which duration on an executed segment is reported: SLOWLOG, LATENCY or MONITOR
// may want it. All others cost one comparison.
func (s *Server) setAttention() {
	s.monitors.mu.Lock() // for this function, which several goroutines may call
	defer s.monitors.mu.Unlock()
	least := int64(math.MaxInt64)
	if us := s.slowLog.Threshold(); us >= 0 && us < math.MaxInt64/1000 {
		least = us * 1000
	}
	if ms := s.latency.Threshold(); ms > 0 && ms < math.MaxInt64/1_000_000 {
		least = min(least, ms*1_000_000)
	}
	if len(s.monitors.all) > 0 {
		least = math.MinInt64
	}
	s.attention.Store(least)
}

// countRefusal counts a call that is not executed.
func (s *Server) countRefusal(args [][]byte, text string) {
	if spec := s.table.Lookup(args[0]); spec != nil {
		if r := s.routes[spec]; r != nil {
			r.stats.rejected.Add(1)
		}
	}
	s.stats.countError(errorCode(text))
}

// failed notes that the reply of the engine to a call is an error.
func (s *Server) failed(c *ranCall, scripts *scriptCalls, reply *resp.Reply) {
	c.failed, c.refused = true, isRefusal(reply)
	s.countFailure(scripts, int(c.call), reply.Text)
}

// failedAll notes that the engine has returned an error for a whole request. refused: it executed none of the
// calls.
func (s *Server) failedAll(ran []ranCall, text string, refused bool) {
	for i := range ran {
		ran[i].failed, ran[i].refused = true, refused
		s.stats.countError(errorCode(text))
	}
}

// isRefusal reports whether the engine has refused a call because there is no room for it, or the cluster follows a server.
func isRefusal(reply *resp.Reply) bool {
	switch reply.Text {
	case command.OutOfMemory.Text, command.NoRoom.Text, command.NoRoomToDelete.Text, command.ErrFollowing.Text:
		return true
	}
	return false
}
