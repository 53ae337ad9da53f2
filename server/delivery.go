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

// PUBLISH replies only after the other nodes have acknowledged the message. In a transaction that writes, or after a
// write in the same request, the message travels in the log instead, so that a crash cannot separate it from the
// writes. See docs/internals/design/pubsub.md.

// delivery tracks the current segment's unacknowledged messages.
type delivery struct {
	finish func() error // nil before the first message
	counts []int        // the replies that are held back
}

// end waits for the other nodes to acknowledge the messages.
func (d *delivery) end() error {
	finish := d.finish
	if finish == nil {
		return nil
	}
	d.finish = nil
	return finish()
}

// confirm waits for the other nodes to acknowledge pending messages and subscription changes, and then sends the
// replies that were held back.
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

// confirmTransaction waits for acknowledgements before the last element of an EXEC reply. Receiver counts may already
// have been written, so closing the connection is the only way left to signal an unknown outcome.
func (s *session) confirmTransaction() {
	if s.work.delivery.end() != nil {
		s.Life.Kill()
	}
}

func (s *session) publishesAtHome(e *commands.Entry) bool {
	return s.Backends.PublishesAtHome(e) && !s.Conn.Sentinel
}

// forwardMessages sends consecutive PUBLISH calls to the home shard as a batch, and returns how many it answered.
func (s *session) forwardMessages(e *commands.Entry, calls []redcon.Command) int {
	b := s.Backends.Choose() // s.backend may date from before sharding
	b.Begin(e, s.SelectedDB(), calls[0].Args)
	s.exec.Add(&s.work.Segment, e, s.SelectedDB(), &calls[0].Args)
	for n := 1; n < min(len(calls), requestCallsMax); n++ {
		if next, _ := s.check(s.SelectedDB(), calls[n].Args); next != e {
			break
		}
		s.exec.Add(&s.work.Segment, e, s.SelectedDB(), &calls[n].Args)
	}
	err := s.exec.Run(b, &s.work.Segment, nil)
	s.awaitOwnMessages()
	return s.endRequest(err)
}

// awaitOwnMessages lets a subscriber receive what it has published at the home shard before its next reply.
func (s *session) awaitOwnMessages() {
	if m := s.Subs.Mirror.Load(); m != nil {
		m.SyncHome()
	}
}

// forwardsTransaction reports whether the transaction only publishes, and can be forwarded whole to the home shard.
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
		if q := &t.Queue[i]; logs && q.Entry.Publishes {
			q.Logged = true
			q.Receivers = s.broker.Receivers(execute.MessageOf(q.Entry.Spec, q.Args))
		}
	}
}

// chooseTimedCalls marks queued TIME calls for execution by the engine, which orders them relative to scripts and other
// clients' writes. The TIME handler would only run after the whole transaction.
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

// awaitCluster calls wait, which may block until there is a leader. It returns an error reply if wait fails, or if the
// user lost permission for the call in the meantime.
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
