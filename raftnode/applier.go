package raftnode

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	pb "go.etcd.io/raft/v3/raftpb"

	"redoubt/internal/failpoint"
	"redoubt/internal/scheduling"
	"redoubt/raftnode/raftlog"
	"redoubt/raftnode/transport"
)

// applyTask is one task of the applier: the entries of a message, or a function that has to run between
// applies.
type applyTask struct {
	message *pb.Message
	run     func()
}

// runApplier applies committed entries in order.
func (g *Group) runApplier() {
	defer g.stopped.Done()
	var tasks []applyTask
	var turn scheduling.Turn // evictions, sweeps and long pipelines have the next entry ready when one is applied
	for ok := true; ok; turn.Pass() {
		if tasks, ok = g.applies.take(tasks); ok {
			ok = g.applyAll(tasks)
		}
	}
}

// applyAll executes the tasks. It returns false when the group has failed.
func (g *Group) applyAll(tasks []applyTask) bool {
	for len(tasks) > 0 {
		if run := tasks[0].run; run != nil {
			run()
			tasks = tasks[1:]
			continue
		}
		n, entries, responses := mergeApplies(tasks)
		if err := g.applier.apply(entries, responses); errors.Is(err, errStopping) {
			return false
		} else if err != nil {
			g.applier.finish(ErrUncertain)
			g.fail(err)
			return false
		}
		tasks = tasks[n:]
	}
	return true
}

// mergeApplies returns how many of the tasks can be applied as one, with their entries and responses. Entries
// that arrived while the applier was busy thereby become visible at once, and the state machine can read
// ahead for all of them. Raft limits their size.
func mergeApplies(tasks []applyTask) (n int, entries []*pb.Entry, responses []*pb.Message) {
	first := tasks[0].message
	entries, responses = slices.Clip(first.GetEntries()), slices.Clip(first.GetResponses()) // one message is the common case
	for n = 1; n < len(tasks) && tasks[n].run == nil; n++ {
		entries = append(entries, tasks[n].message.GetEntries()...)
		responses = append(responses, tasks[n].message.GetResponses()...)
	}
	return n, entries, responses
}

// promptBytes is the size of an apply from which on the loop is woken at once.
const promptBytes = 64 << 10

// applier is the state of the applier's goroutine.
type applier struct {
	g       *Group
	entries []Entry
	props   []Committed
	local   []*Proposal
	term    uint64   // of the last entry
	changes []func() // changes of members, among the entries being applied, for raft
	mark    uint64   // the last empty entry among them
}

func (a *applier) apply(entries []*pb.Entry, responses []*pb.Message) error {
	g := a.g
	a.entries, a.props, a.local = a.entries[:0], a.props[:0], a.local[:0]
	ms := *g.members.Load()
	changed, size := false, int64(0)
	a.changes = a.changes[:0]
	for _, e := range entries {
		size += raftlog.EntrySize(e)
		next, is, err := a.add(e, ms)
		if err != nil {
			return fmt.Errorf("log entry %d: %w", e.GetIndex(), err)
		}
		if is { // the state machine may store its state between any two entries
			if a.entries[len(a.entries)-1].Meta, err = json.Marshal(next); err != nil {
				return err
			}
		}
		ms, changed = next, changed || is
	}
	if err := failpoint.ApplyBefore.Err(); err != nil {
		return err
	}
	if err := failpoint.ApplyAfter.After(g.cfg.Machine.Apply(a.entries)); err != nil {
		return fmt.Errorf("apply log entries up to %d: %w", a.entries[len(a.entries)-1].Index, err)
	}
	g.noteStateTime()
	if err := a.applyChanges(); err != nil {
		a.finish(nil)
		return err
	}
	if changed {
		g.setMembers(ms) // from here on a replaced member is admitted
	}
	last := a.entries[len(a.entries)-1]
	if len(ms.Members) == 1 { // no follower will ask for them
		g.cfg.Log.Release(last.Index)
	}
	if size > promptBytes {
		g.cfg.Log.Applied(last.Index)
	}
	g.advance(Position{Index: last.Index, Term: last.Term})
	g.marked.Store(a.mark)
	a.finish(nil)
	g.stats.Batches.Note(int64(len(a.props)))
	put := g.mail.putNoWake
	if last.Term != a.term || size > promptBytes {
		put = g.mail.put // the loop resolves proposals of earlier terms, and raft limits what is being applied
	}
	a.term = last.Term
	put(func(in *mail) {
		in.messages = append(in.messages, responses...)
		in.appliedTerm = last.Term
	})
	g.countLog(size)
	clear(a.entries)
	clear(a.props)
	if ms.removed(g.cfg.NodeID) {
		return g.removed("according to the log")
	}
	return nil
}

// applyChanges tells raft of the changes of members among the entries.
//
// It first makes durable that they are committed. If a crash made this node forget that, it would ask the
// former members for their votes, and a member that has lost its vote would neither grant one nor call an
// election.
func (a *applier) applyChanges() error {
	if len(a.changes) == 0 {
		return nil
	}
	if err := a.g.cfg.Log.NoteCommit(a.entries[len(a.entries)-1].Index); err != nil {
		return err
	}
	for _, change := range a.changes {
		if !a.g.call(change) {
			return errStopping
		}
	}
	return nil
}

// finish completes the proposals of this node among the entries.
func (a *applier) finish(err error) {
	for _, p := range a.local {
		p.finish(err)
	}
	clear(a.local)
	a.local = a.local[:0]
}

// add decodes one entry. It returns the membership after the entry, and whether that has changed.
func (a *applier) add(e *pb.Entry, ms membership) (membership, bool, error) {
	out := Entry{Index: e.GetIndex(), Term: e.GetTerm()}
	data := e.GetData()
	changed := false
	switch {
	case e.GetType() == pb.EntryConfChange:
		c, cc, err := decodeChange(data)
		if err = failpoint.MemberApply.After(err); err != nil {
			return ms, false, err
		}
		if ms, changed = ms.change(c); changed {
			a.changes = append(a.changes, func() { a.g.applyChange(e.GetIndex(), c, cc) })
		}
	case e.GetType() != pb.EntryNormal:
		return ms, false, newerEntry(fmt.Sprint("type ", e.GetType()))
	case len(data) == 0: // the first entry of a new leader, or that of SyncAll
		a.mark = e.GetIndex()
	case isBatch(data):
		first := len(a.props)
		batch, err := decodeBatch(data, func(origin, seq uint64, payload []byte) {
			c := Committed{Payload: payload}
			if origin == a.g.origin {
				if c.Local = a.g.pending.take(seq); c.Local != nil {
					a.local = append(a.local, c.Local)
				}
			}
			a.props = append(a.props, c)
		})
		if err != nil {
			return ms, false, err
		}
		out.Time, out.Ahead, out.Seed = batch.Time, batch.Ahead, batch.Seed
		out.Proposals = a.props[first:len(a.props):len(a.props)]
	case data[0] == entryMember:
		m, err := decodeMember(data)
		if err = failpoint.MemberApply.After(err); err != nil {
			return ms, false, err
		}
		ms, changed = ms.with(m)
	case data[0] == entryVersion:
		var err error
		if ms, changed, err = ms.withVersion(data); err != nil {
			return ms, false, err
		}
	default:
		return ms, false, newerEntry(fmt.Sprint("kind ", data[0]))
	}
	a.entries = append(a.entries, out)
	return ms, changed, nil
}

// advance publishes the applied index and wakes the reads that wait for it.
func (g *Group) advance(pos Position) {
	g.applied.Store(pos.Index)
	g.waiting.reached(pos.Index)
}

func (g *Group) setMembers(ms membership) {
	before := g.members.Swap(&ms)
	g.applyVersion(ms)
	g.checkOwnRun(ms)
	g.updatePeers(before)
	g.changed()
	for _, m := range before.Members {
		if ms.removed(m.ID) && m.ID != g.cfg.NodeID {
			g.cfg.Transport.Send(m.ID, transport.Control, []byte{frameRemoved})
		}
	}
}

// countLog counts applied log bytes towards the next snapshot.
func (g *Group) countLog(bytes int64) {
	if g.logSinceSnapshot.Add(bytes) >= g.cfg.SnapshotLogBytes {
		g.wakeSnapshotter()
	}
}

func (g *Group) wakeSnapshotter() {
	select {
	case g.snapshotDue <- struct{}{}:
	default:
	}
}
