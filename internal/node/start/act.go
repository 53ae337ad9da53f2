package start

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"

	"go.uber.org/zap"

	"redoubt/internal/archive"
	"redoubt/internal/cluster/healing"
	"redoubt/internal/node/datadir"
	"redoubt/internal/node/inquiry"
	"redoubt/internal/node/start/decide"
	"redoubt/raftnode"
)

// act carries out a decision. It returns nil if the data directory is ready to be opened, or notYet if the startup loop
// must repeat.
func (s *starter) act(ctx context.Context, d decide.Decision) error {
	switch d.Action {
	case decide.Resume:
		s.outcome = Outcome{Resumes: true, Alone: d.Alone}
		return nil
	case decide.Found:
		s.outcome.NewClusterID = d.ClusterID
		return s.loadRedis(ctx)
	case decide.Join, decide.TakePlace:
		return s.enter(ctx, d)
	case decide.Recover:
		return s.recover(ctx)
	case decide.Wait:
		if d.Reason.IsRoutine() {
			return notYet{routine{s.explain(d)}}
		}
		return notYet{s.explain(d)}
	}
	return s.refusal(d)
}

// loadRedis imports the data files of the Redis server that this node replaces, if any.
func (s *starter) loadRedis(ctx context.Context) error {
	if s.cfg.LoadRedis == nil {
		return nil
	}
	s.waitsFor = "this node loads the files of Redis"
	s.agent.Set(s.answer())
	defer s.logProgress(ctx, "still loading the files of Redis")()
	return s.cfg.LoadRedis(ctx)
}

// enter joins an existing cluster or replaces one of its members. It persists a new incarnation, waits for the cluster
// to admit it, and only then sets the directory's old contents aside.
func (s *starter) enter(ctx context.Context, d decide.Decision) (err error) {
	if d.Admission == decide.ByLeader || d.Action == decide.Join {
		if err := datadir.CheckRoom(s.cfg.Env.FS, s.cfg.DataDir, uint64(max(s.cfg.MinFreeDisk, 0))); err != nil {
			return notYet{err}
		}
	}
	dir, err := datadir.Lock(s.cfg.Env.FS, rand.Uint64, s.cfg.DataDir)
	if err != nil {
		return err
	}
	defer func() { err = cmp.Or(dir.Close(), err) }()
	locked, err := datadir.Inspect(s.cfg.Env.FS, s.cfg.DataDir)
	if err != nil {
		return err
	}
	if directoryFacts(locked) != directoryFacts(s.found) {
		return notYet{errors.New("another process has changed the data directory")}
	}
	incarnation, err := dir.PendingIncarnation()
	if err != nil {
		return err
	}
	place := datadir.Place{Founders: s.cfg.Cluster, FounderID: s.settings.FounderID}
	if !s.cfg.OnlyJoins { // the next start checks the configured ID against the directory
		place.FounderID = cmp.Or(place.FounderID, s.cfg.GivenID)
	}
	if d.Admission == decide.Vacant {
		place.Vacant = d.Member.ID
	}
	place.Members, err = s.admission(ctx, d, incarnation)
	if err != nil {
		return err
	}
	witness := s.survey.answerOf(d.Peer)
	if d.Peer.State == decide.Unclear { // a node that failed to inherit the quarantine would lift it for everyone
		cluster, _ := raftnode.StateCluster(place.Members) // TakePlace reports the error
		witness = s.survey.memberOf(ctx, cluster)
	}
	place.Quarantine = witness.Quarantine
	place.Parent = witness.Parent
	place.Descent = witness.Data().Descent
	setAside, err := dir.TakePlace(place, s.cfg.Env.Wall())
	if err != nil {
		return err
	}
	if setAside != "" {
		s.cfg.Logger.Warn("the content of the data directory was set aside", zap.String("path", setAside),
			zap.Error(s.found.Damage))
	}
	message := "joined"
	if d.Action == decide.TakePlace {
		message = "joined under an existing member's id"
	}
	s.cfg.Logger.Info(message, zap.Uint64("id", dir.Identity().NodeID),
		zap.Stringer("cluster", archive.ClusterID(dir.Identity().ClusterID)))
	return nil
}

// admission requests admission if necessary, and returns a committed membership with a place for the incarnation.
func (s *starter) admission(ctx context.Context, d decide.Decision, incarnation uint64) (members []byte, err error) {
	witness := s.survey.answerOf(d.Peer)
	seeds := s.survey.seeds(d.Peer)
	// Do not wait for a leader that needs our vote.
	if directoryFacts(s.found).Condition == decide.Suspect && s.recovery == nil && !s.mayBeReplaced() {
		var cancel context.CancelFunc
		ctx, cancel = context.WithDeadline(ctx, s.began.Add(resumeWait+2*s.cfg.ElectionTimeout))
		defer cancel()
	}
	switch {
	case d.Admission == decide.Committed, d.Admission == decide.Vacant:
		return witness.Membership, nil
	case d.Admission == decide.ByOperator:
		lost := &raftnode.WipedError{
			NodeID:      d.Member.ID,
			Incarnation: incarnation,
			Peer:        witness.NodeID,
			Detail:      "its data directory has changed",
		}
		if !s.settings.SelfHeal {
			return nil, lost
		}
		err = fmt.Errorf("the cluster version is too low for healing: send RAFT REPLACE %d %016x to another node",
			d.Member.ID, incarnation)
	case d.Admission == decide.ByLeader:
		claim := healing.Claim{
			Cluster: witness.ClusterID,
			Member:  d.Member.ID,
			Old:     d.Member.Incarnation,
			Cause:   s.cause(),
		}
		members, err = s.cfg.Client.Claim(ctx, seeds, incarnation, claim)
	case s.settings.SelfHeal:
		members, err = s.cfg.Client.Claim(ctx, seeds, incarnation, healing.Claim{
			Cluster: witness.ClusterID,
			Member:  s.settings.FounderID,
		})
	default:
		members, err = s.cfg.Client.Join(ctx, seeds, incarnation)
	}
	refused, isRefused := errors.AsType[*healing.Refusal](err)
	switch {
	case err == nil:
		return members, nil
	case isRefused && refused.Reason == healing.Removed:
		return nil, s.removal(d)
	case isRefused && refused.IsFinal():
		return nil, refused
	}
	return nil, notYet{fmt.Errorf("the cluster has yet to admit this node: %w", err)}
}

func (s *starter) cause() healing.Cause {
	switch {
	case s.found.Corrupt:
		return healing.Corrupt
	case s.found.Damage != nil:
		return healing.Damaged
	}
	return healing.Lost
}

// explain turns a decision's reason into an error for the operator, adding details that decide.Facts omits.
func (s *starter) explain(d decide.Decision) error {
	a := s.survey.answerOf(d.Peer)
	text := strings.ReplaceAll(string(d.Reason), "{peer}", a.Addr)
	_, unreadable := s.survey.view(a)
	switch {
	case d.Reason == decide.Occupied:
		text = fmt.Sprintf("node %d still runs with its data at %s, or did within the last %v: %s",
			d.Member.ID, s.incumbent.addr, incumbentGrace*s.cfg.ElectionTimeout, text)
	case d.Reason == decide.IsCopy:
		text = fmt.Sprintf("the installation was %q, and is now %q: %s", *s.found.Identity.Installation,
			s.cfg.Installation, text)
	case d.Reason == decide.ArchiveObjects && s.cfg.LoadRedis != nil && s.archive == decide.ArchiveUnknown:
		text = "the archive may have newer data than Redis's files: " + s.archiveWhy.Error()
	case d.Reason == decide.ArchiveObjects:
		text = s.archiveWhy.Error()
	case a.Waiting != "" && (a.State == inquiry.Loading || d.Reason == decide.NoLeader):
		text = a.Addr + " reports: " + a.Waiting
	case a.Err != nil:
		text = fmt.Sprintf("%s (%s is %s: %v)", text, a.Addr, a.State, a.Err)
	case errors.As(unreadable, new(*raftnode.VersionError)):
		text = a.Addr + " reports: " + unreadable.Error()
	case d.Reason == decide.NoCluster && s.settings.HasSeeds:
		text += ": Config.Join has to name one"
	}
	if s.found.Damage != nil {
		text = fmt.Sprintf("%v; %s", s.found.Damage, text)
	}
	return errors.New(text)
}

func (s *starter) refusal(d decide.Decision) error {
	id := s.found.Identity
	switch {
	case d.Reason == decide.Removed:
		return s.removal(d)
	case d.Reason == decide.Stale:
		return &raftnode.ReplacedError{
			NodeID:      cmp.Or(id.NodeID, s.settings.FounderID),
			Incarnation: id.Incarnation,
			Peer:        s.survey.answerOf(d.Peer).NodeID,
			Detail:      s.explain(d).Error(),
		}
	case d.Reason == decide.OnlyCopy && s.found.Damage != nil:
		return s.found.Damage
	}
	return s.explain(d)
}

func (s *starter) removal(d decide.Decision) error {
	witness := s.survey.answerOf(d.Peer)
	err := &raftnode.RemovedError{
		NodeID: cmp.Or(s.found.Identity.NodeID, s.settings.FounderID),
		Detail: fmt.Sprintf("as reported by node %d", witness.NodeID),
	}
	roster, _ := raftnode.DecodeRoster(witness.Membership) // only used for the hint in the message
	removal, isBarred := roster.Ledger.FindRemoval(err.NodeID, s.settings.Addr)
	switch {
	case !s.settings.SelfHeal:
	case s.found.Identity.NodeID != 0:
		return barredError{RemovedError: err, remedy: "RAFT ADD * " + s.settings.Addr}
	case isBarred:
		err.NodeID = removal.ID
		return barredError{RemovedError: err, remedy: "RAFT READMIT " + removal.RaftAddr}
	}
	return err
}

// barredError reports the removal of a self-healing node, which needs a command instead of an empty data directory.
type barredError struct {
	*raftnode.RemovedError
	remedy string
}

func (e barredError) Unwrap() error { return e.RemovedError }

func (e barredError) Error() string {
	return fmt.Sprintf("node %d was removed from the cluster (%s). To add it again, send %s to a member and restart it",
		e.NodeID, e.Detail, e.remedy)
}
