package router

import (
	"slices"

	"redoubt/fsm"
	"redoubt/internal/redis/resp"
	"redoubt/internal/redis/unit"
	"redoubt/internal/shard"
)

// step is one unit of a pipeline. Its reply is buffered only while an earlier step is unanswered.
type step struct {
	Call         // the first call
	index int    // of that call in the pipeline
	queue []Call // all calls of a transaction, without their marks; nil for a single call
	slot  uint16
	leg   int        // in the current stretch
	reply resp.Reply // for a transaction, the reply to EXEC

	ids   popIDs      // of the current attempt
	doubt *resp.Reply // the reply that has left the outcome of that attempt unknown, or nil
}

// appendSteps groups calls into steps.
func appendSteps(steps []step, count int, call func(i int) Call) []step {
	steps = slices.Grow(steps, count)
	for i := range count {
		c := call(i)
		mark := c.Unit
		c.Unit = unit.Single
		if mark != unit.Continues {
			steps = append(steps, step{Call: c, index: i})
		}
		if last := &steps[len(steps)-1]; mark.InTransaction() {
			last.queue = append(last.queue, c)
		}
	}
	return steps
}

func (s *step) answered() bool { return s.reply.Kind != resp.None }

// lead returns the first call that writes, or else the first call.
func (s *step) lead() *Call {
	if i := slices.IndexFunc(s.queue, Call.writes); i >= 0 {
		return &s.queue[i]
	}
	return &s.Call
}

func (s *step) writes() bool { return s.lead().writes() }

func (s *step) keepsPlace() bool {
	return s.Call.keepsPlace() || slices.ContainsFunc(s.queue, Call.keepsPlace)
}

// calls returns the number of calls, and size the bytes of their arguments.
func (s *step) calls() int { return max(1, len(s.queue)) }

func (s *step) size() (bytes int) {
	for i := range s.calls() {
		for _, arg := range s.call(i).Args {
			bytes += len(arg)
		}
	}
	return bytes
}

// call returns the i-th call with its mark.
func (s *step) call(i int) Call {
	if s.queue == nil {
		return s.Call
	}
	c := s.queue[i]
	c.Unit = unit.At(i)
	return c
}

// all returns the calls without their marks.
func (s *step) all() []Call {
	if s.queue == nil {
		return []Call{s.Call}
	}
	return s.queue
}

// placeOf is Call.place for a step.
func (c *Client) placeOf(s *step, v *shard.View) uint16 {
	if s.queue == nil {
		return s.place(v)
	}
	if slot, keyed, _ := c.slotOf(s.queue); keyed {
		return slot
	}
	return nowhere
}

// tryOrder is Host.TryOrder for a step.
func (c *Client) tryOrder(s *step, at shard.ID) bool {
	for i := range s.calls() {
		if !c.host.TryOrder(s.call(i), at) {
			return false
		}
	}
	return true
}

// identifyStep gives a step the IDs for its next attempt.
func (c *Client) identifyStep(to shard.ID, s *step) {
	c.pool.release(s.ids)
	if s.queue == nil {
		s.ids = c.identify(to, s.Call)
	} else {
		s.ids = c.identify(to, s.queue...)
	}
}

// appendArgs appends what a proxy needs to execute the step.
func (s *step) appendArgs(args [][][]byte) [][][]byte {
	if s.Cached {
		args = append(args, [][]byte{[]byte("CLIENT"), []byte("CACHING"), []byte("YES")})
	}
	if s.queue == nil {
		return append(args, s.ids.wrap(0, s.Args))
	}
	args, _ = appendTransaction(args, s.DB, s.queue, s.ids) // a step has one database
	return args
}

// replyFrom combines the replies of the node's own shard to the step's calls.
func (s *step) replyFrom(replies []resp.Reply) resp.Reply {
	if s.queue == nil || replies[0].ForExec {
		return replies[0]
	}
	return resp.NewArray(replies)
}

// execReply combines the results of Exec.
func execReply(replies []resp.Reply, whole resp.Reply) resp.Reply {
	if whole.Kind != resp.None {
		return whole
	}
	return resp.NewArray(replies)
}

// emit passes on the reply to each call.
func (s *step) emit(emit func(i int, reply *resp.Reply)) {
	if s.queue == nil {
		emit(s.index, &s.reply)
		return
	}
	for i := range s.queue {
		if s.reply.Kind == resp.Array {
			emit(s.index+i, &s.reply.Elems[i])
		} else {
			emit(s.index+i, new(unit.Begins.Failure(s.reply)))
		}
	}
}

// doAlone executes a step that no longer maps to one slot.
func (c *Client) doAlone(s *step) resp.Reply {
	if s.Cached { // its keys may not be tracked
		c.host.Invalidate(c.view().Self, nil)
	}
	if s.queue == nil {
		return c.Do(s.Call)
	}
	var here resp.Reply
	replies, whole := c.Exec(Transaction{Calls: s.queue, Here: func() (moved bool) {
		c.host.Order(s.queue, c.view().Self)
		here = execReply(c.host.Transact(s.queue))
		return fsm.IsMoved(&here)
	}})
	if replies == nil && whole.Kind == resp.None {
		return here
	}
	return execReply(replies, whole)
}
