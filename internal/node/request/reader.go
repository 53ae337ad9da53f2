package request

import (
	"context"
	"fmt"
	"slices"
	"time"

	"redoubt/fsm"
	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/node/lane"
)

// Freshness bounds the age of the state for local reads: see catchup.Tracker.
type Freshness interface {
	FreshAt() time.Duration
	TooStale(freshAt time.Duration) bool
}

// reader answers requests that only read.
type reader struct {
	group interface {
		LogTime() (now int64, known bool)
		TryReadBarrier(ready func(error)) (now, soon bool)
		Fail(err error)
	}
	state interface {
		Read(req *fsm.Request, now int64) (agree bool, err error)
		TryRead(req *fsm.Request, now int64) (done bool, err error)
	}
	lane        *lane.Lane
	awaitTurn   lane.Wait
	waits       Waits
	closing     context.Context
	advanceTime func() error
	freshness   Freshness
	local       bool // reads are local unless a request asks for the latest state
}

func (r *reader) read(req *fsm.Request) error {
	if r.isLocal(req) {
		return r.readLocal(req)
	}
	passed := false
	if req.Tentative != fsm.TryNothing {
		passed, _ = r.group.TryReadBarrier(func(error) {})
		if !passed && r.wouldWrite(req) {
			return nil
		}
	}
	if !passed {
		if err := r.waits.ReadBarrier(); err != nil {
			return ClientError(err)
		}
	}
	if now, known := r.group.LogTime(); known {
		if expired, err := r.readState(req, now, func() {}); err != nil || !expired {
			return err
		}
	}
	// A key may have expired by now, but not by the time of the last entry. No client may see the key gone before the
	// log agrees, or another client could still see it afterwards.
	if r.advanceTime() != nil {
		return nodeinfo.ErrNoLeader // a read has no effect, so nothing about it is uncertain
	}
	_, err := r.readState(req, 0, func() {})
	return err
}

// readState is State.Read within a turn, if the request turns out to need one. It calls afterWait if it has
// had to wait for that turn.
func (r *reader) readState(req *fsm.Request, now int64, afterWait func()) (expired bool, err error) {
	reading := r.lane.BeginRead(req)
	defer reading.End()
	expired, err = r.state.Read(req, now)
	if err == nil && reading.MustWait() {
		if err := reading.Wait(r.awaitTurn); err != nil {
			return false, err
		}
		afterWait()
		expired, err = r.state.Read(req, now)
	}
	return expired, r.result(req, err)
}

// isLocal reports whether a request may read stale state. Tentative writes may not, since they could miss the data that
// they should change.
func (r *reader) isLocal(req *fsm.Request) bool {
	return (r.local || req.Local) && !req.Latest && req.Tentative == fsm.TryNothing
}

// wouldWrite reports whether the tentative writes would change the local state, and sets NeedsLog if so. They can then
// go straight to the log without a read barrier.
func (r *reader) wouldWrite(req *fsm.Request) bool {
	probe := fsm.Request{
		Calls:     slices.Clone(req.Calls),
		Tentative: req.Tentative,
		Users:     req.Users,
		Caller:    req.Caller,
		Clustered: req.Clustered,
		NoTouch:   true,
	}
	for i := range probe.Calls {
		probe.Calls[i].Aside = true
	}
	now, _ := r.group.LogTime()
	_, _ = r.state.TryRead(&probe, now) // the next run meets the same error
	probe.Discard()
	req.NeedsLog = probe.NeedsLog
	return req.NeedsLog
}

// readLocal answers from the state of this node unless that may be too stale. It reads the clock after the state, so
// that a process that was suspended in between does not pass off an old state as a new one. Keys expire by log time,
// because only the leader could confirm a later time.
func (r *reader) readLocal(req *fsm.Request) error {
	freshAt := r.freshness.FreshAt()
	_, err := r.readState(req, 0, func() { freshAt = r.freshness.FreshAt() })
	if err == nil && r.freshness.TooStale(freshAt) {
		return nodeinfo.ErrStale
	}
	return err
}

// tryRead is read without blocking: see Executor.TryRead.
func (r *reader) tryRead(req *fsm.Request, passed bool, ready func(error)) nodeinfo.Progress {
	if r.isLocal(req) {
		return nodeinfo.MustWait
	}
	if !passed {
		switch now, soon := r.group.TryReadBarrier(ready); {
		case soon:
			return nodeinfo.Later
		case !now && req.Tentative != fsm.TryNothing && r.wouldWrite(req):
			return nodeinfo.MustLog
		case !now:
			return nodeinfo.MustWait
		}
	}
	r.lane.NoteCheap(req)
	now, known := r.group.LogTime()
	if !known {
		return nodeinfo.MustWait
	}
	if done, err := r.state.TryRead(req, now); !done || r.result(req, err) != nil {
		req.Discard()
		return nodeinfo.MustWait // Do will meet the same error, and can return it
	}
	if req.NeedsLog {
		return nodeinfo.MustLog
	}
	return nodeinfo.Done
}

// result turns the error of reading the state into the error of the request. A state that cannot be read stops the
// node.
func (r *reader) result(req *fsm.Request, err error) error {
	switch {
	case err != nil && r.closing.Err() != nil: // the state was closed meanwhile
		return nodeinfo.ErrClosed
	case err != nil:
		r.group.Fail(fmt.Errorf("read: %w", err))
		return nodeinfo.ErrClosed
	case req.Outdated:
		return nodeinfo.ErrUsersChanged
	}
	return nil
}
