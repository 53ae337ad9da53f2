package archive

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"slices"
	"strings"
	"time"

	"redoubt/internal/archive/objectstore"
)

// ErrNoArchive means that a location does not hold an archive.
var ErrNoArchive = errors.New("there is no archive")

// Reader reads an archive. It writes nothing.
type Reader struct {
	store objectstore.Store
	ids   Identities
	lines []Line
	lost  map[ClusterID]error // why the manifests of some timelines can't be read
}

// OpenReader reads the manifests of an archive and of its timelines.
func OpenReader(ctx context.Context, store objectstore.Store, ids Identities) (*Reader, error) {
	rootErr := getManifest(ctx, store, rootName, &root{})
	if rootErr != nil && !IsLoss(rootErr) { // a restore needs nothing from this manifest
		return nil, rootErr
	}
	clusters, err := listLines(ctx, store)
	if err != nil {
		return nil, fmt.Errorf("list the timelines of %s: %w", store, err)
	}
	if len(clusters) == 0 && errors.Is(rootErr, fs.ErrNotExist) {
		return nil, fmt.Errorf("%w at %s: it has no %s", ErrNoArchive, store, rootName)
	}
	r := &Reader{store: store, ids: ids, lost: map[ClusterID]error{}}
	for _, id := range clusters {
		line, err := getLine(ctx, store, id)
		if IsLoss(err) {
			r.lost[id] = err
		} else if err != nil {
			return nil, err
		}
		r.lines = append(r.lines, line)
	}
	slices.SortStableFunc(r.lines, func(a, b Line) int { return a.Created.Compare(b.Created) })
	return r, nil
}

// HasLines reports whether a store has any trace of a timeline, even if the manifests are lost or a later request
// fails.
func HasLines(ctx context.Context, store objectstore.Store) (bool, error) {
	ids, err := listLines(ctx, store)
	return len(ids) > 0, err
}

// listLines returns the clusters that have a manifest or a directory. If a timeline that lost its manifest were
// overlooked, an older one would be mistaken for the only one.
func listLines(ctx context.Context, store objectstore.Store) (ids []ClusterID, _ error) {
	add := func(text string) {
		if id := new(ClusterID); id.UnmarshalText([]byte(text)) == nil && id.String() == text {
			ids = append(ids, *id)
		}
	}
	for o, err := range store.List(ctx, linesDir, "") {
		if err != nil {
			return nil, err
		}
		add(strings.TrimSuffix(strings.TrimPrefix(o.Name, linesDir), ".json"))
	}
	// Cluster IDs sort between "0" and "g". Each listing resumes past the previous directory, since "0" follows "/" in
	// ASCII.
	for after := "0"; after != ""; {
		objects := store.List(ctx, "", after)
		after = ""
		for o, err := range objects {
			if err != nil {
				return ids, err
			}
			if o.Name >= "g" {
				break
			}
			if dir, _, isDir := strings.Cut(o.Name, "/"); isDir {
				add(dir)
				after = dir + "0"
				break
			}
		}
	}
	slices.Sort(ids)
	return slices.Compact(ids), nil
}

// Lines returns the timelines of the archive, the oldest first. A timeline that has lost its manifest has only its
// Cluster.
func (r *Reader) Lines() []Line { return r.lines }

// Only returns a reader that sees only some of the timelines.
func (r *Reader) Only(ids []ClusterID) *Reader {
	only := *r
	only.lines = slices.DeleteFunc(slices.Clone(r.lines), func(l Line) bool { return !slices.Contains(ids, l.Cluster) })
	return &only
}

// History lists the objects of a timeline. The id 0 selects the live one, which has replaced all others.
func (r *Reader) History(ctx context.Context, id ClusterID) (*History, error) {
	return r.HistoryFor(ctx, id, 0)
}

// Newest can be passed to HistoryFor to select a timeline's last entry.
const Newest = math.MaxUint64

// HistoryFor is like History, but omits everything before the last base snapshot at or before index. Its cost does not
// grow with the retention period.
func (r *Reader) HistoryFor(ctx context.Context, id ClusterID, index uint64) (*History, error) {
	if id == 0 {
		var err error
		if id, err = r.live(ctx); err != nil {
			return nil, err
		}
	}
	i := slices.IndexFunc(r.lines, func(l Line) bool { return l.Cluster == id })
	if i < 0 {
		return nil, r.askForLine(id)
	}
	h := &History{Line: r.lines[i], Fault: r.lost[r.lines[i].Cluster], store: r.store, ids: r.ids}
	return h.list(ctx, index)
}

// live returns the timeline that has replaced all others. It returns 0 if they fork, or if their order is unknown.
func (r *Reader) live(ctx context.Context) (ClusterID, error) {
	if len(r.lines) == 1 {
		return r.lines[0].Cluster, nil
	}
	all, err := r.Outlines(ctx)
	isOrdered := !slices.ContainsFunc(all, func(o Outline) bool { return o.Fault != nil })
	if heads := all.Heads(); isOrdered && len(heads) == 1 {
		return heads[0].Cluster, nil
	}
	return 0, err
}

func (r *Reader) askForLine(id ClusterID) error {
	if len(r.lines) == 0 {
		return fmt.Errorf("the archive at %s is empty", r.store)
	}
	text := "the archive has several timelines, and does not show which one is live"
	if id != 0 {
		text = "the archive has no timeline " + id.String()
	}
	text += ". Choose one:"
	for _, l := range r.lines {
		text += fmt.Sprintf("\n  --line %s  %s", l.Cluster, l.Origin())
	}
	return errors.New(text)
}

// Origin says when and how the timeline began.
func (l Line) Origin() string {
	if l.Created.IsZero() && l.Parent == 0 {
		return "of unknown age and origin, because " + lineName(l.Cluster) + " is missing or damaged"
	}
	if l.Parent == 0 {
		return "begun " + FormatTime(l.Created)
	}
	return fmt.Sprintf("begun %s, restored from index %d of %s", FormatTime(l.Created), l.ParentIndex, l.Parent)
}

// History is a listing of a timeline's contents.
type History struct {
	Line     Line
	Bases    []Base    // in the order of their indexes
	Segments []Segment // in the order of their first indexes
	// Fault is not nil if the manifest of the timeline is missing or damaged. A restore does not need the manifest.
	Fault error

	store objectstore.Store
	ids   Identities
}

// Moment is a restore point: the state after a log entry.
type Moment struct {
	Index uint64
	// Time is a wall-clock time at which this state was current. It is zero if it is not known.
	Time time.Time
}

func (m Moment) String() string {
	if m.Time.IsZero() {
		return fmt.Sprint("index ", m.Index)
	}
	return fmt.Sprintf("%s (index %d)", FormatTime(m.Time), m.Index)
}

// FormatTime returns a time in the local zone, with the precision of the log.
func FormatTime(t time.Time) string { return t.Local().Format("2006-01-02T15:04:05.000Z07:00") }

// Range is a contiguous run of restore points: a base snapshot and the gapless log that follows it.
type Range struct {
	From, To Moment
	// Missing is the number of entries after To that the archive lacks. It is 0 if the timeline ends at To.
	Missing uint64
}

func (r Range) String() string { return fmt.Sprintf("from %s to %s", r.From, r.To) }

// Gap returns an error that names the missing entries, or nil.
func (r Range) Gap() error {
	if r.Missing == 0 {
		return nil
	}
	return &GapError{r.To.Index + 1, r.To.Index + r.Missing}
}

// Ranges returns the restorable ranges, based on object names alone.
func (h *History) Ranges() (ranges []Range) {
	bases, segments := h.Bases, h.Segments
	for len(bases) > 0 {
		r := Range{From: Moment(bases[0]), To: Moment(bases[0])}
		for ; len(segments) > 0 && segments[0].First <= r.To.Index+1; segments = segments[1:] {
			r.To = r.To.after(segments[0])
		}
		for ; len(bases) > 0 && bases[0].Index <= r.To.Index; bases = bases[1:] {
			if bases[0].Index == r.To.Index && bases[0].Time.After(r.To.Time) {
				r.To.Time = bases[0].Time
			}
		}
		if len(segments) > 0 {
			r.Missing = segments[0].First - 1 - r.To.Index
		}
		if len(bases) > 0 && (r.Missing == 0 || bases[0].Index-r.To.Index < r.Missing) {
			r.Missing = bases[0].Index - r.To.Index
		}
		ranges = append(ranges, r)
	}
	return ranges
}

// after returns the restore point at the end of a segment, or m if that is later.
func (m Moment) after(s Segment) Moment {
	if s.Last > m.Index {
		m.Index = s.Last
		if s.Latest != 0 {
			m.Time = time.UnixMilli(s.Latest)
		}
	}
	return m
}

// End returns the highest index in the timeline.
func (h *History) End() (index uint64) {
	for _, s := range h.Segments {
		index = max(index, s.Last)
	}
	for _, b := range h.Bases {
		index = max(index, b.Index)
	}
	return index
}

// overlapping returns the segments that overlap the entries [first, last].
func (h *History) overlapping(first, last uint64) (found []Segment) {
	for _, s := range h.Segments {
		if s.Last >= first && s.First <= last && first <= last {
			found = append(found, s)
		}
	}
	return found
}

// LogBytes returns the total size of the segments that overlap the entries [first, last].
func (h *History) LogBytes(first, last uint64) (total int64) {
	for _, s := range h.overlapping(first, last) {
		total += s.Bytes
	}
	return total
}
