package histogram

import (
	"math/rand/v2"
	"slices"
	"testing"
	"time"
)

func TestBucketsCoverAllTimes(t *testing.T) {
	end := time.Duration(-1)
	for i := range bucketsCount {
		first := end + 1
		end = bucketEnd(i)
		if bucketOf(first) != i || bucketOf(end) != i {
			t.Fatalf("bucket %d covers %d to %d, but these values are counted in %d and %d",
				i, first, end, bucketOf(first), bucketOf(end))
		}
		if float64(end-first) > 0.01*float64(first) {
			t.Fatalf("bucket %d covers %d to %d, which is wider than 1 %%", i, first, end)
		}
	}
	for _, d := range []time.Duration{-time.Second, 0} {
		if bucketOf(d) != 0 {
			t.Errorf("%v is in bucket %d", d, bucketOf(d))
		}
	}
	if got := bucketOf(1000 * time.Hour); got != bucketsCount-1 {
		t.Errorf("1000 hours are in bucket %d", got)
	}
}

func TestQuantilesAreThoseOfTheSamples(t *testing.T) {
	var h Precise
	r := rand.New(rand.NewPCG(1, 2))
	var all []time.Duration
	var sum time.Duration
	for range 10_000 {
		d := time.Duration(1) << r.IntN(30)
		d += time.Duration(r.Int64N(int64(d)))
		all = append(all, d)
		sum += d
		h.Note(d, 1)
	}
	slices.Sort(all)
	dist := h.Read()
	near := func(what string, got, want time.Duration) {
		t.Helper()
		if diff := float64(got-want) / float64(want); diff < -0.01 || diff > 0.01 {
			t.Errorf("%s: got %v, want %v", what, got, want)
		}
	}
	if dist.Count != int64(len(all)) {
		t.Errorf("counted %d of %d", dist.Count, len(all))
	}
	near("sum", dist.Sum, sum)
	for _, q := range []float64{0.5, 0.99, 0.999, 1} {
		near("quantile", dist.Quantile(q), all[int(q*float64(len(all)))-1])
	}
	for p := 0.0; p <= 100; p += 0.25 {
		if got, want := h.Percentiles([]float64{50, p})[1], dist.Quantile(p/100); got != want {
			t.Errorf("percentile %v: got %v, want %v", p, got, want)
		}
	}
	bound := 1024 * time.Nanosecond
	want, _ := slices.BinarySearch(all, bucketEnd(bucketOf(bound))+1)
	if got := dist.Cumulative([]time.Duration{bound, time.Hour}); got[0] != int64(want) || got[1] != dist.Count {
		t.Errorf("cumulative: %v, want %d and %d", got, want, dist.Count)
	}
	if empty := (*Precise)(nil).Read(); empty.Count != 0 || empty.Quantile(0.5) != 0 {
		t.Error("an empty histogram has values")
	}
}
