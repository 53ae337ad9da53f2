package offline

import (
	"cmp"
	"fmt"

	"redoubt/fsm"
	"redoubt/internal/node/datadir"
	"redoubt/internal/node/oneline"
	"redoubt/internal/node/replica"
	"redoubt/raftnode"
)

// An entry that no node can execute stops every node of a cluster, and does so again at each start. Its writes were
// never acknowledged, so the cluster can continue without them if all nodes skip the entry.

// FirstFailing applies the rest of the log to a copy of the state, and returns the index and the error of the first
// entry that fails. The index is 0 if none fails. It calls begin before each entry, because an entry may also kill the
// process, for example by exhausting its memory.
func (s *Survivor) FirstFailing(begin func(index uint64)) (index uint64, why, err error) {
	err = s.onScratchState(func(m *fsm.Machine) error {
		one := &oneByOne{Replica: replica.Wrap(s.dir, m), begin: begin}
		err := raftnode.Replay(s.log, one)
		if one.failed == nil {
			return err
		}
		index = one.index
		why = one.failed
		return nil
	})
	return index, why, oneline.Error(err)
}

// onScratchState passes a temporary copy of the state to use.
func (s *Survivor) onScratchState(use func(*fsm.Machine) error) error {
	if err := s.dir.PruneStates(s.state); err != nil { // left by an earlier attempt
		return err
	}
	name, err := datadir.NextState(s.state)
	if err == nil {
		err = s.copyState(s.dir.Path(name))
	}
	if err != nil {
		return err
	}
	m, err := openState(s.dir, name, s.opts.Commands)
	if err != nil {
		return err
	}
	err = use(m)
	_ = m.Close() // after a failed entry this returns its error again
	return cmp.Or(err, s.dir.PruneStates(s.state))
}

// oneByOne is a replica that applies one entry at a time.
type oneByOne struct {
	*replica.Replica
	begin  func(index uint64)
	index  uint64
	failed error
}

// Apply implements raftnode.StateMachine.
func (o *oneByOne) Apply(entries []raftnode.Entry) error {
	for i := range entries {
		o.index = entries[i].Index
		o.begin(o.index)
		o.failed = o.try(entries[i : i+1])
		if o.failed != nil {
			return o.failed
		}
	}
	return nil
}

func (o *oneByOne) try(entry []raftnode.Entry) (err error) {
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("panic: %v", p)
		}
	}()
	return o.Replica.Apply(entry)
}

// Skip replaces an entry of the log by an empty one, durably. The same must be done on all nodes before one of
// them starts again.
func (s *Survivor) Skip(index uint64) error {
	pos, _, err := fsm.Inspect(s.dir.FS(), s.dir.Path(s.state))
	if err != nil {
		return err
	}
	if index <= pos.Index {
		return fmt.Errorf(
			"log entry %d was executed on this node, whose state holds everything up to %d: it can't be passed over",
			index, pos.Index)
	}
	return raftnode.Skip(s.log, index)
}
