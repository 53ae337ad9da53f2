package execute

import (
	"errors"
	"fmt"

	"redoubt/fsm"
	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/command"
	"redoubt/internal/redis/resp"
	"redoubt/internal/system/lastknown"
)

// Store is the part of server.Engine that executes requests.
type Store interface {
	Do(req *fsm.Request) error
	TryRead(req *fsm.Request, passed bool, ready func(error)) nodeinfo.Progress
	BeginWrite(req *fsm.Request, done func(error)) nodeinfo.Progress
}

// Engine is the server's only access to its Store. The exported methods make the node's own requests, which belong
// to no user and are charged to no client. It is safe for concurrent use.
type Engine struct {
	store      Store
	statistics lastknown.Value[error]
}

// NewEngine returns the Engine of a store.
func NewEngine(store Store) *Engine { return &Engine{store: store} }

// ForNode executes a request of the node itself. The caller sets Request.Users.
func (e *Engine) ForNode(req *fsm.Request) error { return e.do(req) }

func (e *Engine) do(req *fsm.Request) error { return checked(req, e.store.Do(req)) }

// checked returns err, or an error if the store returned the wrong number of replies.
func checked(req *fsm.Request, err error) error {
	if err == nil && !req.Stale && len(req.Replies) != len(req.Calls) {
		return fmt.Errorf("the engine answered %d of %d calls", len(req.Replies), len(req.Calls))
	}
	return err
}

// Peek executes an internal read on this node's state as it is. It returns an error rather than wait.
func (e *Engine) Peek(call fsm.Call) resp.Reply {
	req := &fsm.Request{Calls: []fsm.Call{call}, Latest: true, Users: fsm.Unchecked} // only those can skip a barrier
	if e.store.TryRead(req, true, func(error) {}) != nodeinfo.Done || len(req.Replies) != 1 {
		return nodeinfo.ErrorReply(nodeinfo.ErrStale)
	}
	return req.Replies[0]
}

// Barrier waits until this node has applied all acknowledged writes. If the node is configured for local reads and
// latest is not set, it waits only as long as a local read would.
func (e *Engine) Barrier(latest bool) error { return e.do(barrier(latest)) }

// barrier returns a request that does nothing but wait. The store has no such operation, so it is a cheap read that
// concerns no key, and that every cluster version knows.
func barrier(latest bool) *fsm.Request {
	return &fsm.Request{
		Calls:  []fsm.Call{command.CountProgramsCall()},
		Latest: latest,
		Users:  fsm.Unchecked,
	}
}

// readStatistics executes a local read for diagnostics, which must not wait for a hung disk. After an error, the store
// may still use the request.
func (e *Engine) readStatistics(req *fsm.Request) error {
	err, fresh := e.statistics.Get(func() error { return e.do(req) })
	if !fresh {
		return errors.New("the state of this node does not answer")
	}
	return err
}

// CountPrograms counts the scripts and libraries of the cluster. With local it reads this node's state as it is.
func (e *Engine) CountPrograms(local bool) (fsm.Programs, error) {
	req := &fsm.Request{
		Calls: []fsm.Call{command.CountProgramsCall()},
		Local: local,
		Users: fsm.Unchecked,
	}
	do := e.do
	if local {
		do = e.readStatistics
	}
	if err := do(req); err != nil {
		return fsm.Programs{}, err
	}
	return command.ReadPrograms(req.Replies[0]), nil
}

// IndexTotals returns this node's INFO lines about search indexes, or nil if they are unavailable.
func (e *Engine) IndexTotals() (lines []string) {
	req := &fsm.Request{Calls: []fsm.Call{command.IndexTotalsCall()}, Local: true, Users: fsm.Unchecked}
	if e.readStatistics(req) != nil || req.Stale {
		return nil
	}
	for _, line := range req.Replies[0].Elems {
		lines = append(lines, line.Text)
	}
	return lines
}
