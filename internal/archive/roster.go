package archive

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"redoubt/internal/archive/objectstore"
)

// Roster names the members of a cluster, so that a node can look for them without reading or decrypting a base
// snapshot. Lines of release 0.8.0 have no roster.
type Roster struct {
	Format int `json:"format"`
	// Index orders a timeline's rosters. It approximates the log index at which the roster was written.
	Index        uint64   `json:"index"`
	Installation string   `json:"installation,omitempty"`
	Members      []string `json:"members"` // the Raft addresses, sorted
	// Shards are the numbers in the shard map, or nil if the writer did not record them. A removed shard keeps its
	// archive, and after the loss of all nodes nothing else tells it from one that is missing.
	Shards []uint32 `json:"shards,omitempty"`
	// Written tells the shards that had left by then from those that came later.
	Written time.Time `json:"written,omitzero"`
}

// ListsSame reports whether two rosters have the same members and shards.
func (r Roster) ListsSame(other Roster) bool {
	return slices.Equal(r.Members, other.Members) && slices.Equal(r.Shards, other.Shards)
}

func rostersDir(line ClusterID) string { return line.String() + "/members/" }

// newestRoster returns the newest intact roster of a timeline, or the zero Roster.
func newestRoster(ctx context.Context, store objectstore.Store, line ClusterID) (Roster, error) {
	for o, err := range store.List(ctx, rostersDir(line), "") {
		if err != nil {
			return Roster{}, fmt.Errorf("list the rosters: %w", err)
		}
		var r Roster
		if err := getManifest(ctx, store, o.Name, &r); !IsLoss(err) {
			return r, err
		}
	}
	return Roster{}, nil
}

// RecordRoster stores a roster unless an equal or newer one exists. An empty Installation is inherited from the
// previous roster. The caller need not set r.Format.
func (w *Writer) RecordRoster(ctx context.Context, r Roster) error {
	stored, err := newestRoster(ctx, w.store, w.line)
	if err != nil || stored.Index > r.Index {
		return err
	}
	r.Installation = cmp.Or(r.Installation, stored.Installation)
	if r.Installation == stored.Installation && r.ListsSame(stored) {
		return nil
	}
	r.Format = format
	r.Index = max(r.Index, stored.Index+1) // a store may forbid overwriting
	return putManifest(ctx, w.store, fmt.Sprintf("%s%016x.json", rostersDir(w.line), ^r.Index), r)
}
