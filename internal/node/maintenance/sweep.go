package maintenance

import (
	"errors"
	"slices"
	"strconv"
	"sync/atomic"
	"time"

	"redoubt/fsm"
	"redoubt/internal/redis/resp"
)

const (
	// SweepMax limits the expired keys that one sweep deletes.
	SweepMax = 512
	// sweepsMax limits the sweeps per proposal. That many sweeps delete more keys than one log entry can create.
	sweepsMax = 512
)

// SweepCall returns the call that deletes up to limit expired keys.
func SweepCall(limit int64) fsm.Call {
	return fsm.Call{Args: [][]byte{[]byte("SWEEPEXPIRED"), strconv.AppendInt(nil, limit, 10)}}
}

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

	reduction atomic.Int64 // how far the limit of the next sweep is below SweepMax
	inFlight  atomic.Int64 // calls of Delete
}

// CatchUp sweeps until nothing is due or the node loses leadership.
//
// Sweeps delay clients, so it proposes one per commit round as long as the data set is shrinking. Pipelined writers can
// add far more keys per round than that. The number of sweeps then doubles until it keeps up, and falls again when
// sweeps come back empty.
func (s *Sweeper) CatchUp(leading func() bool) {
	sweeps, before := int64(1), s.Memory()
	for leading() && s.Due() {
		last, err := s.sweep(int(sweeps))
		after := s.Memory()
		swept := after.Swept - before.Swept
		if err != nil || last == 0 && swept == 0 {
			return
		}
		if after.DataBytes >= before.DataBytes {
			sweeps *= 2
		}
		sweeps = max(min(sweeps, 2*swept/SweepMax, sweepsMax), 1)
		before = after
	}
}

// Reclaim frees memory for a write that would otherwise be rejected. It sweeps until needed returns false, the backlog
// is gone or the timeout expires. Any node may call it.
func (s *Sweeper) Reclaim(needed func() bool, timeout time.Duration) {
	deadline := s.Proposer.clock() + timeout
	for needed() && s.Due() && s.Proposer.clock() < deadline {
		found, err := s.sweep(1)
		if errors.Is(err, errNoRoom) && s.AwaitDisk() {
			continue
		}
		// Keys that have expired since the sweep do not count, or a steady trickle would keep the write waiting.
		if found == 0 || !s.Memory().Internal.SweepBacklog {
			return
		}
	}
}

// sweep logs a number of sweeps, and returns how much the last one has deleted.
func (s *Sweeper) sweep(count int) (last int64, err error) {
	limit := SweepMax - s.reduction.Load()
	call := SweepCall(limit)
	if !s.MayBuild() {
		call.Args = append(call.Args, []byte("NOBUILD"))
	}
	reply, err := s.Delete(slices.Repeat([]fsm.Call{call}, count)...)
	if err == nil {
		s.reduction.Store(max(SweepMax-2*limit, 0))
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
	_, err := s.sweep(1)
	switch {
	case errors.Is(err, errRefused):
		return nil
	case errors.Is(err, errBackingOff), errors.Is(err, errNoRoom):
		return s.Proposer.write(&fsm.Request{Calls: []fsm.Call{SweepCall(0)}, Users: fsm.Unchecked})
	}
	return err
}
