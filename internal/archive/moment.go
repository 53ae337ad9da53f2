package archive

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"redoubt/raftnode"
)

// BasesFor returns the base snapshots from which the state at an index can be replayed, the newest first. If there is
// none, the error says what can be restored instead.
func (h *History) BasesFor(index uint64) ([]Base, error) {
	why := fmt.Errorf("the archive does not go back to index %d", index)
	for _, r := range h.Ranges() {
		switch {
		case index < r.From.Index:
		case index <= r.To.Index:
			bases := slices.DeleteFunc(slices.Clone(h.Bases), func(b Base) bool {
				return b.Index < r.From.Index || b.Index > index
			})
			slices.Reverse(bases)
			return bases, nil
		case index > h.End():
			why = fmt.Errorf("the archive does not reach index %d", index)
		default:
			why = WithLastGood(r.Gap(), r.To)
		}
	}
	return nil, h.refusal(why)
}

// LastGoodError is a replay error with the last reachable restore point.
type LastGoodError struct {
	Err  error
	Good Moment
}

func (e *LastGoodError) Error() string {
	return fmt.Sprintf("%v. The last good state is %s: restore it with --before %d", e.Err, e.Good, e.Good.Index+1)
}

func (e *LastGoodError) Unwrap() error { return e.Err }

// WithLastGood returns a LastGoodError.
func WithLastGood(err error, good Moment) error { return &LastGoodError{err, good} }

// refusal annotates an error with the restorable ranges.
func (h *History) refusal(why error) error {
	ranges := h.Ranges()
	switch {
	case len(ranges) == 0 && h.Line.Parent != 0:
		return fmt.Errorf("timeline %s has no base snapshot, so nothing can be restored from it. "+
			"It began with the state of --line %s --before %d",
			h.Line.Cluster, h.Line.Parent, h.Line.ParentIndex+1)
	case len(ranges) == 0:
		return fmt.Errorf("timeline %s has no base snapshot, so nothing can be restored from it", h.Line.Cluster)
	}
	var list strings.Builder
	for _, r := range ranges {
		list.WriteString("\n  " + r.String())
	}
	return fmt.Errorf("%w. These ranges can be restored from timeline %s:%s", why, h.Line.Cluster, &list)
}

// clockNoise is the largest backwards step of the wall clock, in milliseconds, that is not treated as a clock reset.
// Small steps occur when the leader changes.
const clockNoise = 1000

// IndexAt returns the index of the state that was current at the given time. A time between the last entry and now maps
// to the last entry, because an idle cluster ships nothing. It fails if a clock reset makes the time ambiguous.
func (h *History) IndexAt(ctx context.Context, at, now time.Time) (uint64, error) {
	search := timeSearch{at: at.UnixMilli()}
	why := fmt.Errorf("the archive does not go back to %s", FormatTime(at))
	for _, r := range h.Ranges() {
		if err := h.search(ctx, r, &search); err != nil {
			return 0, err
		}
		switch {
		case !search.open:
		case search.at <= r.To.Time.UnixMilli(), r.Missing == 0 && !at.After(now.Add(clockNoise*time.Millisecond)):
			search.found = append(search.found, search.last)
		case r.Missing == 0:
			why = fmt.Errorf("%s is in the future", FormatTime(at))
		default:
			why = WithLastGood(r.Gap(), r.To)
		}
	}
	switch len(search.found) {
	case 0:
		return 0, h.refusal(why)
	case 1:
		return search.found[0].Index, nil
	}
	text := fmt.Sprintf("the clocks of the cluster were set back, so %s has occurred more than once. Choose one:",
		FormatTime(at))
	for _, m := range search.found {
		text += fmt.Sprintf("\n  --before %d  the state since %s", m.Index+1, FormatTime(m.Time))
	}
	return 0, errors.New(text)
}

// search feeds a range's entry times to s. It only downloads segments that straddle the target time.
func (h *History) search(ctx context.Context, r Range, s *timeSearch) error {
	s.last = r.From
	s.open = r.From.Time.UnixMilli() <= s.at
	s.peak = 0
	for _, segment := range h.overlapping(r.From.Index+1, r.To.Index) {
		switch {
		case segment.Last <= s.last.Index:
		case segment.Latest <= s.at || segment.Earliest > s.at:
			s.pass(segment.Last, segment.Earliest, segment.Latest)
		default:
			for chunk, err := range h.Read(ctx, s.last.Index+1, segment.Last) {
				if IsLoss(err) {
					err = WithLastGood(err, s.last)
				}
				if err != nil {
					return err
				}
				for _, e := range chunk.Entries {
					t := raftnode.TimeOfDay(e)
					s.pass(e.GetIndex(), t, t)
				}
			}
		}
	}
	return nil
}

// timeSearch finds every position at which a log's wall-clock time crosses a target. Times are in Unix milliseconds.
type timeSearch struct {
	at    int64
	found []Moment
	last  Moment // the end of the entries so far
	open  bool   // the entries so far end at or before the time
	peak  int64  // the latest time since the last place that was found, or 0
}

// pass consumes the entries up to index, which must all be on the same side of the target time.
func (s *timeSearch) pass(index uint64, earliest, latest int64) {
	switch {
	case latest == 0:
	case latest <= s.at:
		s.open = s.open || s.peak-earliest > clockNoise || s.peak == 0
	case s.open:
		s.found = append(s.found, s.last)
		s.open = false
		s.peak = latest
	case s.peak != 0:
		s.peak = max(s.peak, latest)
	}
	s.last = s.last.after(Segment{Last: index, Latest: latest})
}
