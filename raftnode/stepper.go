package raftnode

import (
	"maps"
	"slices"

	"go.etcd.io/raft/v3"
)

// Stepper runs a group step by step on the caller's goroutine, without goroutines of its own. A simulation
// thereby decides the order of all events, and can repeat it. Each method does what the corresponding
// goroutine of a Group does.
type Stepper struct {
	g  *Group
	rn *raft.RawNode
}

func newStepper(g *Group) *Stepper {
	return &Stepper{
		g:  g,
		rn: g.loop.state.rn,
	}
}

// OpenStepped is Open for a group that works only when its Stepper is called. Of the group's blocking methods
// only Close may be used.
func OpenStepped(cfg Config) (*Group, *Stepper, error) {
	g, err := open(cfg, true)
	if err != nil {
		return nil, nil, err
	}
	return g, newStepper(g), nil
}

// Tick advances the group's time by one TickInterval.
func (s *Stepper) Tick() { s.g.loop.runOnce(true) }

// Loop passes pending input to raft. Like the methods below, it reports whether it did any work. Each step may create
// work for the others.
func (s *Stepper) Loop() bool { return runIfDue(s.g.mail.wake, func() { s.g.loop.runOnce(false) }) }

// Append persists the writes queued for the appender.
func (s *Stepper) Append() bool { return s.g.appender.step() }

// Apply applies committed entries.
func (s *Stepper) Apply() bool { return s.g.applier.step() }

// Counted returns the voters and learners in raft's own configuration, ordered by ID. They must match the state's
// membership whenever all committed entries are applied.
func (s *Stepper) Counted() (voters, learners []uint64) {
	conf := s.rn.Status().Config
	return slices.Sorted(maps.Keys(conf.Voters.IDs())), slices.Sorted(maps.Keys(conf.Learners))
}

// Snapshot makes a snapshot if one is due.
func (s *Stepper) Snapshot() bool {
	return runIfDue(s.g.snapshots.due, func() { s.g.snapshots.makeIfDue() })
}

// Sync syncs the log if that is due.
func (s *Stepper) Sync() bool { return runIfDue(s.g.syncer.due, s.g.syncer.sync) }

func runIfDue(due signal, work func()) bool {
	select {
	case <-due:
		work()
		return true
	default:
		return false
	}
}

// Send runs a background task if one is due, such as sending a snapshot to a peer.
func (s *Stepper) Send() bool {
	if len(s.g.life.tasks) == 0 {
		return false
	}
	task := s.g.life.tasks[0]
	s.g.life.tasks = s.g.life.tasks[1:]
	task()
	return true
}

// Propose starts what Group.Propose does. Finished returns the outcome.
func (s *Stepper) Propose(p *Proposal) { s.g.submit(p) }

// Finished reports whether a proposal is finished, and returns what Propose would have returned.
func (s *Stepper) Finished(p *Proposal) (bool, error) {
	select {
	case <-p.done:
		return true, p.err
	default:
		return false, nil
	}
}

// SteppedRead is a ReadBarrier in progress.
type SteppedRead struct {
	g *Group
	w *readWaiter
}

// Read starts what Group.ReadBarrier does.
func (s *Stepper) Read() *SteppedRead {
	if index, ok := s.g.lease.readIndex(); ok {
		w := &readWaiter{index: index, done: make(chan struct{})}
		close(w.done)
		return &SteppedRead{s.g, w}
	}
	return &SteppedRead{s.g, s.g.submitRead()}
}

// Finished reports whether ReadBarrier would have returned, and with which error.
func (r *SteppedRead) Finished() (bool, error) {
	select {
	case <-r.w.done:
		return r.w.err != nil || r.g.index.applied() >= r.w.index, r.w.err
	default:
		return false, nil
	}
}

// Transfer transfers leadership if this node leads. With 0 the leader chooses its successor.
func (s *Stepper) Transfer(to uint64) {
	_ = s.g.loop.transferFor(s.g.cfg.NodeID, to) // the caller checks who leads
	s.g.loop.runOnce(false)
}

// Resign does what Group.Resign does.
func (s *Stepper) Resign() {
	s.g.priorities.withdraw()
	s.Transfer(0)
}

// Campaign calls an election, as if this node had not heard of a leader for long enough.
func (s *Stepper) Campaign() {
	_ = s.rn.Campaign() // raft logs the reason of a failure
	s.g.loop.runOnce(false)
}

// Change asks the leader for a membership change. The members show whether it has succeeded. If this node leads and
// does not begin the change, Change returns why.
func (s *Stepper) Change(c Change) (why string) {
	r := request{Change: &c}
	answers, release := s.g.requests.register(&r)
	defer release()
	s.g.requests.send(r)
	s.g.loop.runOnce(false)
	select {
	case a := <-answers:
		return a.Refused + a.Again // one of them at most
	default:
		return ""
	}
}

// SyncAll is like Group.SyncAll, but asks the leader only once. done reports whether the sync has completed.
func (s *Stepper) SyncAll() (done func() bool) {
	before := s.g.index.applied()
	s.g.requests.send(request{Sync: true})
	return func() bool { return s.g.index.lastBarrier() > before }
}

// StepDeliver broadcasts a message as a delivery, after the caller has passed a Read. The channel gets the outcome. The
// group must be driven by a Stepper.
func (g *Group) StepDeliver(message []byte) <-chan error {
	b := &g.broadcaster
	d := g.deliveries.begin(b.nextNumber())
	b.add(message)
	b.requestReceipts(d, b.nextNumber())
	b.flush()
	return d.done
}

// StepAttend reports whether this node is marked present. If not, it sends Attend's request to the leader
// once. The group must be driven by a Stepper.
func (g *Group) StepAttend() bool {
	ms, self := g.peers.members(), g.peers.self
	if !ms.mustAttend(self, ms.Attendance[self]) {
		return true
	}
	g.requests.send(request{Attendance: new(ms.nextAttendance(self)), Overdue: true})
	return false
}

// StepStatus returns raft's in-memory state. The group must be driven by a Stepper.
func (g *Group) StepStatus() raft.BasicStatus { return g.loop.raftStatus() }

func (l *loop) raftStatus() raft.BasicStatus { return l.state.rn.BasicStatus() }

// StepWithholdsVote reports whether a promise to a leader binds this node. The group must be driven by a Stepper.
func (g *Group) StepWithholdsVote() bool { return g.loop.withholdsVote() }

func (l *loop) withholdsVote() bool { return l.promise.sinceEnd(l.time.now()) < 0 }
