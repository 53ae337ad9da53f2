package lineage

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"redoubt/internal/archive"
	"redoubt/internal/archive/objectstore"
	"redoubt/internal/cluster/history"
	"redoubt/internal/node/oneline"
	"redoubt/internal/node/start/decide"
	"redoubt/internal/shard"
)

// lookInterval is the minimum time between reads of a non-empty archive. Object stores charge per request.
const lookInterval = 2 * time.Second

// Watch tells an empty initial member whether its archive or its home shard shows an earlier cluster. It is not safe
// for concurrent use.
type Watch struct {
	Location     objectstore.Store // nil: the node has no archive
	Installation string
	// Founders are the Raft addresses of the initial members, or of the single node.
	Founders []string
	// AskHome returns the map of the home shard, which is zero while sharding is off. It is nil unless the node is to
	// be part of another shard.
	AskHome func(context.Context) (shard.Map, error)
	Clock   func() time.Duration // monotonic

	state    decide.Archive
	why      error
	newest   time.Time
	nextLook time.Duration
}

// Look returns the state of the archive, and an explanation unless that is decide.ArchiveClean. It may be called as
// often as the caller likes.
func (w *Watch) Look(ctx context.Context) (state decide.Archive, why error) {
	if w.state == decide.ArchiveUsed && w.Clock() < w.nextLook {
		return w.state, w.why
	}
	id, state, err := w.identify(ctx)
	if state == decide.ArchiveUsed {
		err = cmp.Or(err, w.describeHistory(ctx, id))
	}
	if state != decide.ArchiveUnknown || w.state != decide.ArchiveUsed { // an outage does not undo the evidence
		w.state = state
	}
	w.why = oneline.Error(err)
	w.nextLook = w.Clock() + lookInterval
	return w.state, w.why
}

// ArchivedUntil returns when the archive of the node's shard was last written according to Look, in Unix milliseconds,
// or 0.
func (w *Watch) ArchivedUntil() int64 { return max(w.newest.UnixMilli(), 0) }

// identify finds out whether there was an earlier cluster, and which shard it was.
func (w *Watch) identify(ctx context.Context) (shard.ID, decide.Archive, error) {
	switch {
	case w.AskHome != nil:
		return w.identifyShard(ctx)
	case w.Location == nil:
		return 0, decide.ArchiveClean, nil
	}
	store := objectstore.Timed(w.Location)
	found, err := archive.HasLines(ctx, store)
	if err == nil && !found {
		var shards []uint32
		shards, err = archive.ListShards(ctx, store)
		found = len(shards) > 0
	}
	if found {
		return shard.Home, decide.ArchiveUsed, nil
	}
	state, err := w.judgeEmpty(err)
	return shard.Home, state, err
}

// identifyShard implements identify for a shard other than the home shard. Its number was lost with its state, so it is
// matched by address.
func (w *Watch) identifyShard(ctx context.Context) (shard.ID, decide.Archive, error) {
	home, silence := w.AskHome(ctx)
	if silence != nil {
		silence = fmt.Errorf("the home shard has not said whether these nodes were a shard before: %w", silence)
	}
	for _, s := range home.Shards {
		if s.ID != shard.Home && !s.Joining && w.hasInitialMember(s.Peers) { // a joining shard has never had keys
			return s.ID, decide.ArchiveUsed, nil
		}
	}
	archives, err := outlineArchives(ctx, w.Location)
	for _, a := range archives {
		id := shard.ID(a.Shard)
		switch listed := home.Shard(id); {
		case id == shard.Home || !w.hasInitialMember(a.Lines.Heads().Members()):
		case silence != nil:
			return id, decide.ArchiveUsed, silence
		case id > home.LastID:
			return id, decide.ArchiveUsed, fmt.Errorf("these nodes were shard %d, which the home shard does not know, "+
				"as after a restore to an earlier time. To bootstrap a new shard, move %s away", id, a.Store)
		case listed != nil && !listed.Joining: // the map of a restored home shard may have older addresses
			return id, decide.ArchiveUsed, nil
		}
	}
	if silence != nil {
		return 0, decide.ArchiveUnknown, silence
	}
	state, err := w.judgeEmpty(err)
	return 0, state, err
}

func (w *Watch) hasInitialMember(addrs []string) bool {
	return slices.ContainsFunc(addrs, func(addr string) bool { return slices.Contains(w.Founders, addr) })
}

// judgeEmpty returns the state after a listing that has found no history, or has failed.
func (w *Watch) judgeEmpty(err error) (decide.Archive, error) {
	if dir, isDir := w.Location.(interface{ CheckWritable() error }); isDir && err == nil {
		err = dir.CheckWritable()
	}
	if err != nil {
		return decide.ArchiveUnknown, fmt.Errorf("the archive %s cannot be listed, and may have an earlier cluster: %w",
			w.Location, err)
	}
	return decide.ArchiveClean, nil
}

// describeHistory tells the operator what is left of a shard, and what to do about it.
func (w *Watch) describeHistory(ctx context.Context, id shard.ID) error {
	archives, err := outlineArchives(ctx, w.Location)
	if err != nil {
		return fmt.Errorf("there was an earlier cluster, and its archive %s cannot be read: %w", w.Location, err)
	}
	i := slices.IndexFunc(archives, func(a Archive) bool { return shard.ID(a.Shard) == id })
	switch {
	case i < 0 && id == shard.Home:
		return fmt.Errorf("%s has the archives of other shards, but none of the home shard: restore a backup, or "+
			"choose an empty Config.Archive", w.Location)
	case i < 0:
		return fmt.Errorf("these nodes were shard %d, which has no archive: bring back its data directories, "+
			"restore a backup, or give up its keys with SHARD REPAIR LOST %[1]d", id)
	}
	own := archives[i]
	newest := own.Lines.Newest()
	advice := "Bring back the data directories, or run `redoubt recover --plan`"
	if foreign := own.CheckOwner(w.Installation, w.Installation); foreign != nil {
		advice = "Its " + foreign.Error()
	} else {
		w.newest = newest
	}
	return fmt.Errorf("the archive %s has an earlier cluster, and was last written at %s. %s", own.Store,
		history.FormatTime(max(newest.UnixMilli(), 0)), advice)
}
