package offline

import (
	"errors"
	"fmt"
	"maps"
	"slices"

	"redoubt/fsm"
	"redoubt/internal/cluster/history"
	"redoubt/internal/node/datadir"
	"redoubt/internal/node/oneline"
	"redoubt/internal/node/replica"
	"redoubt/raftnode"
)

// Reservation describes the cluster that a restored directory is started for.
type Reservation struct {
	Founders map[uint64]string
	// Self is the node's ID. If it is 0, the node gets an ID that no initial member uses.
	Self uint64
	// OthersEmpty is set if all other initial members have answered and are empty. Only then is a directory that was
	// restored as one of several voters rewritten.
	OthersEmpty bool
}

// Concerns reports whether a directory has to be rewritten.
func (r Reservation) Concerns(id datadir.Identity) bool {
	if id.RestoredAlone() {
		return len(r.Founders) > 1 || r.Founders[r.Self] == "" || id.NodeID != r.Self
	}
	return id.RestoredJointly() && r.OthersEmpty
}

// Reserve makes a restored directory the only voter of a cluster in which all other initial members are learners that
// await their promotion. If Reserve is interrupted, the directory is either unchanged, or the next process that locks
// it completes the work.
func Reserve(opts Options, r Reservation) (err error) {
	d, err := datadir.Lock(opts.FS, opts.Rand, opts.Root)
	if err != nil {
		return err
	}
	s := &Survivor{opts: opts, dir: d}
	defer func() { err = oneline.Error(errors.Join(err, s.Close())) }()
	if err := d.ReadIdentity(); err != nil {
		return err
	}
	if !r.Concerns(d.Identity()) {
		return nil
	}
	if err := s.reserve(r); err != nil {
		return fmt.Errorf("prepare the restored directory %s for its initial members: %w", opts.Root, err)
	}
	return nil
}

func (s *Survivor) reserve(r Reservation) error {
	if s.dir.HasPeers() {
		ran, err := hasRun(s.dir, s.opts.Boot)
		if err != nil {
			return err
		}
		if ran {
			return errors.New("the node has run with other initial members, which have lost their data. " +
				history.PlanAdvice)
		}
	}
	if err := s.open(); err != nil {
		return err
	}
	if s.Corrupt != "" {
		return fmt.Errorf("its state is corrupt, %s: restore it again", s.Corrupt)
	}
	id, members := r.plan(s.dir.Identity(), s.opts)
	next, err := s.dir.Replacement()
	if err != nil {
		return err
	}
	next.BeginRestore(id.ClusterID, id.NodeID, nil, s.opts.Now())
	err = s.succeed(next, members, func(m *fsm.Machine, first *fsm.Entry) error {
		// Key versions must jump only once, or those of a later restore would be lower.
		first.Succeeds = s.dir.HasPeers() && !initialMembersMayJump(m)
		return raftnode.Replay(s.log, replica.Wrap(next, m))
	})
	if err != nil {
		return errors.Join(err, next.Remove())
	}
	return s.dir.ReplaceAs(id)
}

// plan returns the new identity of a directory, and the members of its cluster.
func (r Reservation) plan(id datadir.Identity, opts Options) (datadir.Identity, []raftnode.Member) {
	founders := slices.Sorted(maps.Keys(r.Founders))
	id.Quarantine = &datadir.Quarantine{Founders: founders, Base: id.Quarantine != nil && id.Quarantine.Base}
	if r.Self != 0 {
		id.NodeID = r.Self
	} else if slices.Contains(founders, id.NodeID) {
		id.NodeID = slices.Max(founders) + 1
	}
	// Copies of one restored directory each elect themselves, so they must get different cluster IDs. The ID is kept
	// only if an archive already refers to it.
	if !id.HasLine {
		id.ClusterID = opts.Rand() | 1
		id.Incarnation = opts.Rand() | 1
	}
	id.Peers = maps.Clone(r.Founders)
	delete(id.Peers, id.NodeID)
	id.Others = len(id.Peers) > 0
	all := maps.Clone(r.Founders)
	if all[id.NodeID] == "" {
		all[id.NodeID] = opts.RaftAddr
	}
	id.Cluster = datadir.FormatCluster(all)

	// Record our incarnation, so that an empty directory cannot pose as this member starting for the first time.
	members := []raftnode.Member{{ID: id.NodeID, RaftAddr: opts.RaftAddr, Incarnation: id.Incarnation}}
	for peer, addr := range id.Peers {
		members = append(members, raftnode.Member{ID: peer, RaftAddr: addr, Learner: true, Promote: true})
	}
	return id, members
}
