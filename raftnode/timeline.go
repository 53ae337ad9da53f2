package raftnode

import (
	"encoding/json"
	"fmt"
	"sort"
	"sync"

	pb "go.etcd.io/raft/v3/raftpb"

	"redoubt/internal/cluster/history"
	"redoubt/raftnode/raftlog"
)

// Timeline describes the applied entries of this node. It does not block.
func (g *Internal) Timeline() history.Timeline {
	durable := g.Durable() // first, so that the epochs cover it
	return history.Timeline{Epochs: g.peers.members().History.Epochs, Durable: durable}
}

// ownTimeline derives this node's timeline from its state and from the entries that it has yet to apply. Those matter
// after a restart, when the state may be old, and on a new leader. The loop owns it, but the applier calls noteWrite
// and noteDurable.
type ownTimeline struct {
	peers   *peerSet
	log     *raftlog.Log
	index   *logIndexes
	durable func() uint64

	timed history.Write // the last argument and result of timeAt

	mu        sync.Mutex
	lastWrite history.Write
}

// start finds the last durable write.
func (o *ownTimeline) start(state StateMachine) {
	// The state may be newer than the stored durable index. The entries that begin and end an epoch are never synced
	// late.
	applied := history.Timeline{Epochs: o.peers.members().History.Epochs, Durable: o.index.applied()}.Current()
	o.log.Internal().AdvanceDurable(max(applied.First, applied.Last))
	w := o.findWrite(max(o.index.applied(), o.log.Internal().Durable()))
	w.Time = max(w.Time, timeOfState(state))
	o.noteWrite(w)
}

func (o *ownTimeline) noteWrite(w history.Write) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if w.Index > o.lastWrite.Index {
		o.lastWrite = w
	}
}

// noteDurable passes the durable index to the log, whose next append stores it.
func (o *ownTimeline) noteDurable() uint64 { return o.log.Internal().AdvanceDurable(o.durable()) }

// findWrite returns the last write up to an index. An entry that cannot be read counts as a write without a time.
func (o *ownTimeline) findWrite(index uint64) history.Write {
	for ; index > 0; index-- {
		entries, err := o.log.Entries(index, index+1, 0)
		if err != nil {
			break
		}
		if e, _ := Effects(entries[0]); len(e.Proposals) > 0 {
			return history.Write{Index: index, Time: e.Time - e.Ahead}
		}
	}
	return history.Write{Index: index}
}

// timeAt returns the time of the last write up to a durable index, or 0.
func (o *ownTimeline) timeAt(index uint64) int64 {
	if index != o.timed.Index {
		o.timed = history.Write{Index: index, Time: o.findWrite(index).Time}
	}
	return o.timed.Time
}

// read returns the timeline of a log that ends at last, in term or before it, and the losses in it. It fails if the
// log changes meanwhile.
func (o *ownTimeline) read(last, term uint64) (t history.Timeline, losses []history.Loss, err error) {
	t.Durable = o.noteDurable()
	ms, at := o.peers.membersAsOf(o.index.applied())
	if at == 0 { // the membership is another node's
		return history.Timeline{}, nil, nil
	}
	s := ms.History
	for _, index := range o.log.Internal().Events(at) {
		entries, err := o.log.Entries(index, index+1, 0)
		if err != nil {
			return t, nil, err
		}
		event, err := decodeEvent(entries[0])
		if err != nil {
			return t, nil, err
		}
		if s, err = o.advance(s, at, index); err != nil {
			return t, nil, err
		}
		if index <= t.Durable || event.Waiver == nil { // a loss is true even before it is committed
			s = s.Apply(index, entries[0].GetTerm(), event)
		}
		at = index
	}
	if s.OpenTerm() != term {
		s, err = o.advance(s, at, last)
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	t.Epochs = s.Epochs
	t.LastWrite = history.Write{Index: min(o.lastWrite.Index, t.Durable), Time: o.lastWrite.Time}
	return t, s.Losses, err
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

// timeOfState returns the time of day of the last applied entry that has one.
func timeOfState(m StateMachine) int64 {
	now, ahead := m.Time()
	return now - ahead
}

func decodeEvent(e *pb.Entry) (event history.Event, _ error) {
	data := e.GetData()
	if len(data) == 0 || data[0] != entryHistory || json.Unmarshal(data[1:], &event) != nil {
		return event, fmt.Errorf("%w: history", errEntry)
	}
	return event, nil
}
