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
	case s.Life.Killed.Load():
		return load.Killed
	case s.Conn.Silent.Load():
		return load.Indifferent
	case !s.Conn.HasLeft():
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

// NoteWait is part of load.Origin.
func (s *State) NoteWait(p phase.Phase) { s.marks.phase.Store(s.pipelineMark() | int64(p)) }

// NotedWait returns the last phase that NoteWait has recorded for the current pipeline. Any goroutine may call it.
func (s *State) NotedWait() (p phase.Phase, ok bool) {
	mark := s.marks.phase.Load()
	return phase.Phase(mark & phaseMask), mark&^phaseMask == s.pipelineMark()
}
