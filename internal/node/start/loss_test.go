package start

import (
	"math/rand/v2"
	"testing"
)

// TestRestoreLosesOnlyAcceptedWrites gives random prefixes of one log to the archives and the directories.
func TestRestoreLosesOnlyAcceptedWrites(t *testing.T) {
	t.Parallel()
	const entries, never = 12, 1000
	for seed := range uint64(5000) {
		r := rand.New(rand.NewPCG(seed, 0))
		times := make([]int64, entries) // 0 for an entry without proposals
		for i := range times {
			times[i] = r.Int64N(2) * int64(i)
		}
		lastWrite := func(end int, at int64) Mark {
			for end > 0 && (times[end] == 0 || times[end] > at) {
				end--
			}
			return MarkAt(1, uint64(end), times[end])
		}
		f := Facts{Settings: Settings{FounderID: 1, Restore: true}, Archive: ArchiveRestorable, Listened: true}
		moment := r.Int64N(entries)
		longest := 0
		for _, founder := range []uint64{1, 2, 0} {
			archived, logged := r.IntN(entries), r.IntN(entries)
			longest = max(longest, archived, logged)
			f.Holdings = append(f.Holdings, Holding{
				FounderID: founder,
				Read:      true,
				End:       MarkAt(1, uint64(archived), lastWrite(archived, never).Time),
				Archived:  MarkAt(1, uint64(archived), lastWrite(archived, moment).Time).AsBound(),
				Logged:    lastWrite(logged, moment),
			})
		}
		end, wanted := f.Holdings[0].End, lastWrite(longest, moment)
		whole := wanted.Index <= end.Index
		r.Shuffle(len(f.Holdings), func(i, j int) { f.Holdings[i], f.Holdings[j] = f.Holdings[j], f.Holdings[i] })
		for span, restores := range map[Span]bool{
			{end.Time, wanted.Time}:     true,
			{end.Time, wanted.Time - 1}: whole,
			{end.Time - 1, never}:       whole,
		} {
			f.Accepted = []Span{span}
			if d := Decide(f); (d.Action == Restore) != restores {
				t.Fatalf("seed %d:\n%+v\n%+v", seed, f, d)
			}
		}
	}
}

func TestShortfallOfOneWrite(t *testing.T) {
	end := MarkAt(1, 10, 100)
	for name, c := range map[string]struct {
		w    Mark
		want bool
	}{
		"the same millisecond":     {MarkAt(1, 11, 100), true},
		"a shorter fork":           {MarkAt(1, 9, 101), true},
		"an earlier cluster":       {MarkAt(2, 11, 99), false},
		"a later cluster":          {MarkAt(2, 9, 101), true},
		"truncated and archived":   {MarkAt(1, 10, 101).AsBound(), false},
		"truncated, after the end": {MarkAt(1, 11, 101).AsBound(), true},
		"the moment is the end":    {MarkAt(1, 11, 100).AsBound(), false},
	} {
		if found := Shortfalls([]Holding{{FounderID: 1, End: end, Logged: c.w}}); (len(found) > 0) != c.want {
			t.Errorf("%s: want %v", name, c.want)
		}
	}
}
