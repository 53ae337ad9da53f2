package server

import (
	"slices"

	"github.com/tidwall/redcon"

	"redoubt/internal/cluster/gate"
	"redoubt/internal/redis/resp"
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

// isForwarded reports whether the backend executes a command in place of its handler. A Sentinel port has channels of
// its own.
func (s *session) isForwarded(e *commands.Entry) bool {
	return s.backend.Forwards(e) && !s.Conn.Sentinel
}

// forward passes consecutive calls of such a command to the backend as one segment, and returns how many it answered.
func (s *session) forward(e *commands.Entry, calls []redcon.Command) int {
	s.backend.Begin(e, s.SelectedDB(), calls[0].Args)
	s.exec.Add(&s.work.Segment, e, s.SelectedDB(), &calls[0].Args)
	for n := 1; n < min(len(calls), requestCallsMax); n++ {
		if next, _ := s.check(s.SelectedDB(), calls[n].Args); next != e {
			break
		}
		s.exec.Add(&s.work.Segment, e, s.SelectedDB(), &calls[n].Args)
	}
	err := s.exec.Run(s.backend, &s.work.Segment, nil)
	s.awaitOwnMessages()
	return s.endRequest(err)
}

// awaitOwnMessages lets a subscriber receive its own forwarded messages before its next reply.
func (s *session) awaitOwnMessages() {
	if m := s.Subs.Mirror.Load(); m != nil {
		m.SyncHome()
	}
}

// engineVersion returns the cluster version from which the engine can take the place of a command's handler.
func engineVersion(e *commands.Entry) (since uint32, ok bool) {
	if e.Publishes {
		return gate.AcknowledgedMessages, true
	}
	return gate.RisingTime, isTime(e)
}

func isTime(e *commands.Entry) bool    { return e.Spec.Name == "TIME" }
func isMessage(e *commands.Entry) bool { return e.Publishes }

// chooseEngineCalls marks the queued calls that the engine executes although they have handlers, which would only run
// after the whole transaction. That logs messages with their writes, and orders TIME relative to scripts and other
// clients' writes. Messages stay with their handlers if the transaction changes what the client itself receives.
func (s *session) chooseEngineCalls() {
	t := &s.Multi
	logs := (t.Writes || s.backend.ForwardsTransaction(t.Queue)) && s.engineTakes(isMessage) &&
		!slices.ContainsFunc(t.Queue, func(q execute.Queued) bool { return q.Entry.Subscribes })
	hasRequest := logs || slices.ContainsFunc(t.Queue, func(q execute.Queued) bool { return !q.Entry.Handled })
	timed := hasRequest && s.engineTakes(isTime)
	for i := range t.Queue {
		q := &t.Queue[i]
		q.Timed = timed && isTime(q.Entry)
		q.Logged = logs && q.Entry.Publishes
		if q.Logged {
			q.Receivers = s.broker.Receivers(execute.MessageOf(q.Entry.Spec, q.Args))
		}
	}
}

// engineTakes reports whether the transaction has calls of a kind, and the engine may execute them. It may not if the
// transaction changes users, since permissions are then decided when the handlers run.
func (s *session) engineTakes(isKind func(*commands.Entry) bool) bool {
	t := &s.Multi
	i := slices.IndexFunc(t.Queue, func(q execute.Queued) bool { return isKind(q.Entry) })
	if i < 0 || t.ChangesUsers {
		return false
	}
	since, ok := engineVersion(t.Queue[i].Entry)
	return ok && s.node.reaches(s.Life.Ctx, since) && s.backend.IsOneRequest(t.Queue)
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
