package recovery

import (
	"errors"
	"fmt"

	"redoubt/fsm"
	"redoubt/internal/cluster/history"
	"redoubt/internal/node/datadir"
	"redoubt/internal/node/oneline"
	"redoubt/internal/node/replica"
	"redoubt/internal/storage/engine"
	"redoubt/raftnode"
	"redoubt/raftnode/raftlog"
)

// Survivor is the data directory of a stopped node whose cluster has permanently lost its majority. It is locked until
// Close.
type Survivor struct {
	ClusterID, NodeID uint64
	// Members are all members that the cluster had, as far as this node knows.
	Members []raftnode.Member
	// Committed is the index of the last log entry that this node knew to be committed. Last is the last one
	// in its log, which may never have been acknowledged.
	Committed uint64
	Last      raftnode.Position
	// Corrupt is why the state counts as corrupt, or "".
	Corrupt string
	// Halt is why the node was halted, or nil.
	Halt *history.Halt
	// Consent is what Recover records as given up. The caller may set it.
	Consent history.Consent

	trusted bool
	opts    Options
	dir     *datadir.Dir
	log     *raftlog.Log
	state   string
}

// OpenSurvivor opens the directory of a node that is not running. It changes nothing that a start would not change.
func OpenSurvivor(opts Options) (_ *Survivor, err error) {
	defer func() { err = oneline.Error(err) }()
	if err := datadir.Check(opts.FS, opts.Root); err != nil {
		return nil, fmt.Errorf("%s is not the data directory of a node: %w", opts.Root, err)
	}
	d, err := datadir.Lock(opts.FS, opts.Rand, opts.Root)
	if err != nil {
		return nil, err
	}
	if hasFreshRecovery(d) {
		err := fmt.Errorf("%s already exists: it has what an earlier recovery replaced. Undo that, or remove it",
			d.Path(datadir.BeforeRecovery))
		return nil, errors.Join(err, d.Close())
	}
	s := &Survivor{opts: opts, dir: d}
	if err := s.open(); err != nil {
		return nil, errors.Join(err, s.Close())
	}
	return s, nil
}

// hasFreshRecovery reports whether the directory was recovered and has not yet served with other members. Once it has,
// another recovery is allowed, and nests the old BeforeRecovery inside the new one, since a container may have no tool
// to delete it.
func hasFreshRecovery(d *datadir.Dir) bool {
	if d.Missing(datadir.BeforeRecovery) {
		return false
	}
	err := d.ReadIdentity()
	return err != nil || !d.HasPeers() || d.Identity().Quarantine != nil
}

func (s *Survivor) open() error {
	d := s.dir
	err := d.ReadIdentity()
	if err == nil && !d.Identity().Initialized {
		err = s.blank()
	}
	if err == nil && !d.Identity().UpToDate() {
		err = fmt.Errorf("%s never completed a start with this version: start the node once, and stop it", s.opts.Root)
	}
	if err == nil {
		s.state, err = d.CurrentState()
	}
	if err != nil {
		return err
	}
	s.ClusterID, s.NodeID = d.Identity().ClusterID, d.Identity().NodeID
	for _, engine := range []string{datadir.LogDir, s.state} {
		if err := datadir.CheckManifest(d.FS(), d.Path(engine)); err != nil {
			return err
		}
	}
	s.log, err = openLog(d, s.opts.Boot)
	if err != nil {
		return err
	}
	s.Corrupt = s.log.Corrupt()
	evidence, err := s.log.Evidence()
	if err != nil {
		return err
	}
	s.Halt = evidence.Halt
	pos, meta, err := fsm.Inspect(d.FS(), d.Path(s.state))
	if err != nil {
		return err
	}
	if s.Last.Index, err = s.log.LastIndex(); err != nil {
		return err
	}
	if max(pos.Index, s.Last.Index) <= raftlog.InitialPosition.Index {
		return s.blank()
	}
	if s.Members, err = raftnode.Members(meta); err != nil {
		return err
	}
	if err := s.log.Recover(raftnode.Position(pos), d.Path(s.state)); err != nil {
		return err
	}
	hard, _, err := s.log.InitialState()
	if err != nil {
		return err
	}
	s.Committed = hard.GetCommit()
	if s.Last.Index, err = s.log.LastIndex(); err != nil {
		return err
	}
	s.Last.Term, err = s.log.Term(s.Last.Index)
	return err
}

// errBlank marks the directory of an initial member that has never had a leader, or of a node that has yet to receive
// its first state.
var errBlank = errors.New("has never held an acknowledged entry")

func (s *Survivor) blank() error {
	return fmt.Errorf("%s %w: choose the directory of a node that has the data, and delete none before that",
		s.opts.Root, errBlank)
}

// Trust lets Recover use a state that is marked as corrupt. It is for a cluster whose nodes have diverged, when no
// majority can tell which state is right.
func (s *Survivor) Trust() { s.trusted = true }

// replay applies the entries that the state lacks, and then verifies the checksums of all rows. The state may differ
// from that of other nodes, but it must not be damaged, and a killed node may not have recorded damage that it had
// found.
func (s *Survivor) replay(r *replica.Replica) error {
	if err := raftnode.Replay(s.log, r); err != nil {
		return err
	}
	_, err := r.Check(func() error { return nil })
	if err != nil {
		err = fmt.Errorf("this state can't be used, choose another node or restore a backup: %w", err)
	}
	return err
}

// replayInto creates the first state of another directory, with all entries of the log applied.
func (s *Survivor) replayInto(d *datadir.Dir) error {
	if err := s.copyState(d.Path(datadir.FirstState)); err != nil {
		return err
	}
	m, err := openState(d, datadir.FirstState, s.opts.Commands)
	if err != nil {
		return err
	}
	return errors.Join(s.replay(replica.Wrap(d, m)), m.Close())
}

// Recover turns the directory into that of a new cluster whose only node has the given ID, and returns the ID of the
// cluster. It applies all entries of the log, including those that were never acknowledged. The old files remain in the
// subdirectory before-recovery, and Undo can put them back until the node is started. If Recover fails or is
// interrupted, the directory is either unchanged, or the next process that uses it completes the recovery.
func (s *Survivor) Recover(nodeID uint64) (clusterID uint64, err error) {
	if s.Corrupt != "" && !s.trusted {
		return 0, fmt.Errorf("the state of this node is corrupt, %s: choose another node, or restore a backup",
			s.Corrupt)
	}
	defer func() { err = oneline.Error(err) }()
	next, err := s.dir.Replacement()
	if err != nil {
		return 0, err
	}
	next.BeginRestore(s.opts.Rand()|1, nodeID, nil)
	if err := s.fill(next); err != nil {
		return 0, errors.Join(err, next.Remove())
	}
	return next.Identity().ClusterID, s.dir.Replace()
}

// fill builds the directory of a new single-node cluster.
func (s *Survivor) fill(next *datadir.Dir) error {
	addr := s.opts.RaftAddr
	for _, m := range s.Members {
		if m.ID == s.NodeID {
			addr = m.RaftAddr
		}
	}
	source, err := s.Describe() // unlike the state, it has the epochs that only the log holds
	if err != nil {
		return err
	}
	replay := func(m *fsm.Machine, _ *fsm.Entry) error { return s.replay(replica.Wrap(next, m)) }
	if err := s.succeed(next, []raftnode.Member{{ID: next.Identity().NodeID, RaftAddr: addr}}, replay); err != nil {
		return err
	}
	parent := next.Identity().Parent
	if s.Halt != nil {
		parent.Fork = s.Halt.Losses[0].Fork
	}
	consent := s.Consent
	consent.Expires = history.ExpiryOf(s.opts.Now())
	next.SetParent(parent, source.Copy.Bequeath(consent))
	if err := s.dir.CloneTo(next.Sub(datadir.BeforeRecovery)); err != nil {
		return err
	}
	return next.FinishRestore()
}

// succeed runs bootstrapCluster on a copy of the state, and closes the log.
func (s *Survivor) succeed(
	next *datadir.Dir, members []raftnode.Member, prepare func(*fsm.Machine, *fsm.Entry) error,
) error {
	if err := s.copyState(next.Path(datadir.FirstState)); err != nil {
		return err
	}
	if err := bootstrapCluster(next, s.opts, members, prepare); err != nil {
		return err
	}
	err := s.log.Close()
	s.log = nil
	return err
}

// openState opens the state for reading.
func (s *Survivor) openState() (*fsm.Machine, error) {
	d := s.dir
	return fsm.Open(fsm.Options{
		FS:            d.FS(),
		Dir:           d.Path(s.state),
		NoCompactions: true,
		Logger:        engine.Quiet{},
		MustExist:     true,
	})
}

// copyState makes a writable copy of the state, using hard links.
func (s *Survivor) copyState(to string) error {
	m, err := s.openState()
	if err != nil {
		return err
	}
	return errors.Join(m.Checkpoint(to), m.Close())
}

// Undo reverts Recover. The node must not have been started since.
func Undo(opts Options) error {
	if _, err := opts.FS.Stat(opts.FS.PathJoin(opts.Root, datadir.BeforeRecovery)); err != nil {
		return fmt.Errorf("%s has no recovery to undo: %w", opts.Root, err)
	}
	d, err := datadir.Lock(opts.FS, opts.Rand, opts.Root)
	if err != nil {
		return err
	}
	return oneline.Error(errors.Join(undo(d, opts.Boot), d.Close()))
}

func undo(d *datadir.Dir, boot string) error {
	before := d.Sub(datadir.BeforeRecovery)
	err := before.ReadIdentity()
	if err == nil {
		_, err = before.CurrentState()
	}
	if err == nil && before.Missing(datadir.LogDir) {
		err = fmt.Errorf("%s is missing", before.Path(datadir.LogDir))
	}
	if err != nil {
		return fmt.Errorf("nothing was changed: %w", err)
	}
	if err := d.ReadIdentity(); err != nil {
		return err
	}
	ran, err := hasRun(d, boot)
	if err != nil {
		return err
	}
	if ran || d.Identity().Quarantine != nil { // Reserve has replaced the log that hasRun relies on
		return errors.New(
			"nothing was changed: the node has run since it was recovered, and what it has taken would be lost")
	}
	next, err := d.Replacement()
	if err != nil {
		return err
	}
	if err := before.CloneTo(next); err != nil {
		return errors.Join(err, next.Remove())
	}
	return d.Replace()
}

// hasRun reports whether a recovered node has elected itself, under any build. A power failure may have erased its
// vote, but the term still shows an election after the recovery.
func hasRun(d *datadir.Dir, boot string) (bool, error) {
	log, err := openLog(d, boot)
	if err != nil {
		return false, err
	}
	hard, _, err := log.InitialState()
	last, lastErr := log.LastIndex()
	term, termErr := log.Term(last)
	return hard.GetVote() != 0 || hard.GetTerm() != term, errors.Join(err, lastErr, termErr, log.Close())
}

// Close unlocks the directory.
func (s *Survivor) Close() error {
	var errs []error
	if s.log != nil {
		errs = append(errs, s.log.Close())
	}
	return errors.Join(append(errs, s.dir.Close())...)
}
