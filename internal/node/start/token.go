package start

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"go.uber.org/zap"

	"redoubt/internal/cluster/history"
	"redoubt/internal/node/inquiry"
	"redoubt/internal/node/logins"
	"redoubt/internal/node/offline"
	"redoubt/internal/node/oneline"
	"redoubt/internal/node/recovery"
	"redoubt/internal/storage/damage"
	"redoubt/internal/system/clock"
)

// adoptChoice decides once, from the identity in the directory, what the token means for this process.
func (s *starter) adoptChoice() {
	if s.cfg.Choice == nil {
		return
	}
	dir := s.found.Identity.Copy()
	dir.Holder.Addr = s.cfg.RaftAdvertise
	step := s.cfg.Choice.StepFor(dir)
	name := s.found.Identity.NameIn(s.cfg.Installation)
	from := s.cfg.Choice.RenamedFrom
	renames := from != nil && (name == *from || name == s.cfg.Installation)
	switch {
	case step == nil && !renames:
		s.cfg.Logger.Info("the recovery token does not concern this node")
	case s.cfg.Choice.Installation != s.cfg.Installation:
		s.cfg.Logger.Warn("the recovery token is ignored: it is for another installation",
			zap.String("installation", s.cfg.Choice.Installation))
	case s.cfg.Env.Wall().UnixMilli() > s.cfg.Choice.Expires:
		s.cfg.Logger.Warn("the recovery token is ignored: it has expired",
			zap.String("expired", history.FormatTime(s.cfg.Choice.Expires)))
	case renames:
		s.RenamedFrom = from
	default:
		s.recovery = step
	}
}

// adoptRecovery changes the settings of a node that takes part in the choice.
func (s *starter) adoptRecovery() {
	s.settings.SelfHeal = true
	s.settings.BoundedWait = false
	if len(s.cfg.Founders) == 0 {
		s.settings.FounderID = 0 // it has no reserved place, so it joins unless it builds
	}
}

func (s *starter) newRecoverer() *recovery.Recoverer {
	return &recovery.Recoverer{
		Choice:           *s.cfg.Choice,
		Step:             *s.recovery,
		Addr:             s.cfg.RaftAdvertise,
		Installation:     s.cfg.Installation,
		Founders:         s.cfg.Founders,
		FounderID:        s.settings.FounderID,
		NodeID:           cmp.Or(s.settings.FounderID, s.cfg.GivenID, s.found.Identity.NodeID, 1),
		Sources:          s.cfg.Sources,
		Options:          s.cfg.Offline,
		Agent:            s.agent,
		Answers:          func() []inquiry.Answer { return s.survey.answers },
		Survey:           func(ctx context.Context) { s.survey.ask(ctx, s.cfg.RequestTimeout) },
		OwnCopy:          s.ownCopy,
		OwnLogins:        s.newestLogins,
		ConfiguredLogins: s.cfg.ConfiguredLogins,
		Clock:            clock.Steady(),
		Logger:           s.cfg.Logger,
	}
}

// readLogins reads what the directory knows about logins, if it could be described and a rewind may ask for that.
func (s *starter) readLogins() {
	isRewind := s.recovery != nil && s.recovery.Source.IsEarlierState()
	var found offline.Logins
	if s.described.Copy.Last != 0 {
		var err error
		if found, err = offline.ReadLogins(s.cfg.Offline, isRewind); err != nil && isRewind {
			s.cfg.Logger.Warn("the newest logins of this node cannot be read", zap.Error(oneline.Error(err)))
		}
	}
	s.logins.Store(&found)
}

func (s *starter) newestLogins() *logins.Set { return s.logins.Load().Newest }

// newResponder returns what responds to questions while the node waits.
func (s *starter) newResponder() inquiry.Responder {
	s.logins.Store(new(offline.Logins))
	return inquiry.Responder{
		CheckSource: s.cfg.CheckSource,
		Logins:      s.newestLogins,
		Changes: func(uint64) (logins.Changes, uint64) {
			found := s.logins.Load()
			return found.Changes, found.First
		},
	}
}

// recover builds the chosen cluster if it is this node's turn. It returns nil once the directory holds the result.
func (s *starter) recover(ctx context.Context) error {
	keep, err := s.recoverer.Prepare(ctx)
	if err != nil {
		return notYet{err}
	}
	s.loggedAt = time.Time{} // bypass the log rate limit, since the build may take a long time
	s.report(fmt.Errorf("this node builds the new cluster from %v", keep.Holder))
	defer s.logProgress(ctx, "still building the new cluster")()
	err = s.recoverer.Build(ctx, keep)
	if errors.Is(err, damage.Err) && keep.Incarnation != 0 { // so that the next plan offers another copy
		s.described.Copy.Defect = oneline.Error(err).Error()
	}
	if err != nil {
		return notYet{s.recoverer.Fail(err)}
	}
	s.outcome.Resumes = true
	return nil
}
