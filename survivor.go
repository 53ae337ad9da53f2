package redoubt

import (
	"redoubt/internal/cluster/history"
	"redoubt/internal/node/recovery"
	"redoubt/raftnode"
)

// Survivor is the data directory of a stopped node whose cluster has permanently lost its majority. It is locked until
// Close.
type Survivor struct {
	ClusterID, NodeID uint64
	// Members are all members that the cluster had, as far as this node knows.
	Members []raftnode.Member
	// Committed is the index of the last log entry that this node knew to be committed. Last is the last one
	// in its log, which may never have been acknowledged. Entries that only other nodes had are lost.
	Committed uint64
	Last      raftnode.Position
	// Corrupt is why the state counts as corrupt, or "".
	Corrupt string

	// Internal is no part of the API.
	Internal survivorInternal

	survivor *recovery.Survivor
}

type survivorInternal struct{ Halt *history.Halt }

// OpenSurvivor opens the directory that cfg.DataDir names. Its node must not be running. Nothing is changed
// before Recover.
func OpenSurvivor(cfg Config) (*Survivor, error) {
	opts, err := cfg.resolve().RecoveryOptions()
	if err != nil {
		return nil, err
	}
	s, err := recovery.OpenSurvivor(opts)
	if err != nil {
		return nil, err
	}
	return &Survivor{s.ClusterID, s.NodeID, s.Members, s.Committed, s.Last, s.Corrupt, survivorInternal{s.Halt}, s}, nil
}

// Recover turns the directory into that of a new cluster whose only node has the given id, and returns the id of that
// cluster. It applies all entries of the log, including those that were never acknowledged. The old files remain in
// the subdirectory before-recovery, and UndoRecovery can put them back until the new node is started. If Recover
// fails, the directory is either unchanged, or the next process that uses it completes the recovery.
func (s *Survivor) Recover(nodeID uint64) (clusterID uint64, err error) {
	return s.survivor.Recover(nodeID)
}

// UndoRecovery returns the directory cfg.DataDir to its state before Survivor.Recover. It fails if the node was
// started in the meantime.
func UndoRecovery(cfg Config) error {
	opts, err := cfg.resolve().RecoveryOptions()
	if err != nil {
		return err
	}
	return recovery.Undo(opts)
}

// Trust lets Recover use a state that is marked as corrupt. It is for a cluster whose nodes have diverged, when no
// majority can tell which state is right.
func (s *Survivor) Trust() { s.survivor.Trust() }

// FirstFailing searches the log for an entry that the node cannot execute. It returns the index of the entry and the
// reason, or the index 0 if there is none. It calls begin before each entry, because an entry may also kill the
// process, for example by exhausting its memory. The directory is left unchanged.
func (s *Survivor) FirstFailing(begin func(index uint64)) (index uint64, why, err error) {
	return s.survivor.FirstFailing(begin)
}

// Skip replaces a log entry that no node can execute by an empty one. The same must be done on all nodes before any of
// them starts again.
func (s *Survivor) Skip(index uint64) error { return s.survivor.Skip(index) }

// Close unlocks the directory.
func (s *Survivor) Close() error { return s.survivor.Close() }
