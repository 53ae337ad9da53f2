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
	"redoubt/internal/node/datadir"
	"redoubt/internal/node/inquiry"
	"redoubt/internal/node/recovery"
	"redoubt/internal/node/start"
)

// logReading is the result of recovery.LastWrite for a directory.
type logReading struct {
	dir       start.Directory
	last      start.Write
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

// logIsUnread reports whether the node has a log that the restore may replace, and has yet to read it. The
// writes of an abandoned directory were given up before.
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

// holding returns what this node has of the history up to the moment.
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
	default: // the cluster of the directory was not in service at the moment
		h.Logged = start.Write{}
	}
	return h
}

// askHolders updates the holdings of all members that an archive or a directory names. Silence undoes no holding.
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

// explainLosses says who has what, and how to keep it or give it up.
func (s *starter) explainLosses() (text string) {
	var spans []string
	for _, loss := range start.Losses(s.holdings) {
		var holders []string
		for _, h := range loss.Holders {
			where, w := "data directory", h.Logged
			verb := "has"
			if !w.Exceeds(loss.Source.End) {
				where, w = "archive", h.Archived
			} else if w.AtMost {
				verb = "may have"
			}
			holders = append(holders,
				fmt.Sprintf("the %s of %s %s writes until %s", where, h.Addr, verb, history.FormatTime(w.Time)))
		}
		text += fmt.Sprintf(". The archive of %s ends at %s, but %s. To keep them, %s",
			loss.Source.Addr, history.FormatTime(loss.From), strings.Join(holders, ", and "), s.howToKeep(loss))
		spans = append(spans, loss.String())
	}
	return text + ". To give them up, restart all nodes with the same moment and Config.RestoreWithout " +
		strings.Join(spans, ",")
}

func (s *starter) howToKeep(loss start.Loss) string {
	for _, h := range loss.Holders {
		hasMore := func(o start.Holding) bool { return o.Archived.Exceeds(h.End) || o.Logged.Exceeds(h.End) }
		if !slices.ContainsFunc(loss.Holders, hasMore) {
			return fmt.Sprintf("restart %s with a copy of the archive of %s as its Config.Archive",
				loss.Source.Addr, h.Addr)
		}
	}
	resume := "restart all nodes without " + s.cfg.overSettings()
	margin := 0 // of the founders with data over those without
	for _, h := range s.holdings {
		switch {
		case h.Shard != loss.Source.Shard || h.FounderID == 0:
		case h.Logged.Cluster != 0:
			margin++
		default:
			margin--
		}
	}
	if margin <= 0 {
		return resume + ", and run `redoubt recover` if they elect no leader. That gives the newest state"
	}
	canShip := func(h start.Holding) bool { return h.Logged.Index > h.End.Index && h.Truncated <= h.End.Index }
	if !slices.ContainsFunc(loss.Holders, canShip) {
		return resume + ", and do without the restore: no log continues the archive"
	}
	return resume + ", wait until INFO archive shows archive_lag_ms:0 at every node, and repeat this restore"
}
