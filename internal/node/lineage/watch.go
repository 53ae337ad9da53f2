package lineage

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"go.uber.org/zap"

	"redoubt/internal/archive"
	"redoubt/internal/archive/objectstore"
	"redoubt/internal/node/oneline"
	"redoubt/internal/node/recovery"
	"redoubt/internal/node/start"
	"redoubt/internal/shard"
	"redoubt/internal/system/await"
)

const (
	// lookInterval is the minimum time between reads of a non-empty archive. Object stores charge per request.
	lookInterval = 2 * time.Second
	// retryMin and retryMax bound the backoff after a failed restore. Each attempt may download the whole state.
	retryMin, retryMax = 5 * time.Second, 10 * time.Minute
)

// Config describes a node that is empty, or that may restore over its data.
type Config struct {
	Location     objectstore.Store // nil: the node has no archive
	Encrypts     bool              // the node has recipients
	Installation string
	RestoreTo    time.Time
	Over         bool      // the restore may replace data, and covers all shards
	Fallback     time.Time // replaces a RestoreTo that is left from an earlier restore, and turns Over off
	Armed        bool      // the deprecated RestoreOver is set, so any new restore time overwrites data
	HasData      bool      // the node has a directory that the restore may replace
	Identities   archive.Identities
	Recovery     recovery.Options

	// Founders are the Raft addresses of the initial members, or of the single node.
	Founders []string
	// Joined is the cluster in the directory of a node that only joins, or 0. Such a node may belong to any shard
	// without having AskHome.
	Joined archive.ClusterID
	// AskHome returns the map of the home shard, which is zero while sharding is off. It is nil unless the node is to
	// be part of another shard.
	AskHome func(context.Context) (shard.Map, error)
	Ask     Ask
	Clock   func() time.Duration // monotonic
	Logger  *zap.Logger
}

// Watch observes the archive of an empty node. It is not safe for concurrent use.
type Watch struct {
	cfg Config

	facts    Facts
	nextLook time.Duration
	own      part
	others   []part
	idle     idleTimer
	target   recovery.Target // zero until computed for the current own.lines
	archived start.Mark      // the last write up to target
	listed   bool            // the store has answered
	members  []string        // found by replay, for a timeline without a roster

	failure error
	backoff await.Backoff
}

// NewWatch returns a Watch. It does not access the object store.
func NewWatch(cfg Config) *Watch { return &Watch{cfg: cfg} }

// Config returns the configuration of the Watch.
func (w *Watch) Config() Config { return w.cfg }

// Look returns the current facts. It writes nothing, and may be called as often as the caller likes.
func (w *Watch) Look(ctx context.Context) Facts {
	if w.facts.State != History || w.cfg.Clock() >= w.nextLook {
		w.refresh(ctx)
	}
	return w.facts
}

func (w *Watch) refresh(ctx context.Context) {
	state, err := w.read(ctx)
	w.fallBack(w.isSpent(w.cfg.RestoreTo))
	f := Facts{State: state}
	// A new shard may have inherited the setting from an earlier restore. The home shard has confirmed that it has
	// nothing to restore.
	isNewShard := w.cfg.AskHome != nil && state == Clean
	if !w.cfg.RestoreTo.IsZero() && !isNewShard {
		f.RestoreStatus = Blocked
	}
	switch {
	case err != nil:
		f.Why = oneline.Error(err).Error()
		w.idle.restart() // an outage may also have silenced the writers
	case state == History:
		f = w.describeHistory(ctx)
	case f.RestoreStatus == Blocked:
		f.Why = "a restore time is set, but Config.Archive has no history of this cluster: correct the " +
			"location, or remove the time to bootstrap an empty cluster"
	}
	f.At = w.cfg.RestoreTo
	f.Holding = w.holding()
	f.Holding.Read = w.listed || state == Clean
	f.Members = append(w.allLines().Heads().Members(), w.members...)
	w.facts = f
	w.nextLook = w.cfg.Clock() + lookInterval
}

// fallBack switches to Config.Fallback if RestoreTo is spent, or predates every timeline so that this cannot be
// checked.
func (w *Watch) fallBack(spent bool) {
	lines := w.allLines()
	covers := func(line archive.Outline) bool { return !line.Created.After(w.cfg.RestoreTo) }
	if w.cfg.Over && !w.cfg.Fallback.IsZero() && len(lines) > 0 && (spent || !slices.ContainsFunc(lines, covers)) {
		w.cfg.RestoreTo = w.cfg.Fallback
		w.cfg.Over = false
		w.target = recovery.Target{}
	}
}

// read updates own and others. On error, the state is Unknown or History.
func (w *Watch) read(ctx context.Context) (State, error) {
	if w.cfg.Location == nil && w.cfg.AskHome == nil {
		return None, nil
	}
	id, state, err := w.identify(ctx)
	if state != History {
		return state, err
	}
	// Read the archive even if the home shard is unreachable, because its restore waits for this shard's holdings.
	return History, cmp.Or(err, w.readShard(ctx, id))
}

func (w *Watch) readShard(ctx context.Context, id shard.ID) error {
	parts, err := w.readParts(ctx)
	if err != nil {
		return fmt.Errorf("there was an earlier cluster, and its archive %s cannot be read: %w", w.cfg.Location, err)
	}
	for _, p := range parts {
		if w.cfg.AskHome == nil && slices.Contains(p.lines.Clusters(), w.cfg.Joined) {
			id = max(id, p.shard) // a removed shard at the same addresses may have had the same cluster ID
		}
	}
	i := slices.IndexFunc(parts, func(p part) bool { return p.shard == id })
	switch {
	case i < 0 && id == shard.Home:
		return fmt.Errorf("%s has the archives of other shards, but none of the home shard: restore a backup, or "+
			"choose an empty Config.Archive", w.cfg.Location)
	case i < 0:
		return fmt.Errorf("these nodes were shard %d, which has no archive: bring back its data directories, "+
			"restore a backup, or give up its keys with SHARD REPAIR LOST %[1]d", id)
	}
	if !parts[i].lines.EndLike(w.own.lines) {
		w.target = recovery.Target{}
		w.backoff.RetryAt = 0
	}
	w.own = parts[i]
	w.others = slices.Delete(parts, i, i+1)
	return nil
}

// identify finds out whether there was an earlier cluster, and which shard it was.
func (w *Watch) identify(ctx context.Context) (shard.ID, State, error) {
	if w.cfg.AskHome != nil {
		return w.identifyShard(ctx)
	}
	store := objectstore.Timed(w.cfg.Location)
	found, err := archive.HasLines(ctx, store)
	if err == nil && !found {
		var shards []uint32
		shards, err = archive.ListShards(ctx, store)
		found = len(shards) > 0
	}
	if found {
		return shard.Home, History, nil
	}
	state, err := w.judgeEmpty(err)
	return shard.Home, state, err
}

// judgeEmpty returns the state after a listing that has found no history, or has failed.
func (w *Watch) judgeEmpty(err error) (State, error) {
	if dir, isDir := w.cfg.Location.(interface{ CheckWritable() error }); isDir && err == nil {
		err = dir.CheckWritable()
	}
	if err != nil {
		return Unknown, fmt.Errorf("the archive %s cannot be listed, and may have an earlier cluster: %w",
			w.cfg.Location, err)
	}
	return Clean, nil
}

func (w *Watch) describeHistory(ctx context.Context) Facts {
	w.findLostShards(ctx)
	f := Facts{State: History, LastWrite: w.lastWrite()}
	for _, id := range w.own.lines.Clusters() {
		f.Clusters = append(f.Clusters, uint64(id))
	}
	last := formatRestoreTime(f.LastWrite)
	chosen := formatRestoreTime(w.cfg.RestoreTo)
	f.Why = fmt.Sprintf("the archive %s has an earlier cluster, and was last written at %s", w.own.store, last)
	setting := "Config.RestoreTo"
	if w.cfg.HasData {
		setting = "Config.OverwriteTo"
	}
	advice := "Bring back the data directories, or run `redoubt recover --plan`"
	if !w.cfg.RestoreTo.IsZero() {
		advice += fmt.Sprintf(", or set %s %s on all initial members, which gives up any later writes", setting, last)
	}
	if w.cfg.Armed {
		advice = "First remove Config.RestoreOver from all nodes, or a new time overwrites their data. " + advice
	}
	foreign := checkOwner(w.own.lines.Heads(), w.cfg.Installation)
	switch {
	case w.cfg.RestoreTo.IsZero() && foreign != nil:
		f.Why += fmt.Sprintf(". Its %v. %s", foreign, ownerAdvice)
		return f
	case w.cfg.RestoreTo.IsZero():
		f.Why += ". " + advice
		return f
	case w.isSpent(w.cfg.RestoreTo):
		f.RestoreStatus = Spent
		f.Refused = w.isRefused(w.cfg.RestoreTo)
		f.Replaced = w.replaced()
		f.Why += fmt.Sprintf(". %s. The restore time %s is spent, because the cluster has served with it",
			advice, chosen)
		return f
	}
	switch err := w.checkRestore(ctx); {
	case err == nil:
		f.RestoreStatus = Restorable
	case errors.Is(err, ErrWatching):
		f.RestoreStatus = Pending
		f.Why += ": " + err.Error()
	default:
		f.RestoreStatus = Blocked
		f.Why += fmt.Sprintf(". The time %s is not restored: %v", chosen, oneline.Error(err))
	}
	return f
}

// lastWrite returns an unspent restore time that covers the last writes of all lost shards, since they must share one.
func (w *Watch) lastWrite() time.Time {
	lines := slices.Clone(w.own.lines)
	for _, p := range w.others {
		if p.lost {
			lines = append(lines, p.lines...)
		}
	}
	last := lines.Newest()
	for w.isSpent(last) {
		last = last.Add(time.Millisecond)
	}
	return last
}

// isSpent reports whether a restore time has already been used, or was set while the cluster was running. Shards
// usually share their settings, so another shard's restore also counts if this shard has written since.
func (w *Watch) isSpent(moment time.Time) bool {
	for _, p := range w.others {
		for _, line := range p.lines {
			outlives := func(own archive.Outline) bool {
				return !own.NeverServed() && own.LastWrite.After(line.Created)
			}
			if records(line, moment) && !line.NeverServed() && slices.ContainsFunc(w.own.lines, outlives) {
				return true
			}
		}
	}
	return w.cfg.hasSpent(w.own.lines, moment) || w.isRefused(moment) || w.isOverridden(moment)
}

// isOverridden reports whether any shard has served after a recovery token overrode the restore time.
func (w *Watch) isOverridden(moment time.Time) bool {
	return slices.ContainsFunc(w.allLines(), func(line archive.Outline) bool {
		return line.Descent.Consent.IsOverriding(moment) && !line.NeverServed()
	})
}

// isRefused reports whether any shard has rejected the restore time.
func (w *Watch) isRefused(moment time.Time) bool {
	return slices.ContainsFunc(w.allLines(), func(line archive.Outline) bool {
		return line.Roster.RefusedMoment != 0 && line.Roster.RefusedMoment == moment.UnixMilli()
	})
}

// allLines returns the timelines of all shards.
func (w *Watch) allLines() archive.Outlines {
	lines := slices.Clone(w.own.lines)
	for _, p := range w.others {
		lines = append(lines, p.lines...)
	}
	return lines
}

// hasSpent reports whether any archived cluster has served after a restore to the given time, or with that time
// configured. The latter is ignored with Over, so that an operator who forgot that setting can add it and keep the same
// time.
func (c Config) hasSpent(lines archive.Outlines, moment time.Time) bool {
	return slices.ContainsFunc(lines, func(line archive.Outline) bool {
		wasSet := !c.Over && !line.Roster.RestoreTo.IsZero() && line.Roster.RestoreTo.Equal(moment)
		return (wasSet || records(line, moment)) && !line.NeverServed()
	})
}

// replaced returns the value of Facts.Replaced.
func (w *Watch) replaced() (ids []uint64) {
	for _, line := range w.own.lines {
		if !records(line, w.cfg.RestoreTo) {
			continue
		}
		for _, earlier := range w.own.lines.Chain(line)[1:] {
			ids = append(ids, uint64(earlier.Cluster))
		}
	}
	return ids
}

// records reports whether a timeline began with a restore to the given time.
func records(line archive.Outline, moment time.Time) bool {
	return !line.RestoredTo.IsZero() && line.RestoredTo.UnixMilli() == moment.UnixMilli()
}
