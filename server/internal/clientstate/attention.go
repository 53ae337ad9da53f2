package clientstate

import (
	"sync/atomic"
	"time"

	"redoubt/internal/cluster/load"
	"redoubt/internal/cluster/phase"
)

// waitMarks holds what is known about the wait for the current pipeline. Each mark includes the pipeline's start time,
// so the next pipeline need not reset it.
type waitMarks struct {
	awaited atomic.Int64 // the client was still connected after load.AwaitedAfter
	queued  atomic.Int64 // a call has entered the lane
	phase   atomic.Int64 // see NoteWait; the low bits have the phase
}

const phaseMask = 0x1f

// pipelineMark is never 0, and has no bits of phaseMask.
func (s *State) pipelineMark() int64 { return (s.Profile.LastUse.Load() + 1) * (phaseMask + 1) }

// Identify is part of load.Origin.
func (s *State) Identify() (addr, name, user string) {
	addr, name = s.ShownAs()
	return addr, name, s.Who.Name()
}

// Attention is part of load.Origin. A timeout and a fire-and-forget write both end with a closed connection, so they
// are told apart by whether an earlier call has found the client waiting.
func (s *State) Attention() load.Attention {
	switch {
	case s.IsKilled() || s.isKilledAtOrigin():
		return load.Killed
	case s.Conn.Silent.Load():
		return load.Indifferent
	case !s.Life.HasLeft():
		if s.env.Now()-time.Duration(s.Profile.LastUse.Load()) >= load.AwaitedAfter {
			s.marks.awaited.Store(s.pipelineMark())
		}
		return load.Waiting
	case s.hasWaited():
		return load.GaveUp
	}
	return load.Indifferent
}

// hasWaited reports whether a client that has left was waiting for its reply.
func (s *State) hasWaited() bool {
	if s.Class != Proxied {
		return s.marks.awaited.Load() == s.pipelineMark()
	}
	stream, ok := s.Conn.Stream().(interface{ IsHalfClosed() bool }) // see router.Client.HangUp
	return ok && stream.IsHalfClosed()
}

// isKilledAtOrigin reports whether the client of a proxy was killed: see Lifetime.Kill.
func (s *State) isKilledAtOrigin() bool {
	stream, ok := s.Conn.Stream().(interface{ IsAborted() bool })
	return ok && stream.IsAborted()
}

// Backlog is part of load.Origin. All input of a closed connection counts as one, though it may take many pipelines.
func (s *State) Backlog() load.Backlog {
	queued := s.marks.queued.Load()
	if !s.Life.HasLeft() {
		return load.Backlog{Admitted: queued == s.pipelineMark()}
	}
	return load.Backlog{Held: s.Conn.Share().Portion(), Admitted: queued != 0}
}

// CountDeparted counts a client that has left, and whose calls wait outside the lane, until end is called. Those calls
// have been admitted, so the lane must not refuse them afterwards.
func (s *State) CountDeparted() (end func()) {
	s.marks.queued.Store(s.pipelineMark())
	held := int64(s.Backlog().Held)
	s.env.departed.Add(held)
	return func() { s.env.departed.Add(-held) }
}

// HasTooManyDeparted reports whether the clients of CountDeparted hold as much as they may.
func (s *State) HasTooManyDeparted() bool {
	return load.Portion(s.env.departed.Load()) >= load.DepartedMax
}

// Desert is called when a call ends without a reply because its connection has. If it was the client that closed it,
// the session goes on to execute the writes that have arrived. Their replies would be mistaken for the missing one.
func (s *State) Desert() {
	if s.Conn.HasLeft() {
		s.Conn.Out.Discard()
	} else {
		s.Leaving = true
	}
}

// NoteWait is part of load.Origin.
func (s *State) NoteWait(p phase.Phase) {
	mark := s.pipelineMark()
	s.marks.phase.Store(mark | int64(p))
	if p == phase.Queue {
		s.marks.queued.Store(mark)
	}
}

// NotedWait returns the last phase that NoteWait has recorded for the current pipeline. Any goroutine may call it.
func (s *State) NotedWait() (p phase.Phase, ok bool) {
	mark := s.marks.phase.Load()
	return phase.Phase(mark & phaseMask), mark&^phaseMask == s.pipelineMark()
}
