package node

import (
	"errors"
	"slices"
	"time"

	"go.uber.org/zap"

	"redoubt/fsm"
	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/redis/resp"
	"redoubt/internal/shard"
	"redoubt/internal/shard/mover"
	"redoubt/raftnode"
)

// simLinks are the connections between the shards.
type simLinks struct {
	lossy   bool                                       // calls are delayed, repeated and lost
	apart   [simShardCount + 1][simShardCount + 1]bool // nothing gets from the first shard to the second
	reports []shard.Report
	calls   []*simShardCall // on their way
}

// simShardCall is a call of one shard to another. A repeated call is a copy that nobody waits for.
type simShardCall struct {
	from, to shard.ID
	step     string
	request  []byte
	due      time.Duration // when the request arrives, and then when the reply does

	ended bool
	reply []byte
	err   error
}

// simAgent is the mover.Node and the mover.Peers of one start of a node. It is the node's own adapter, with the places
// at which the simulation interferes.
type simAgent struct {
	mover.Node
	s    *simShards
	h    *simShard
	n    *simNode
	boot int

	ownership *fsm.Ownership // from which record was decoded
	record    *shard.Record
}

// startAgents starts the agents of the nodes that have started.
func (s *simShards) startAgents(h *simShard) {
	for i, n := range h.nodes {
		if n.up() && (h.agents[i] == nil || h.agents[i].boot != n.boots) {
			a := &simAgent{s: s, h: h, n: n, boot: n.boots}
			node := n.node.shard
			node.view = a.view
			a.Node = node
			node.syncAll = a.syncAll
			h.agents[i] = a
			n.node.keeper.Peers = simKeeperPeers{a}
			n.spawn(n.node.keeper.Sweep)
			n.spawn(mover.New(mover.Config{Node: a, Peers: a, Limit: s.limit, Logger: zap.NewNop()}).Run)
		}
	}
}

// applied returns the record that the node has applied, or nil.
func (a *simAgent) applied() *shard.Record {
	if o := a.n.node.state.Machine().Ownership(); o != a.ownership {
		var err error
		if a.record, err = shard.Decode(o); err != nil {
			a.h.fail("%v", err)
		}
		a.ownership = o
	}
	return a.record
}

func (a *simAgent) view() *shard.View {
	if r := a.applied(); r != nil {
		return &shard.View{Record: r, Reports: a.s.reports}
	}
	return nil
}

// syncAll is one attempt of Group.SyncAll.
func (a *simAgent) syncAll(timeout time.Duration) error {
	if !a.n.up() {
		return raftnode.ErrClosed
	}
	done, end := a.n.step.SyncAll(), a.n.clock()+min(timeout, a.n.node.cfg.ElectionTimeout/2)
	if !a.h.running.yield(func() bool { return done() || a.n.clock() >= end }) {
		return raftnode.ErrClosed
	}
	if !done() {
		return raftnode.ErrTimeout
	}
	return nil
}

// Prepared does not wait for the users and the settings, which the server copies.
func (a *simAgent) Prepared() bool { return true }

func (a *simAgent) Log(call fsm.Call) (resp.Reply, error) {
	step := string(call.Args[1])
	a.s.remember(a.h, call)
	a.reach(beforeLog, step)
	reply, err := a.Node.Log(call)
	a.h.note("node %d has logged %s %.300s: %s %v", a.n.id, step, call.Args[2], reply.Text, err)
	a.reach(afterLog, step)
	return reply, err
}

// Sleep sometimes oversleeps. Otherwise the planner's polls would sync the source all the time, and hide a missing
// sync.
func (a *simAgent) Sleep(d time.Duration) bool {
	if a.s.lossy && a.s.chance(0.3) {
		d += a.s.between(0, 150)
	}
	awake := a.Node.Sleep(d)
	return a.h.running.yield(func() bool { return !a.s.frozen }) && awake
}

func (a *simAgent) Call(to shard.ID, request []byte, timeout time.Duration) ([]byte, error) {
	step := "READ"
	_ = fsm.EachCall(request, func(call fsm.Call) error {
		step = string(call.Args[1])
		return nil
	})
	return a.call(to, step, request, timeout)
}

func (a *simAgent) call(to shard.ID, step string, request []byte, timeout time.Duration) ([]byte, error) {
	s := a.s
	task := a.h.running
	sent := a.s.now
	if !a.n.up() || a.n.node.IsClosing() {
		return nil, errSimulated
	}
	c := &simShardCall{from: a.h.id, to: to, request: request, step: step, due: sent + s.latency()}
	s.calls = append(s.calls, c)
	if s.lossy && s.chance(0.05) {
		again := *c
		again.due += s.between(0, 1000)
		s.calls = append(s.calls, &again)
	}
	a.reach(afterCall, c.step)
	answered := func() bool { return c.ended && s.now >= c.due }
	task.yield(func() bool { return answered() || s.now >= sent+timeout })
	if !answered() || s.apart[to][c.from] || s.lossy && s.chance(0.01) {
		return nil, errSimulated
	}
	if target := s.shard(to); c.step == "OPEN" {
		target.opening = max(target.opening, c.due-sent)
	}
	return c.reply, c.err
}

func (s *simShards) latency() time.Duration {
	if s.lossy && s.chance(0.02) {
		return s.between(0, 400)
	}
	return s.between(0, 1)
}

// deliverCalls lets nodes serve the calls that arrive now.
func (s *simShards) deliverCalls() {
	s.calls = slices.DeleteFunc(s.calls, func(c *simShardCall) bool {
		if s.now < c.due {
			return false
		}
		h := s.shard(c.to)
		n := h.entry()
		if n == nil || s.apart[c.from][c.to] || s.lossy && s.chance(0.01) {
			c.ended = true
			c.err = errSimulated
			c.due = s.now + s.between(1, 100)
			return true
		}
		a := h.agents[n.id-1]
		n.spawn(func() {
			if c.step == simKeeperStep {
				c.reply, c.err = n.node.keeper.Serve(c.request)
			} else {
				c.reply, c.err = mover.Serve(a, c.request)
			}
			c.ended, c.due = true, s.now+s.latency()
			if !n.up() {
				c.reply, c.err = nil, errSimulated
			}
			if c.err == nil {
				a.reach(afterAnswer, c.step)
			}
		})
		return true
	})
}

// exchangeReports renews what the nodes have heard of the shards. A report tells of a state that need not be synced.
func (s *simShards) exchangeReports() {
	s.reports = nil
	for _, h := range s.shards {
		r := shard.Report{ID: h.id}
		if n := h.leader(); n != nil && h.agents[n.id-1].applied() != nil {
			r.Up, r.Epoch = true, h.agents[n.id-1].applied().Map.Epoch
			r.Version = n.node.Version()
		}
		for _, n := range h.nodes {
			r.Members = append(r.Members, shard.Member{ID: n.id, Voter: true, PeerAddr: h.cluster[n.id]})
		}
		s.reports = append(s.reports, r)
	}
}

// simOutcome is the outcome of a step that the simulation itself has logged.
type simOutcome struct {
	ended bool
	err   error
}

// inject logs a step that comes from no agent.
func (s *simShards) inject(h *simShard, call fsm.Call) *simOutcome {
	n := h.leader()
	if n == nil {
		return &simOutcome{true, errSimulated}
	}
	out, node := new(simOutcome), h.agents[n.id-1].Node
	n.spawn(func() {
		reply, err := node.Log(call)
		out.ended, out.err = true, err
		if reply.IsError() {
			out.err = errors.New(reply.Text)
		}
		h.note("injected %s %.300s: %v", call.Args[1], call.Args[2], out.err)
	})
	return out
}

// tryLog is inject for a caller that waits.
func (s *simShards) tryLog(h *simShard, call fsm.Call) error {
	out := s.inject(h, call)
	if !s.runUntil(2*simTimeout, func() bool { return out.ended }) {
		return errSimulated
	}
	return out.err
}

// mustLog logs and syncs a step while there are no faults. The first leader that it finds may have lost its
// majority in the last fault.
func (s *simShards) mustLog(h *simShard, step shard.Step) {
	err := s.submit(h, step)
	if errors.Is(err, nodeinfo.ErrNoLeader) {
		err = s.submit(h, step)
	}
	if err != nil {
		h.fail("%T: %v", step, err)
	}
	s.simFaults.steps = nil // what an operator has ordered is not repeated
}

func (s *simShards) submit(h *simShard, step shard.Step) (err error) {
	var n *simNode
	s.await("a leader", func() bool {
		n = h.leader()
		return n != nil
	})
	ended := false
	n.spawn(func() {
		_, err = mover.Submit(h.agents[n.id-1], nil, h.id, step, 0)
		ended = true
	})
	s.await("a step", func() bool { return ended })
	return err
}
