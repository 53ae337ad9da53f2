package offline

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

// Survivor is the data directory of a stopped node. It is locked until Close.
type Survivor struct {
	ClusterID uint64
	// Committed is the index of the last log entry that this node knew to be committed. Last is the last one
	// in its log, which may never have been acknowledged.
	Committed uint64
	Last      raftnode.Position
	// Corrupt is why the state counts as corrupt, or "".
	Corrupt string
	// Halt is why the node was halted, or nil.
	Halt *history.Halt

	opts  Options
	dir   *datadir.Dir
	log   *raftlog.Log
	state string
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
	s := &Survivor{opts: opts, dir: d}
	if err := s.open(); err != nil {
		return nil, errors.Join(err, s.Close())
	}
	return s, nil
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
	s.ClusterID = d.Identity().ClusterID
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
	pos, _, err := fsm.Inspect(d.FS(), d.Path(s.state))
	if err != nil {
		return err
	}
	if s.Last.Index, err = s.log.LastIndex(); err != nil {
		return err
	}
	if max(pos.Index, s.Last.Index) <= raftlog.InitialPosition.Index {
		return s.blank()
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

// Restore is like the function Restore, but takes the survivor's state, and applies all entries of its log, including
// those that were never acknowledged.
func (s *Survivor) Restore(opts Options) (clusterID uint64, err error) {
	defer engine.Catch(&err)
	// The states of corrupt nodes can differ at the same position.
	o := origin{name: fmt.Sprintf("%d %d %d %d", s.ClusterID, s.dir.Identity().Incarnation, s.Last.Index, s.Last.Term)}
	return create(opts, func(d *datadir.Dir) (origin, error) { return o, s.replayInto(d) })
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

// hasRun reports whether a restored node has elected itself, under any build. A power failure may have erased its
// vote, but the term still shows an election after the restore.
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
