package archive

import (
	"cmp"
	"context"
	"slices"
	"time"

	"redoubt/internal/archive/objectstore"
)

// outlineSegments is how many trailing segments with writes are searched for the latest time, since time can step back
// slightly when the leader changes.
const outlineSegments = 64

// Outline summarizes the end of a timeline. Unlike a History, it takes only a few requests regardless of the timeline's
// length.
type Outline struct {
	Line
	Fault     error // see History.Fault
	Roster    Roster
	End       uint64    // the index of the last entry of the log
	Listed    uint64    // the first entry that the outline covers: the start of the log, if that has no write
	LastWrite time.Time // zero if the log has no write
	Base      Base      // the newest, or zero
}

// Owner returns the installation that writes the timeline, or "" if the timeline names none.
func (o Outline) Owner() string { return cmp.Or(o.Roster.Installation, o.Installation) }

// ReadOwner returns Outline.Owner without reading the rest of the outline.
func ReadOwner(ctx context.Context, store objectstore.Store, id ClusterID) (string, error) {
	line, err := getLine(ctx, store, id)
	if err := unlessLoss(err); err != nil {
		return "", err
	}
	roster, err := newestRoster(ctx, store, id)
	return Outline{Line: line, Roster: roster}.Owner(), err
}

// Newest returns the time of the timeline's last state.
func (o Outline) Newest() time.Time {
	return slices.MaxFunc([]time.Time{o.Created.Truncate(time.Millisecond), o.LastWrite, o.Base.Time},
		time.Time.Compare)
}

// HasRemoved reports whether the timeline of a home shard is known to end after the removal of a shard, whose archive
// has the given timelines.
func (o Outline) HasRemoved(id uint32, lines Outlines) bool {
	r := o.Roster
	isInLog := r.Index <= o.End // otherwise the log may end before the removal
	hasJoinedLater := slices.ContainsFunc(lines, func(line Outline) bool { return line.Created.After(r.Written) })
	return isInLog && !hasJoinedLater && r.Shards != nil && !slices.Contains(r.Shards, id)
}

// NeverServed reports whether the timeline's cluster added nothing to its parent's state. An automatically restored
// cluster serves no clients until it has archived a base snapshot.
func (o Outline) NeverServed() bool {
	return o.Parent != 0 && o.Base.Index == 0 && (!o.RestoredTo.IsZero() || o.LastWrite.IsZero())
}

// Follows reports whether the timeline was begun as the successor of another.
func (l Line) Follows(earlier ClusterID) bool {
	return l.Parent == earlier || slices.Contains(l.Supersedes, earlier)
}

// Outlines describe all timelines of an archive, the oldest first.
type Outlines []Outline

// Outlines reads the ends of all timelines.
func (r *Reader) Outlines(ctx context.Context) (Outlines, error) {
	var all Outlines
	for _, line := range r.lines {
		o, err := r.outline(ctx, line)
		if err != nil {
			return nil, err
		}
		all = append(all, o)
	}
	return all, nil
}

func (r *Reader) outline(ctx context.Context, line Line) (Outline, error) {
	o := Outline{Line: line, Fault: r.lost[line.Cluster]}
	bases, err := listBases(ctx, r.store, line.Cluster)
	if err != nil {
		return o, err
	}
	if len(bases) > 0 {
		o.Base = bases[len(bases)-1]
	}
	var times []int64
	for s, err := range listSegments(ctx, r.store, line.Cluster, "") {
		if err != nil {
			return o, err
		}
		o.End = max(o.End, s.Last)
		o.Listed = min(cmp.Or(o.Listed, s.First), s.First)
		if s.Latest != 0 {
			times = append(times, s.Latest)
		}
		if len(times) == outlineSegments {
			break
		}
	}
	if len(times) > 0 {
		o.LastWrite = time.UnixMilli(slices.Max(times))
	}
	o.Roster, err = newestRoster(ctx, r.store, line.Cluster)
	return o, err
}

// Heads returns the timelines at which the history ends. More than one head is a fork. A timeline that took writes
// after its successor had begun is a head, because both clusters were in use.
func (all Outlines) Heads() Outlines {
	return slices.DeleteFunc(slices.Clone(all), func(o Outline) bool {
		return slices.ContainsFunc(all, func(next Outline) bool {
			end, isClosed := next.Closes[o.Cluster]
			return isClosed && o.End <= end ||
				next.Follows(o.Cluster) && o.LastWrite.Sub(next.Created) <= clockNoise*time.Millisecond
		})
	})
}

// Successor returns the newest timeline that directly or indirectly replaced the given cluster and went into service.
func (all Outlines) Successor(of ClusterID) (Outline, bool) {
	for _, o := range slices.Backward(all) {
		if o.Cluster != of && !o.NeverServed() && slices.Contains(all.Chain(o).Clusters(), of) {
			return o, true
		}
	}
	return Outline{}, false
}

// Chain returns a timeline and the timelines that were in service before it, the newest first.
func (all Outlines) Chain(head Outline) Outlines {
	chain := Outlines{head}
	for {
		last := chain[len(chain)-1]
		previous := last.Parent
		if len(last.Supersedes) > 0 && !slices.Contains(last.Supersedes, previous) {
			previous = last.Supersedes[len(last.Supersedes)-1]
		}
		i := slices.Index(all.Clusters(), previous)
		if i < 0 || slices.Contains(chain.Clusters(), previous) {
			return chain
		}
		chain = append(chain, all[i])
	}
}

// Clusters returns the IDs of the timelines.
func (all Outlines) Clusters() (ids []ClusterID) {
	for _, o := range all {
		ids = append(ids, o.Cluster)
	}
	return ids
}

// Members returns the Raft addresses of the last members of the timelines.
func (all Outlines) Members() (addrs []string) {
	for _, o := range all {
		addrs = append(addrs, o.Roster.Members...)
	}
	slices.Sort(addrs)
	return slices.Compact(addrs)
}

// Newest returns the time of the last state of any timeline that has served.
func (all Outlines) Newest() (newest time.Time) {
	for _, o := range all {
		if !o.NeverServed() && o.Newest().After(newest) {
			newest = o.Newest()
		}
	}
	return newest
}

// EndLike reports whether nothing was written between two listings.
func (all Outlines) EndLike(other Outlines) bool {
	return slices.EqualFunc(all, other, func(a, b Outline) bool {
		return a.Cluster == b.Cluster && a.End == b.End && a.Base.equal(b.Base) && a.Roster.Index == b.Roster.Index
	})
}
