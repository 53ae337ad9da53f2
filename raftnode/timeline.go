package raftnode

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"sort"
	"sync"

	pb "go.etcd.io/raft/v3/raftpb"

	"redoubt/internal/cluster/history"
)

// Timeline describes the applied entries of this node. It does not block.
func (g *Group) Timeline() history.Timeline {
	durable := g.Durable() // read first, so that the other fields are at least as recent
	return history.Timeline{
		Epochs:    g.peers.members().History.Epochs,
		Durable:   durable,
		LastWrite: g.timeline.latestWrite().UpTo(durable),
	}
}

// ownTimeline derives this node's timeline from its state and from the entries that it has yet to apply. Those matter
// after a restart, when the state may be old, and on a new leader. Only the loop may call read and timeAt.
type ownTimeline struct {
	shared
	machine StateMachine
	durable func() uint64

	timed  history.Write              // the last argument and result of timeAt
	events map[Position]history.Event // the unapplied ones, which every tick needs

	mu        sync.Mutex
	lastWrite history.Write // no applied write is later
}

func (o *ownTimeline) wire(g *Group) {
	*o = ownTimeline{
		shared:  g.shared(),
		machine: g.cfg.Machine,
		durable: g.durability.last,
	}
}

// start loads the stored timeline and accounts for entries applied beyond its durable index.
func (o *ownTimeline) start() {
	o.events = map[Position]history.Event{}
	stored, _ := o.log.Durable()
	applied := o.index.applied()
	o.noteWrite(stored.LastWrite)
	o.noteWrite(o.findWrite(stored.Durable, applied))
	// Entries that begin or end an epoch are always synced immediately.
	epoch := history.Timeline{Epochs: o.peers.members().History.Epochs, Durable: applied}.Current()
	o.log.AdvanceDurable(max(epoch.First, epoch.Last), o.latestWrite())
}

func (o *ownTimeline) latestWrite() history.Write {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.lastWrite
}

func (o *ownTimeline) noteWrite(w history.Write) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if w.Index > o.lastWrite.Index {
		o.lastWrite = w
	}
}

// snapshotData encodes the last write up to index, for the receiver of a snapshot.
func (o *ownTimeline) snapshotData(index uint64) []byte {
	applied, w := o.index.applied(), o.latestWrite()
	if applied < index { // the applier has yet to report the entries
		w.Index = index
	}
	data, _ := json.Marshal(w.UpTo(index)) // numbers can always be encoded
	return data
}

// noteSnapshot records the last write contained in a received snapshot.
func (o *ownTimeline) noteSnapshot(s *pb.Snapshot) {
	w := history.Write{Index: s.GetMetadata().GetIndex()}
	_ = json.Unmarshal(s.GetData(), &w) // without data, the index is an upper bound
	o.noteWrite(w)
}

// noteDurable passes the durable index to the log, whose next append stores it.
func (o *ownTimeline) noteDurable() { o.log.AdvanceDurable(o.durable(), o.latestWrite()) }

// lastWriteOf returns the last write among entries, or zero.
func (o *ownTimeline) lastWriteOf(entries ...Entry) history.Write {
	for _, e := range slices.Backward(entries) {
		if slices.ContainsFunc(e.Proposals, func(p Committed) bool { return !o.machine.IsUpkeep(p.Payload) }) {
			return history.Write{Index: e.Index, Time: e.Time - e.Ahead}
		}
	}
	return history.Write{}
}

// findWrite returns the last write among the entries in (after, last], or zero.
func (o *ownTimeline) findWrite(after, last uint64) history.Write {
	return o.log.LastWrite(after, last, func(logged *pb.Entry) history.Write {
		e, _ := Effects(logged) // the applier reports the error
		return o.lastWriteOf(e)
	})
}

// timeAt returns the time of the last write up to a durable index, or 0.
func (o *ownTimeline) timeAt(index uint64) int64 {
	if index != o.timed.Index {
		o.timed = history.Write{Index: index, Time: o.findWrite(0, index).Time}
	}
	return o.timed.Time
}

// read returns the log's timeline and the state at its end. The log ends at index last, in term or an earlier one. read
// fails if the log changes concurrently.
func (o *ownTimeline) read(last, term uint64) (t history.Timeline, s history.State, err error) {
	o.noteDurable()
	t, _ = o.log.Durable()
	ms, at := o.peers.membersAsOf(o.index.applied())
	if at == 0 { // the membership came from another node
		return history.Timeline{}, s, nil
	}
	s = ms.History
	maps.DeleteFunc(o.events, func(p Position, _ history.Event) bool { return p.Index <= at })
	for _, index := range o.log.Events(at) {
		event, eventTerm, err := o.eventAt(index)
		if err != nil {
			return t, s, err
		}
		if s, err = o.advance(s, at, index); err != nil {
			return t, s, err
		}
		if index <= t.Durable || event.Waiver == nil { // a recorded loss is valid even before it commits
			s = s.Apply(index, eventTerm, event)
		}
		at = index
	}
	if s.OpenTerm() != term {
		s, err = o.advance(s, at, last)
	}
	t.Epochs = s.Epochs
	return t, s, err
}

func (o *ownTimeline) eventAt(index uint64) (_ history.Event, term uint64, err error) {
	term, err = o.log.Term(index)
	event, isCached := o.events[Position{Index: index, Term: term}]
	if isCached || err != nil {
		return event, term, err
	}
	entries, err := o.log.Entries(index, index+1, 0)
	if err == nil {
		term = entries[0].GetTerm()
		event, err = decodeEvent(entries[0])
	}
	if err == nil {
		o.events[Position{Index: index, Term: term}] = event
	}
	return event, term, err
}

// advance is history.State.Advance for all entries after from, up to and including to.
func (o *ownTimeline) advance(s history.State, from, to uint64) (_ history.State, err error) {
	open := s.OpenTerm()
	if open == 0 || to <= from {
		return s, nil
	}
	inEpoch := sort.Search(int(to-from), func(i int) bool {
		term, termErr := o.log.Term(from + 1 + uint64(i))
		if termErr != nil {
			err = termErr
		}
		return term != open
	})
	if next := from + 1 + uint64(inEpoch); next <= to {
		s, _ = s.Advance(next, open+1)
	}
	return s, err
}

func decodeEvent(e *pb.Entry) (event history.Event, _ error) {
	data := e.GetData()
	if len(data) == 0 || data[0] != entryHistory || json.Unmarshal(data[1:], &event) != nil {
		return event, fmt.Errorf("%w: history", errEntry)
	}
	return event, nil
}
