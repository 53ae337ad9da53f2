package lineage

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"redoubt/internal/archive"
	"redoubt/internal/archive/objectstore"
	"redoubt/internal/cluster/history"
	"redoubt/internal/shard"
)

// QuietPeriod is how long an archive must stay unchanged before its cluster is considered stopped. It exceeds the
// shipper's maximum backoff.
const QuietPeriod = 6 * time.Second

// ErrWatching means that the archive has not been watched for QuietPeriod yet.
var ErrWatching = errors.New("checking that no cluster writes to the archive")

var errWritten = errors.New("a cluster still writes to the archive")

// Sighting is a node that may have data.
type Sighting struct {
	Addr      string
	Cluster   archive.ClusterID // 0 if not reported
	HasLeader bool
}

// Ask queries the nodes at the given Raft addresses, omitting those that are absent or empty.
type Ask func(ctx context.Context, addrs []string) []Sighting

// survivors returns the nodes at addrs that may hold data from one of the timelines.
func (ask Ask) survivors(ctx context.Context, lines archive.Outlines, addrs []string) []Sighting {
	return slices.DeleteFunc(ask(ctx, addrs), func(s Sighting) bool {
		return s.Cluster != 0 && !slices.Contains(lines.Clusters(), s.Cluster)
	})
}

func survivorError(s Sighting) error {
	return fmt.Errorf("%s, a member of the archived cluster, still answers and may have newer data", s.Addr)
}

// ownerAdvice follows an ownerError.
const ownerAdvice = "If this cluster is a copy, give it an empty Config.Archive. Set that name as " +
	"Config.Installation only if it replaces the original for good"

// CheckOwner returns an error if the archive belongs to an installation that has neither of two names. One that still
// has a head there remains an owner, even if a drill has been told to begin a timeline beside it.
func (a Archive) CheckOwner(installation, renamedFrom string) error {
	heads := a.Lines.Heads()
	if slices.ContainsFunc(heads, func(head archive.Outline) bool { return head.Owner() == installation }) {
		return nil
	}
	for _, head := range heads {
		if !history.Owns(installation, head.Owner(), renamedFrom) {
			return fmt.Errorf("%w. %s", ownerError(head, installation), ownerAdvice)
		}
	}
	return nil
}

func ownerError(line archive.Outline, installation string) error {
	return fmt.Errorf("timeline %s belongs to the installation %q, not to %q", line.Cluster, line.Owner(), installation)
}

// idleTimer measures how long an archive has been unchanged. It compares successive listings rather than timestamps,
// because the writer's clock may differ from ours.
type idleTimer struct {
	last    archive.Outlines
	since   time.Duration
	written bool
}

// observe records a listing, and returns nil once the archive has been idle for QuietPeriod.
func (s *idleTimer) observe(lines archive.Outlines, now time.Duration) error {
	if !lines.EndLike(s.last) {
		s.written = s.last != nil
		s.last = lines
		s.since = now
	}
	switch {
	case now-s.since >= QuietPeriod:
		return nil
	case s.written:
		return errWritten
	}
	return ErrWatching
}

// ReadOutlines returns the outlines of the archive in a store.
func ReadOutlines(ctx context.Context, store objectstore.Store) (archive.Outlines, error) {
	reader, err := archive.OpenReader(ctx, store, archive.Identities{})
	if err != nil {
		return nil, err
	}
	return reader.Outlines(ctx)
}

// FindSuccessor returns the timeline of an installation that has replaced a cluster and gone into service, unless the
// cluster has archived a write since. It returns nil if there is none.
func FindSuccessor(
	ctx context.Context, location objectstore.Store, installation string, cluster archive.ClusterID,
) (*archive.Outline, error) {
	reader, err := findArchive(ctx, location, cluster)
	// Every restart comes here, so the manifests settle the usual case.
	follows := func(line archive.Line) bool { return line.Follows(cluster) }
	if reader == nil || !slices.ContainsFunc(reader.Lines(), follows) {
		return nil, err
	}
	lines, err := reader.Outlines(ctx)
	if !slices.Contains(lines.Clusters(), cluster) { // its timeline has been discarded
		lines = slices.Insert(lines, 0, archive.Outline{Cluster: cluster})
	}
	next, found := lines.Successor(cluster)
	if !found || next.Owner() != installation || slices.Contains(lines.Heads().Clusters(), cluster) {
		return nil, err
	}
	return &next, nil
}

// probeTimeout is how long an unreachable archive delays a restart.
const probeTimeout = 2 * time.Second

// findArchive returns the archive of the shard that has the timeline of a cluster or of its successor, or nil.
func findArchive(ctx context.Context, location objectstore.Store, cluster archive.ClusterID) (*archive.Reader, error) {
	open := func(ctx context.Context, id uint32) (*archive.Reader, error) {
		store := objectstore.Timed(archive.ShardStore(location, id))
		reader, err := archive.OpenReader(ctx, store, archive.Identities{})
		names := func(line archive.Line) bool { return line.Cluster == cluster || line.Follows(cluster) }
		if errors.Is(err, archive.ErrNoArchive) || err == nil && !slices.ContainsFunc(reader.Lines(), names) {
			return nil, nil
		}
		return reader, err
	}
	probe, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	if home, err := open(probe, uint32(shard.Home)); home != nil || err != nil {
		return home, err
	}
	ids, err := archive.ListShards(ctx, objectstore.Timed(location))
	slices.Sort(ids)
	for _, id := range slices.Backward(ids) { // a removed shard at the same addresses may have had the same cluster ID
		if reader, err := open(ctx, id); reader != nil || err != nil {
			return reader, err
		}
	}
	return nil, err
}

// Succession decides whether a manually restored or recovered cluster replaces the archived cluster or is only a copy
// of it.
type Succession struct {
	Installation string
	Ask          Ask

	idle   idleTimer
	isCopy error
}

// IsCopy reports whether Check has concluded that the cluster is a copy. That is final, so that a copy cannot take over
// the archive during a later outage of the original.
func (s *Succession) IsCopy() bool { return s.isCopy != nil }

// Check records a listing of the archive, and returns nil if the cluster may supersede its newest timelines.
func (s *Succession) Check(ctx context.Context, lines archive.Outlines, now time.Duration) error {
	heads := lines.Heads()
	// Nobody has consented, so even the lack of a name tells production from a drill that has one.
	isForeign := func(head archive.Outline) bool { return head.Owner() != s.Installation }
	if i := slices.IndexFunc(heads, isForeign); i >= 0 && s.isCopy == nil {
		s.isCopy = ownerError(heads[i], s.Installation)
	}
	if s.isCopy != nil {
		return s.isCopy
	}
	idleErr := s.idle.observe(lines, now)
	if errors.Is(idleErr, errWritten) {
		s.isCopy = idleErr
		return s.isCopy
	}
	survivors := s.Ask.survivors(ctx, lines, heads.Members())
	if i := slices.IndexFunc(survivors, func(s Sighting) bool { return s.HasLeader }); i >= 0 {
		s.isCopy = survivorError(survivors[i])
		return s.isCopy
	}
	if len(survivors) > 0 {
		return survivorError(survivors[0])
	}
	return errors.Join(idleErr, ctx.Err())
}
