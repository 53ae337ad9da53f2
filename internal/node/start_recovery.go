package node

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
	"redoubt/internal/storage/damage"
	"redoubt/internal/system/clock"
)

// readChoice parses Recovery. The result is zero without one.
func (c Config) readChoice() (history.Choice, error) {
	if c.Recovery == "" {
		return history.Choice{}, nil
	}
	choice, err := history.ParseToken(c.Recovery)
	if err != nil {
		return choice, fmt.Errorf("check Config.Recovery: %w", err)
	}
	return choice, nil
}

// adoptChoice decides once, from the identity in the directory, what the token means for this process.
func (s *starter) adoptChoice() {
	dir := s.found.Identity.Copy()
	dir.Holder.Addr = s.cfg.RaftAdvertise
	step := s.choice.StepFor(dir)
	name := s.found.Identity.NameIn(s.cfg.Installation)
	from := s.choice.RenamedFrom
	renames := from != nil && (name == *from || name == s.cfg.Installation)
	switch {
	case s.cfg.Recovery == "":
		return
	case step == nil && !renames:
		s.cfg.Logger.Info("the recovery token does not concern this node")
		return
	case s.choice.Installation != s.cfg.Installation:
		s.cfg.Logger.Warn("the recovery token is ignored: it is for another installation",
			zap.String("installation", s.choice.Installation))
		return
	case s.cfg.env().Wall().UnixMilli() > s.choice.Expires:
		s.cfg.Logger.Warn("the recovery token is ignored: it has expired",
			zap.String("expired", history.FormatTime(s.choice.Expires)))
		return
	case renames:
		s.cfg.renamedFrom = from
		return
	}
	s.recovery = step
	s.settings.SelfHeal = true
	s.settings.BoundedWait = false
}

// adoptRecoveredRole derives the node's role in the new cluster from its configuration, since the stored node ID belongs
// to the cluster being replaced.
func (s *starter) adoptRecoveredRole() {
	switch {
	case s.given.ID == 0 && s.given.Founder():
		s.cfg.ID = s.given.initialMemberID()
		s.cfg.Cluster = s.given.Cluster
		s.settings.FounderID = s.cfg.ID
	case len(s.given.Cluster) == 0:
		s.settings.FounderID = 0 // it has no reserved place, so it joins unless it builds
	}
}

func (s *starter) newRecoverer() *recoverer {
	return &recoverer{
		choice:    s.choice,
		step:      *s.recovery,
		cfg:       &s.cfg,
		founders:  s.given.Cluster,
		founderID: s.settings.FounderID,
		nodeID:    cmp.Or(s.settings.FounderID, s.given.ID, s.found.Identity.NodeID, 1),
		location:  s.lineage.Location,
		keys:      s.keys,
		opts:      s.offline,
		survey:    s.survey,
		agent:     s.agent,
		ownCopy:   s.ownCopy,
		ownLogins: s.newestLogins,
		clock:     clock.Steady(),

		configuredLogins: s.cfg.ConfiguredLogins,
	}
}

// readLogins reads what the directory knows about logins, if it could be described and a rewind may ask for that.
func (s *starter) readLogins() {
	isRewind := s.recovery != nil && s.recovery.Source.IsEarlierState()
	var found offline.Logins
	if s.described.Copy.Last != 0 {
		var err error
		if found, err = offline.ReadLogins(s.offline, isRewind); err != nil && isRewind {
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
		CheckSource: s.cfg.checkSource,
		Logins:      s.newestLogins,
		Changes: func(uint64) (logins.Changes, uint64) {
			found := s.logins.Load()
			return found.Changes, found.First
		},
	}
}

// recover builds the chosen cluster if it is this node's turn. It returns nil once the directory holds the result.
func (s *starter) recover(ctx context.Context) error {
	keep, err := s.recoverer.prepare(ctx)
	if err != nil {
		return notYet{err}
	}
	s.loggedAt = time.Time{} // bypass the log rate limit, since the build may take a long time
	s.report(fmt.Errorf("this node builds the new cluster from %v", keep.Holder))
	defer s.logProgress(ctx, "still building the new cluster")()
	err = s.recoverer.build(ctx, keep)
	if errors.Is(err, damage.Err) && keep.Incarnation != 0 { // so that the next plan offers another copy
		s.described.Copy.Defect = oneline.Error(err).Error()
	}
	if err != nil {
		return notYet{s.recoverer.fail(err)}
	}
	return s.resume(false)
}
