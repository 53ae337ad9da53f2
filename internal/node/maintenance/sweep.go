package maintenance

import (
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"redoubt/fsm"
	"redoubt/internal/command"
	"redoubt/internal/redis/resp"
)

const (
	// SweepMax limits the expired keys that one sweep deletes.
	SweepMax = 512
	// sweepsMax limits the sweeps per proposal. That many sweeps delete more keys than one log entry can create.
	sweepsMax = 512
	// A sweep of cold keys is limited to those whose rows can be loaded in a time between these bounds.
	loadTimeMin, loadTimeMax = 2 * time.Millisecond, 256 * time.Millisecond
	// coldPatience is how long cold keys may expire faster than they are swept before their writers are slowed down.
	coldPatience = time.Minute
)

// Sweeper deletes expired keys and the garbage of trims through the log.
//
// Before gate.BoundedChores only the number of keys bounds a sweep, and the state machine refuses a sweep whose keys
// have too many bytes. After a refusal the sweeper asks for a single key, and doubles its limit with each success.
type Sweeper struct {
	Proposer  *Proposer
	Memory    func() fsm.Memory
	Due       func() bool                   // whether a sweep would find something
	Allowance func() (bytes int64, ok bool) // see disk.Monitor.DeletionAllowance
	AwaitDisk func() bool                   // see disk.Monitor.AwaitAllowance
	MayBuild  func() bool                   // whether search indexes may grow
	// Load loads the rows of the next expired keys: see fsm.Machine.LoadExpired.
	Load  func(limit int, waitMax time.Duration) (ready int, waited time.Duration)
	Sleep func(time.Duration)

	reduction atomic.Int64 // how far the limit of the next sweep is below SweepMax
	inFlight  atomic.Int64 // calls of Delete
}

// CatchUp sweeps until nothing is due or the node loses leadership.
//
// Sweeps delay clients, so it proposes one per commit round as long as the data set is shrinking. Pipelined writers can
// add far more keys per round than that. The number of sweeps then doubles until it keeps up, and falls again when
// sweeps come back empty.
//
// Deleting a cold key takes a disk read on every node. The leader makes those reads before it proposes the sweep, but
// the followers make them in their appliers. Sweeps of cold keys are therefore short, and followed by a pause. They
// grow while writers add expiring keys faster than that. If the disk still cannot keep up after coldPatience, the rows
// are no longer loaded ahead: the sweeps then hold up the writers, which bounds the backlog.
func (s *Sweeper) CatchUp(leading func() bool) {
	sweeps, before := int64(1), s.Memory()
	start, loadTime := s.Proposer.clock(), loadTimeMin
	expiring := before.Expiring // cold sweeps are long enough if they keep the count below this
	for leading() && s.Due() {
		count, limit := int(sweeps), s.limit()
		var waited time.Duration
		if loadTime < loadTimeMax || s.Proposer.clock() < start+coldPatience {
			limit, waited = s.Load(limit, loadTime)
		}
		if waited >= loadTimeMin {
			count = 1
		}
		last, err := s.sweep(count, limit)
		after := s.Memory()
		swept := after.Swept - before.Swept
		if err != nil || last == 0 && swept == 0 {
			return
		}
		if after.DataBytes >= before.DataBytes {
			sweeps *= 2
		}
		sweeps = max(min(sweeps, 2*swept/SweepMax, sweepsMax), 1)
		if after.Expiring >= expiring {
			loadTime = min(2*loadTime, loadTimeMax)
		} else {
			loadTime = max(loadTime/2, loadTimeMin)
		}
		if waited >= loadTimeMin && loadTime == loadTimeMin {
			s.Sleep(waited / 2)
		}
		before = after
	}
}

// Reclaim frees memory for a write that would otherwise be rejected. It sweeps until needed returns false, the backlog
// is gone or the timeout expires. Any node may call it.
func (s *Sweeper) Reclaim(needed func() bool, timeout time.Duration) {
	deadline := s.Proposer.clock() + timeout
	for needed() && s.Due() && s.Proposer.clock() < deadline {
		found, err := s.sweepOnce()
		if errors.Is(err, errNoRoom) && s.AwaitDisk() {
			continue
		}
		// Keys that have expired since the sweep do not count, or a steady trickle would keep the write waiting.
		if found == 0 || !s.Memory().SweepBacklog {
			return
		}
	}
}

// limit returns the most keys that the next sweep may ask for.
func (s *Sweeper) limit() int { return SweepMax - int(s.reduction.Load()) }

// sweepOnce logs one sweep, for which a client waits.
func (s *Sweeper) sweepOnce() (deleted int64, err error) {
	limit, _ := s.Load(s.limit(), loadTimeMin)
	return s.sweep(1, limit)
}

// sweep logs a number of sweeps, and returns how much the last one has deleted.
func (s *Sweeper) sweep(count, limit int) (last int64, err error) {
	allowed := int64(s.limit())
	call := command.SweepCall(int64(limit))
	if !s.MayBuild() {
		call.Args = append(call.Args, []byte("NOBUILD"))
	}
	reply, err := s.Delete(slices.Repeat([]fsm.Call{call}, count)...)
	if err == nil {
		s.reduction.Store(max(SweepMax-2*allowed, 0))
	} else if errors.Is(err, errRefused) {
		s.reduction.Store(SweepMax - 1)
	}
	return reply.Int, err
}

// Delete is Proposer.Log for sweeps and evictions, which delete only as much as the disk has room for. Every waiting
// client may start a sweep, so concurrent calls share the allowance.
func (s *Sweeper) Delete(calls ...fsm.Call) (resp.Reply, error) {
	allowance, ok := s.Allowance()
	if !ok {
		return resp.Reply{}, errNoRoom
	}
	shares := s.inFlight.Add(1)
	defer s.inFlight.Add(-1)
	return s.Proposer.logWithin((allowance+shares-1)/shares, calls) // rounded up, because 0 means no limit
}

// AdvanceTime proposes an entry in order to bring log time up to date. The entry is a sweep, with a limit of zero while
// sweeps are backing off or lack disk space.
func (s *Sweeper) AdvanceTime() error {
	_, err := s.sweepOnce()
	switch {
	case errors.Is(err, errRefused):
		return nil
	case errors.Is(err, errBackingOff), errors.Is(err, errNoRoom):
		return s.Proposer.write(&fsm.Request{Calls: []fsm.Call{command.SweepCall(0)}, Users: fsm.Unchecked})
	}
	return err
}
