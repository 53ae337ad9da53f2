package server

import (
	"slices"

	"github.com/tidwall/redcon"

	"redoubt/internal/cluster/gate"
	"redoubt/internal/redis/resp"
	"redoubt/server/internal/clientstate"
	"redoubt/server/internal/commands"
	"redoubt/server/internal/execute"
)

// PUBLISH is answered when the other nodes have its message. In a transaction that writes, the message is in the entry
// of the writes instead, so that no crash separates them. See ADR 16.

// delivery has the messages of the current segment that the other nodes have yet to confirm.
type delivery struct {
	finish func() error // nil before the first message
	counts []int        // the replies that are held back
}

// end waits until the other nodes have the messages.
func (d *delivery) end() error {
	finish := d.finish
	if finish == nil {
		return nil
	}
	d.finish = nil
	return finish()
}

// confirm sends the replies that wait for the other nodes: those to publications, and to changes of subscriptions.
func (s *session) confirm() {
	s.Subs.Confirm()
	s.confirmMessages()
}

func (s *session) confirmMessages() {
	d := &s.work.delivery
	err := d.end()
	for _, count := range d.counts {
		reply := resp.NewInt(int64(count))
		if err != nil {
			reply = s.failures.Reply(err)
			s.recorder.Stats.CountError(reply.Text)
		}
		s.Out.Emit(&reply)
	}
	d.counts = d.counts[:0]
}

// confirmTransaction is called before the last element of the reply to EXEC. The counts of receivers have been written
// by then, so only the end of the connection can say that the outcome is unknown.
func (s *session) confirmTransaction() {
	if s.work.delivery.end() != nil {
		s.Life.Kill()
	}
}

func (s *session) publishesAtHome(e *commands.Entry) bool {
	return s.Backends.PublishesAtHome(e) && !s.Conn.Sentinel
}

// forwardMessages sends the adjacent calls of PUBLISH to the home together, and returns how many it has answered.
func (s *session) forwardMessages(e *commands.Entry, calls []redcon.Command) int {
	b := s.Backends.Choose() // s.backend may date from before sharding
	b.Begin(e, s.SelectedDB(), calls[0].Args)
	s.exec.Add(&s.work.Segment, e, s.SelectedDB(), &calls[0].Args)
	for n := 1; n < min(len(calls), requestCallsMax); n++ {
		if next, _ := s.check(calls[n].Args); next != e {
			break
		}
		s.exec.Add(&s.work.Segment, e, s.SelectedDB(), &calls[n].Args)
	}
	err := s.exec.Run(b, &s.work.Segment, nil)
	if m := s.Subs.Mirror.Load(); m != nil {
		m.SyncHome() // the client gets its own messages before its next reply
	}
	return s.endRequest(err)
}

// forwardsTransaction reports whether the router can take a transaction of mere messages to the home as a whole.
func (s *session) forwardsTransaction() bool {
	return s.Class != clientstate.Proxied && !s.Backends.WritesHere() && !s.Backends.Watches() &&
		!slices.ContainsFunc(s.Multi.Queue, func(q execute.Queued) bool { return !s.publishesAtHome(q.Entry) })
}

// chooseLoggedMessages marks the queued calls whose messages go through the log. It marks none if the transaction
// changes who may publish or what the client itself receives, since that is decided when the handlers run.
func (s *session) chooseLoggedMessages() {
	t := &s.Multi
	if t.ChangesUsers || !slices.ContainsFunc(t.Queue, func(q execute.Queued) bool { return q.Entry.Publishes }) ||
		!t.Writes && !s.forwardsTransaction() {
		return
	}
	logs := s.node.reaches(s.Life.Ctx, gate.AcknowledgedMessages) && s.backend.IsOneRequest(t.Queue) &&
		!slices.ContainsFunc(t.Queue, func(q execute.Queued) bool { return q.Entry.Subscribes })
	for i := range t.Queue {
		t.Queue[i].Logged = logs && t.Queue[i].Entry.Publishes
	}
}

// chooseTimedCalls marks the queued calls of TIME for the engine, so that they are in order with scripts and with the
// writes of other clients. Their handler would run after the whole transaction.
func (s *session) chooseTimedCalls() {
	t := &s.Multi
	isTime := func(q execute.Queued) bool { return q.Entry.Spec.Name == "TIME" }
	if t.ChangesUsers || !slices.ContainsFunc(t.Queue, isTime) ||
		!slices.ContainsFunc(t.Queue, func(q execute.Queued) bool { return q.IsForEngine() }) {
		return
	}
	timed := s.node.reaches(s.Life.Ctx, gate.RisingTime) && s.backend.IsOneRequest(t.Queue)
	for i := range t.Queue {
		t.Queue[i].Timed = timed && isTime(t.Queue[i])
	}
}

// awaitCluster calls wait, which needs a leader. It returns the error of wait, or the refusal if the user has lost the
// right to the call in the meantime.
func (s *session) awaitCluster(wait func() error) resp.Reply {
	leaderless := s.engine.View().Leader == 0
	if leaderless {
		s.Out.Flush()
	}
	if err := wait(); err != nil {
		return s.failures.Reply(err)
	}
	if leaderless || s.Who.Users() != s.users.Current() {
		return s.exec.CheckLatest(s.work.handling, 0)
	}
	return resp.Reply{}
}
