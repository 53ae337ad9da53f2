package lineage

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"redoubt/internal/archive"
	"redoubt/internal/archive/objectstore"
	"redoubt/internal/node/recovery"
	"redoubt/internal/shard"
	"redoubt/internal/shard/restorepoint"
)

// part is the archive of one shard. A cluster without shards counts as the home shard.
type part struct {
	shard shard.ID
	store objectstore.Store
	lines archive.Outlines
	lost  bool // no member of the shard answers
	// unrestored is the address of a member that is still running on a timeline from before the restore, or "".
	unrestored string
}

// readParts returns the archives of all shards that have a timeline.
func (w *Watch) readParts(ctx context.Context) (parts []part, _ error) {
	if w.cfg.Location == nil {
		return nil, nil
	}
	ids, err := archive.ListShards(ctx, objectstore.Timed(w.cfg.Location))
	if err != nil {
		return nil, err
	}
	for _, id := range append(ids, uint32(shard.Home)) {
		p := part{shard: shard.ID(id), store: archive.ShardStore(w.cfg.Location, id)}
		found, err := archive.HasLines(ctx, objectstore.Timed(p.store))
		if found {
			p.lines, err = ReadOutlines(ctx, objectstore.Timed(p.store))
		}
		if err != nil {
			return nil, err
		}
		if len(p.lines) > 0 {
			parts = append(parts, p)
		}
	}
	w.listed = true
	return parts, nil
}

// identifyShard implements identify for a shard other than the home shard. Its number was lost with its state, so it is
// matched by address.
func (w *Watch) identifyShard(ctx context.Context) (shard.ID, State, error) {
	home, silence := w.cfg.AskHome(ctx)
	if silence != nil {
		silence = fmt.Errorf("the home shard has not said whether these nodes were a shard before: %w", silence)
	}
	for _, s := range home.Shards {
		if s.ID != shard.Home && !s.Joining && w.hasInitialMember(s.Peers) { // a joining shard has never had keys
			return s.ID, History, nil
		}
	}
	parts, err := w.readParts(ctx)
	for _, p := range parts {
		switch listed := home.Shard(p.shard); {
		case p.shard == shard.Home || !w.hasInitialMember(p.lines.Heads().Members()):
		case silence != nil:
			return p.shard, History, silence
		case p.shard > home.LastID:
			return p.shard, History,
				fmt.Errorf("these nodes were shard %d, which the home shard does not know, as after a restore to an "+
					"earlier time. To bootstrap a new shard, move %s away, and leave Config.RestoreTo out",
					p.shard, p.store)
		case listed != nil && !listed.Joining: // the map of a restored home shard may have older addresses
			return p.shard, History, nil
		}
	}
	if silence != nil {
		return 0, Unknown, silence
	}
	state, err := w.judgeEmpty(err)
	return 0, state, err
}

func (w *Watch) hasInitialMember(addrs []string) bool {
	return slices.ContainsFunc(addrs, func(addr string) bool { return slices.Contains(w.cfg.Founders, addr) })
}

// findLostShards sets part.lost and part.unrestored of the other shards.
func (w *Watch) findLostShards(ctx context.Context) {
	var heads archive.Outlines
	for _, p := range w.others {
		heads = append(heads, p.lines.Heads()...)
	}
	running := w.cfg.Ask(ctx, heads.Members())
	for i, p := range w.others {
		w.others[i].lost = !slices.ContainsFunc(running, func(s Sighting) bool {
			return slices.Contains(p.lines.Clusters(), s.Cluster)
		})
		for _, s := range running {
			isOld := func(line archive.Outline) bool {
				return line.Cluster == s.Cluster && !records(line, w.cfg.RestoreTo)
			}
			if slices.ContainsFunc(p.lines, isOld) {
				w.others[i].unrestored = s.Addr
			}
		}
	}
}

// agreedTarget adjusts the target so that all restored shards agree on the outcome of every slot move. Each shard
// computes the same restore points, regardless of the order in which they are restored.
func (w *Watch) agreedTarget(ctx context.Context, opts recovery.Options) (recovery.Target, error) {
	isNew := func(line archive.Outline) bool { return records(line, w.cfg.RestoreTo) }
	if !slices.ContainsFunc(w.others, func(p part) bool { return p.lost || slices.ContainsFunc(p.lines, isNew) }) {
		return w.target, nil
	}
	readers := map[shard.ID]*archive.Reader{}
	for _, p := range append([]part{w.own}, w.others...) {
		reader, err := archive.OpenReader(ctx, p.store, w.cfg.Identities)
		if err != nil {
			return recovery.Target{}, err
		}
		readers[p.shard] = reader.Only(slices.DeleteFunc(slices.Clone(p.lines), isNew).Clusters())
	}
	cuts, _, err := recovery.FindRestorePointsIn(ctx, opts, opts.Root, readers, w.cfg.RestoreTo)
	own, isPart := cuts[w.own.shard]
	switch {
	case errors.Is(err, restorepoint.ErrNoSharding) && w.own.shard == shard.Home:
		return w.target, nil
	case err != nil:
		return recovery.Target{}, fmt.Errorf("find states of all shards that agree: %w", err)
	case !isPart:
		return recovery.Target{}, fmt.Errorf("the cluster had no shard %d at that time", w.own.shard)
	case own.Last < own.Start:
		return recovery.Target{},
			fmt.Errorf("the archive of another shard lacks slots that this shard gave away, so %d log entries "+
				"have to be left out. To accept that, run `redoubt restore --shard %d` on one initial member",
				own.Start-own.Last, w.own.shard)
	}
	return recovery.Target{Line: own.Line, Before: own.Last + 1}, nil
}
