package archive

import (
	"context"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"redoubt/internal/archive/objectstore"
)

// Size is an amount of storage.
type Size struct {
	Bytes   int64 `json:"bytes"`
	Objects int64 `json:"objects"`
}

// Plus returns the sum of two sizes.
func (s Size) Plus(o Size) Size { return Size{s.Bytes + o.Bytes, s.Objects + o.Objects} }

// Minus returns the difference of two sizes.
func (s Size) Minus(o Size) Size { return Size{s.Bytes - o.Bytes, s.Objects - o.Objects} }

// Over returns s divided by divisor.
func (s Size) Over(divisor int64) Size { return Size{s.Bytes / divisor, s.Objects / divisor} }

// Exceeds reports whether the bytes or the objects are above a limit.
func (s Size) Exceeds(limit Size) bool { return s.Bytes > limit.Bytes || s.Objects > limit.Objects }

// IsSegment reports whether an object is a part of the log.
func IsSegment(name string) bool { return strings.HasSuffix(name, ".seg") }

func (s Segment) size() Size { return Size{s.Bytes, 1} }

// covers reports whether s is a strict superset of o. Two segments never cover each other, so nodes can delete covered
// segments concurrently without losing an entry.
func (s Segment) covers(o Segment) bool {
	return s.First <= o.First && o.Last <= s.Last && s.Last-s.First > o.Last-o.First
}

// Inventory measures and prunes one timeline. It lists the whole log once and only recent segments after that, so its
// request rate does not grow with the retention period. A stale Inventory reports a wrong size, but never deletes
// anything that is needed. It is not safe for concurrent use.
type Inventory struct {
	store   objectstore.Store
	line    ClusterID
	removed Size

	bases     []Base
	manifests Size
	files     []storedFile
	read      map[Base]bool     // the manifests that lastUse accounts for
	lastUse   map[string]uint64 // for each file, the index of the newest base snapshot that lists the file
	log       logTally
}

// logTally describes the segments of a timeline. Each segment is settled, recent or covered.
type logTally struct {
	horizon     uint64                    // segments that end at or before this entry are not listed again
	settled     Size                      // the total size of those segments
	settledTail Size                      // the part of settled after the newest base snapshot
	recent      []Segment                 // in ascending order
	covered     map[Segment]time.Duration // with the time at which each was first seen to be covered
	floor, end  uint64                    // the lowest and highest Segment.Last
}

func newLogTally() logTally {
	return logTally{covered: map[Segment]time.Duration{}, floor: math.MaxUint64}
}

// NewInventory returns an empty inventory. It does not access the object store.
func NewInventory(store objectstore.Store, line ClusterID) *Inventory {
	return &Inventory{store: store, line: line, read: map[Base]bool{}, lastUse: map[string]uint64{}, log: newLogTally()}
}

// ListBases refreshes the lists of base snapshots and files from the object store.
func (v *Inventory) ListBases(ctx context.Context) error {
	var bases []Base
	var manifests Size
	for o, err := range v.store.List(ctx, basesDir(v.line), "") {
		if err != nil {
			return fmt.Errorf("list base snapshots: %w", err)
		}
		if b, ok := parseBase(v.line, o.Name); ok {
			bases = append(bases, b)
			manifests = manifests.Plus(Size{o.Size, 1})
		}
	}
	files, err := listFiles(ctx, v.store, v.line)
	if err != nil {
		return err
	}
	if len(v.bases) > 0 && !slices.Contains(bases, v.bases[0]) { // another node has pruned
		v.log = newLogTally()
	}
	newest := v.newestBase()
	v.bases = bases
	v.manifests = manifests
	v.files = files
	if v.newestBase() != newest {
		v.log.settledTail = Size{}
	}
	return nil
}

// ListLog lists the recent segments. Later calls skip those that end at or before the index settled. now is a monotonic
// time.
func (v *Inventory) ListLog(ctx context.Context, settled uint64, now time.Duration) error {
	t := v.log
	t.recent = nil
	t.covered = maps.Clone(t.covered)
	var widest Segment // the segment with the lowest first index so far
	for s, err := range listSegments(ctx, v.store, v.line, "") {
		if err != nil {
			return err
		}
		if s.Last <= v.log.horizon {
			break
		}
		t.floor = min(t.floor, s.Last)
		t.end = max(t.end, s.Last)
		t.horizon = max(t.horizon, min(settled, t.end))
		switch {
		case widest.covers(s):
			t.addCovered(s, now)
		case s.covers(widest):
			t.addCovered(widest, now)
			widest = s
		default:
			t.add(widest, v.newestBase())
			widest = s
		}
	}
	t.add(widest, v.newestBase())
	slices.Reverse(t.recent)
	v.log = t
	return nil
}

func (t *logTally) add(s Segment, newestBase uint64) {
	delete(t.covered, s)
	switch {
	case s.Last == 0:
	case s.Last > t.horizon:
		t.recent = append(t.recent, s)
	default:
		t.settled = t.settled.Plus(s.size())
		if s.Last > newestBase {
			t.settledTail = t.settledTail.Plus(s.size())
		}
	}
}

func (t *logTally) addCovered(s Segment, now time.Duration) {
	if _, known := t.covered[s]; !known {
		t.covered[s] = now
	}
}

func (t *logTally) forget(s Segment) {
	_, covered := t.covered[s]
	switch {
	case covered:
		delete(t.covered, s)
	case s.Last > t.horizon:
		t.recent = slices.DeleteFunc(t.recent, func(r Segment) bool { return r == s })
	default: // a slow node may have added the segment behind the horizon
		t.settled = Size{max(t.settled.Bytes-s.Bytes, 0), max(t.settled.Objects-1, 0)}
	}
}

func (v *Inventory) newestBase() uint64 {
	if len(v.bases) == 0 {
		return 0
	}
	return v.bases[len(v.bases)-1].Index
}

// Bases returns the base snapshots in the order of their indexes.
func (v *Inventory) Bases() []Base { return v.bases }

// Recent returns the segments that are neither settled nor covered by another, in ascending order.
func (v *Inventory) Recent() []Segment { return v.log.recent }

// CoveredSince returns the earliest time at which a remaining segment was seen to be covered by another.
func (v *Inventory) CoveredSince() (_ time.Duration, found bool) {
	since := time.Duration(math.MaxInt64)
	for _, at := range v.log.covered {
		since = min(since, at)
	}
	return since, len(v.log.covered) > 0
}

// Size returns the size of the base snapshots and the log.
func (v *Inventory) Size() Size {
	total := v.manifests.Plus(v.log.settled)
	for _, f := range v.files {
		total = total.Plus(Size{f.bytes, 1})
	}
	for _, s := range v.log.recent {
		total = total.Plus(s.size())
	}
	for s := range v.log.covered {
		total = total.Plus(s.size())
	}
	return total
}

// Tail returns the approximate size of the log after the newest base snapshot.
func (v *Inventory) Tail() Size {
	total := v.log.settledTail
	for _, s := range v.log.recent {
		if s.Last > v.newestBase() {
			total = total.Plus(s.size())
		}
	}
	return total
}

// Removed returns the total size of the objects that the inventory has deleted.
func (v *Inventory) Removed() Size { return v.removed }
