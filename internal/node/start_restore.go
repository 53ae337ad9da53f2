package node

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"go.uber.org/zap"

	"redoubt/internal/cluster/history"
	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/node/datadir"
	"redoubt/internal/node/inquiry"
	"redoubt/internal/node/lineage"
	"redoubt/internal/node/recovery"
	"redoubt/internal/node/start"
)

// futureSlack is the clock skew tolerated before a restore time is considered to be in the future.
const futureSlack = 2 * time.Second

// restoreTime returns the configured restore time, or zero. It takes effect only once. After that it is "spent", so a
// setting left in place cannot roll the cluster back at the next restart.
func (c Config) restoreTime() time.Time { return cmp.Or(c.OverwriteTo, c.RestoreTo) }

// overwriteTime returns the value of start.Settings.Over.
func (c Config) overwriteTime() int64 {
	if c.OverwriteTo.IsZero() && (!c.RestoreOver || c.RestoreTo.IsZero()) {
		return 0
	}
	return c.restoreTime().UnixMilli()
}

// overSettings names the settings that allow a restore to overwrite data, for use in messages.
func (c Config) overSettings() string {
	switch {
	case !c.RestoreOver:
		return "Config.OverwriteTo"
	case c.OverwriteTo.IsZero():
		return "Config.RestoreOver"
	}
	return "Config.OverwriteTo and Config.RestoreOver"
}

func (n *Node) restoreSettings() nodeinfo.RestoreSettings {
	over := n.cfg.overwriteTime()
	return nodeinfo.RestoreSettings{Armed: n.cfg.RestoreOver, Refused: over != 0 && over == n.id.RefusedMoment}
}

// refuseRestoreTime permanently rejects a restore time that was in the future when it was set. Otherwise a restart
// after that time would unexpectedly roll the cluster back.
func (s *starter) refuseRestoreTime() {
	s.cfg.refusedMoment = s.settings.Over
	s.cfg.Logger.Warn("nothing is restored: the time was in the future when it was set. Check its zone, and "+
		"choose another time", zap.Time("moment", s.cfg.restoreTime()))
}

// inheritRestoreTime adopts the status of the restore time (refused, spent or pending) from the cluster being joined.
func (s *starter) inheritRestoreTime(witness inquiry.Answer) {
	switch {
	case s.settings.Over == 0:
	case start.IsRefused(witness.ClusterID, s.survey.peers):
		s.refuseRestoreTime()
	case witness.RestoreTo.Equal(s.cfg.restoreTime()):
	case s.settings.Future:
		s.refuseRestoreTime()
	default: // the restore may still be pending
		s.cfg.spentMoment = 0
	}
}

func (s *starter) mayOverwrite() bool { return start.MayOverwrite(directoryFacts(s.found), s.settings) }

// fate returns the value of start.Facts.Fate.
func (s *starter) fate() start.Fate {
	id, h := s.found.Identity, s.history
	switch {
	case h.State == lineage.Clean && h.RestoreStatus == lineage.Unset: // not a shard, according to the home shard
		return start.Kept
	case len(h.Clusters) == 0:
		return start.FateUnknown
	case h.RestoreStatus == lineage.Spent && !slices.Contains(h.Replaced, id.ClusterID):
		return start.Kept
	case id.ClusterID == 0, id.Quarantine != nil, slices.Contains(h.Clusters, id.ClusterID):
		return start.Overwritten
	}
	return start.Unarchived
}

// adoptRestoredRole derives the node's role in the restored cluster from its configuration, since the stored node ID
// belongs to the cluster being replaced.
func (s *starter) adoptRestoredRole(stored datadir.Identity) {
	switch {
	case s.given.ID == 0 && s.given.Founder():
		s.cfg.ID = s.given.initialMemberID()
		s.cfg.Cluster = s.given.Cluster
		s.settings.FounderID = s.cfg.ID
	case len(s.given.Cluster) == 0 && s.recovery != nil:
		s.settings.FounderID = 0 // it has no reserved place, so it joins unless it builds
	case len(s.given.Cluster) == 0 && stored.Others && stored.NodeID != 1:
		// Members can restart without Cluster or Join. Only node 1 restores then, or each would create its own cluster.
		s.settings.FounderID = 0
	}
}

// resume prepares to open the existing directory. It derives the node's identity again, because the directory may have
// been restored or recovered while the node waited.
func (s *starter) resume(alone bool) error {
	switch {
	case !s.mayOverwrite():
	case s.history.Refused, start.IsRefused(s.found.Identity.ClusterID, s.survey.peers):
		s.refuseRestoreTime()
	default:
		s.cfg.Logger.Warn("nothing is restored over this node's data: this time was restored before. To restore, " +
			"choose another time")
	}
	if err := s.given.reserveInitialMembers(alone); err != nil {
		return err
	}
	cfg, err := s.given.forStart()
	s.cfg.ID = cfg.ID
	s.cfg.Cluster = cfg.Cluster
	return err
}

// logReading is the result of recovery.LastWrite for a directory.
type logReading struct {
	dir       start.Directory
	last      start.Mark
	truncated uint64
}

// acceptedLosses parses RestoreWithout.
func (c Config) acceptedLosses() (spans []start.Span, _ error) {
	for _, text := range c.RestoreWithout {
		first, last, _ := strings.Cut(text, "/")
		from, fromErr := time.Parse(time.RFC3339, first)
		to, toErr := time.Parse(time.RFC3339, last)
		if fromErr != nil || toErr != nil {
			return nil, fmt.Errorf("%q is not FROM/TO: set Config.RestoreWithout as a waiting node prints it", text)
		}
		spans = append(spans, start.Span{From: from.UnixMilli(), To: to.UnixMilli()})
	}
	return spans, nil
}

// logIsUnread reports whether the node has yet to read a log that the restore may overwrite. An abandoned directory is
// exempt, because the operator has already discarded its writes.
func (s *starter) logIsUnread() bool {
	return s.mayOverwrite() && !s.found.Abandoned && s.log.dir != directoryFacts(s.found)
}

func (s *starter) readLog() error {
	opts, err := s.cfg.RecoveryOptions()
	if err != nil {
		return err
	}
	dir, err := datadir.Lock(opts.FS, rand.Uint64, opts.Root)
	if err != nil {
		return err
	}
	s.log.dir = directoryFacts(s.found)
	s.log.last, s.log.truncated, err = recovery.LastWrite(dir, opts.Boot, s.settings.Over)
	if err != nil {
		s.cfg.Logger.Warn("the restore cannot take all writes of this directory into account", zap.Error(err))
	}
	return dir.Close()
}

// holding describes how much of the history up to the restore time this node holds.
func (s *starter) holding() start.Holding {
	h := s.history.Holding
	h.Addr = s.settings.Addr
	h.FounderID = s.settings.FounderID
	h.Read = h.Read && !s.logIsUnread()
	h.Logged = s.log.last
	h.Truncated = s.log.truncated
	switch parent := s.found.Identity.Parent; {
	case !h.Logged.AtMost, h.Logged.Cluster == h.End.Cluster:
	case parent.ClusterID == h.End.Cluster: // a recovery may have kept entries that were never archived
		h.Logged.Cluster = parent.ClusterID
		h.Logged.Index = parent.Index
	default: // the directory's cluster was not in service at the restore time
		h.Logged = start.Mark{}
	}
	return h
}

// askHolders refreshes the holdings of every member listed in an archive or a data directory. A node that has become
// unreachable keeps its last known holding.
func (s *starter) askHolders(ctx context.Context, limit time.Duration) {
	addrs := s.members()
	for _, a := range s.survey.answers {
		addrs = append(addrs, a.Members...)
	}
	slices.Sort(addrs)
	round := inquiry.Round{Raft: slices.Compact(addrs), Limit: limit}
	known := map[string]start.Holding{}
	for _, h := range s.holdings {
		if h.Read {
			known[h.Addr] = h
		}
	}
	for _, a := range slices.Concat(s.survey.answers, s.agent.Ask(ctx, round)) {
		delete(known, a.RaftAddr)
		if a.Holding != nil && a.Installation == s.cfg.Installation &&
			(!a.Holding.Read || a.RestoreTo.Equal(s.history.At)) {
			known[a.RaftAddr] = *a.Holding
		}
	}
	known[s.settings.Addr] = s.holding()
	s.holdings = slices.SortedFunc(maps.Values(known), func(a, b start.Holding) int {
		return cmp.Compare(a.Addr, b.Addr)
	})
}

// members returns the value of inquiry.Answer.Members.
func (s *starter) members() []string {
	return slices.AppendSeq(slices.Clone(s.history.Members), maps.Values(s.found.Identity.Peers))
}

// describeShortfalls completes the reason start.LosesWrites.
func describeShortfalls(all []start.Shortfall) (text string) {
	var spans []string
	for _, s := range all {
		text += fmt.Sprintf(". The archive of %s ends at %s, but %s may hold writes until %s", s.Archive,
			history.FormatTime(s.From), strings.Join(s.Holders, " and "), history.FormatTime(s.To))
		spans = append(spans, s.String())
	}
	return fmt.Sprintf("%s. %s, or give them up with Config.RestoreWithout %s", text, history.PlanAdvice,
		strings.Join(spans, ","))
}
