package node

import (
	"cmp"
	"context"
	"slices"
	"time"

	"go.uber.org/zap"

	"redoubt/internal/node/datadir"
	"redoubt/internal/node/lineage"
	"redoubt/internal/node/start"
	"redoubt/internal/system/await"
	"redoubt/internal/system/loan"
)

const (
	// callersWait is how long the first strict founder listens for members of an earlier cluster, which dial every
	// second.
	callersWait = 1500 * time.Millisecond
	// resumeWait is how long a node that could resume waits for something better, in addition to the time of an
	// election.
	resumeWait = 5 * time.Second
	// archiveCheckTimeout bounds the wait for an archive whose silence does not keep the node from founding.
	archiveCheckTimeout = 2 * time.Second
	// progressInterval is how often a node logs that it is busy with its archive.
	progressInterval = 10 * time.Second
)

// archiveNames are the values of inquiry.Answer.Archive.
var archiveNames = []string{
	start.ArchiveUnknown: "", start.ArchiveClean: "clean", start.ArchiveUsed: "used",
	start.ArchiveRestorable: "restorable",
}

// gather returns the facts for one decision. It writes nothing.
func (s *starter) gather(ctx context.Context) (f start.Facts, err error) {
	if s.isDirRequested() {
		f.Dir.Requested = true
		return f, nil
	}
	s.found, err = datadir.Inspect(s.cfg.env().FS, s.cfg.DataDir)
	if err != nil {
		return f, err
	}
	waited := time.Since(s.began)
	f = start.Facts{
		Dir:          s.identifyByState(directoryFacts(s.found)),
		Timeline:     s.found.Timeline,
		Settings:     s.settings,
		NewClusterID: s.newID,
		Announced:    s.announced,
	}
	f.Listened = waited > callersWait
	f.Overdue = s.settings.BoundedWait || waited > resumeWait+2*s.cfg.ElectionTimeout
	if f.Dir.Condition == start.Restored && s.settings.Strict() {
		f.Overdue = false
	}
	f.Peers = s.survey.ask(ctx, s.roundLimit(waited))
	f.Incumbent = s.findIncumbent(ctx, f)
	hasCluster := slices.ContainsFunc(f.Peers, func(p start.Peer) bool { return p.State == start.Running })
	mayOverwrite := s.mayOverwrite() && !start.IsRefused(f.Dir.ClusterID, f.Peers)
	if mayOverwrite || !hasCluster && f.Dir.Condition == start.Empty && (s.settings.FounderID != 0 || s.settings.Restore) {
		s.inspectArchive(ctx)
		f.Settings.Restore = s.history.Moment != lineage.Unset // a new shard ignores the moment
	}
	f.Archive = s.archive
	f.Fate = s.fate()
	if s.logIsUnread() && f.Fate != start.Kept && !hasCluster {
		if err := s.readLog(); err != nil {
			return f, err
		}
	}
	if s.archive == start.ArchiveRestorable && s.settings.FounderID != 0 {
		s.askHolders(ctx, s.roundLimit(waited))
		f.Holdings = s.holdings
		f.Accepted, err = s.cfg.acceptedLosses()
	}
	return f, err
}

func (s *starter) isDirRequested() bool { return s.cfg.SelfHeal && loan.IsBorrowed(s.cfg.DataDir) }

// roundLimit returns for how long the node waits for answers. The limit grows, so that a slow network delays a start
// but does not prevent it.
func (s *starter) roundLimit(waited time.Duration) time.Duration {
	first := time.Second
	switch {
	case s.settings.Strict():
	case s.settings.HasSeeds: // the first round may be the only one
		first = 3 * time.Second
	case s.given.RaftListener != nil: // the program may hold the ports of nodes that it opens next
		first = 100 * time.Millisecond
	}
	return min(first+waited/4, 5*time.Second)
}

func (s *starter) inspectArchive(ctx context.Context) {
	if !s.settings.Strict() && s.cfg.env().DropIn == nil {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, archiveCheckTimeout)
		defer cancel()
	}
	defer s.logProgress(ctx, "still reading the archive")()
	s.history = s.lineage.Look(ctx)
	s.survey.moment = s.history.At
	switch {
	case s.history.Moment == lineage.Restorable:
		s.archive = start.ArchiveRestorable
	case s.history.State == lineage.None, s.history.State == lineage.Clean:
		s.archive = start.ArchiveClean
	case s.history.State == lineage.History, s.archive == start.ArchiveUsed: // an outage does not undo history
		s.archive = start.ArchiveUsed
	default:
		s.archive = start.ArchiveUnknown
	}
}

// logProgress repeats a message until the result is called.
func (s *starter) logProgress(ctx context.Context, message string) (stop func()) {
	ctx, stop = context.WithCancel(ctx)
	logger := s.cfg.Logger
	began := time.Now()
	go func() {
		for await.Sleep(ctx, progressInterval) {
			logger.Info(message, zap.Duration("elapsed", time.Since(began).Round(time.Second)))
		}
	}()
	return stop
}

func directoryFacts(found datadir.Findings) start.Directory {
	id := found.Identity
	dir := start.Directory{
		ClusterID:   id.ClusterID,
		NodeID:      id.NodeID,
		Incarnation: id.Incarnation,
		Pending:     found.Pending,
		Refused:     id.RefusedMoment,
	}
	dir.Spent = cmp.Or(id.SpentMoment, id.Parent.RestoredTo)
	switch {
	case found.Abandoned:
		dir.Condition = start.Abandoned
	case found.Condition == datadir.Suspect:
		dir.Condition = start.Suspect
	case found.Condition == datadir.Damaged:
		dir.Condition = start.Damaged
	case found.Condition == datadir.OnlySetAside:
		dir.Condition = start.SetAside
	case id.NodeID == 0:
		return start.Directory{Condition: start.Empty, Pending: found.Pending}
	case id.RestoredJointly():
		dir.Condition = start.Restored
	default:
		dir.Condition = start.Sound
	}
	return dir
}
