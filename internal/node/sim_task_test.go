package node

import (
	"iter"
	"time"

	"redoubt/fsm"
	"redoubt/internal/node/maxmemory"
	"redoubt/raftnode"
)

// simTask is a goroutine of a node in a simulation, such as a call of Executor.Do. It is a coroutine, which runs only
// while the world waits for it, and gives control back wherever the goroutine would block.
type simTask struct {
	node *simNode
	err  error // of Do

	resume    func() (ready func() bool, waits bool)
	abort     func()                       // makes all its waits fail
	yield     func(ready func() bool) bool // false after abort
	ready     func() bool                  // whether what it waits for has happened; nil: it has ended
	waited    bool                         // for a held key
	proposed  bool
	logsPiece bool // it waits for the proposal of a piece of a draft
}

// start runs a request until it has to wait.
func (t *simTask) start(n *simNode, req *fsm.Request) {
	t.launch(n, func() { t.err = n.node.requests.Do(req) })
}

// launch runs a function until it has to wait.
func (t *simTask) launch(n *simNode, body func()) {
	resume, stop := iter.Pull(func(yield func(func() bool) bool) {
		t.yield = yield
		body()
	})
	t.node, t.resume = n, resume
	t.abort = func() {
		n.w.running = t
		stop()
	}
	t.run()
}

func (t *simTask) run() {
	t.node.w.running = t
	t.ready, _ = t.resume()
}

// advance runs the task as far as it gets, and says whether it has ended.
func (t *simTask) advance() (ended bool) {
	for t.ready != nil && t.ready() {
		t.run()
	}
	return t.ready == nil
}

// simWaits are the waits of the task that runs.
type simWaits struct{ w *world }

func (s simWaits) Propose(p *raftnode.Proposal) (err error) {
	t, req := s.w.running, p.Context.(*fsm.Request)
	if !t.node.up() || t.node.node.IsClosing() {
		return raftnode.ErrClosed
	}
	step := t.node.step
	p.Calls = simProposalCalls(p)
	step.Propose(p)
	t.proposed, t.logsPiece = true, string(req.Calls[0].Args[0]) == "ADDTODRAFT"
	defer func() { t.logsPiece = false }()
	if !t.yield(func() (done bool) {
		done, err = step.Finished(p)
		return done
	}) {
		return raftnode.ErrUncertain
	}
	if err == nil {
		t.waited = t.waited || req.Held
		s.w.seen.countAttempt(req)
	}
	return err
}

func (s simWaits) ReadBarrier() (err error) {
	t := s.w.running
	if !t.node.up() || t.node.node.IsClosing() {
		return raftnode.ErrClosed
	}
	read := t.node.step.Read()
	if !t.yield(func() (done bool) {
		done, err = read.Finished()
		return done
	}) {
		return raftnode.ErrClosed
	}
	return err
}

func (s simWaits) Receive(c <-chan struct{}, limit time.Duration) (received bool) {
	t := s.w.running
	end := t.node.clock() + limit
	t.yield(func() bool {
		select {
		case <-c:
			received = true
		default:
		}
		return received || t.node.clock() >= end
	})
	return received
}

// Reserve always finds room: the model knows nothing of maxmemory.
func (simWaits) Reserve(b *maxmemory.Budget, size int64, _ func() fsm.Memory, _ time.Duration) bool {
	return b.TryReserve(fsm.Memory{}, size)
}

// Repeat does nothing. A hold that is not extended ends with its lease, as that of a node that has crashed.
func (simWaits) Repeat(time.Duration, func()) (stop func()) { return func() {} }

// simProposalCalls lets some proposals pass for long pipelines, so that the leader cuts its rounds into entries.
func simProposalCalls(p *raftnode.Proposal) int { return p.Size() % 3 * 200 }
