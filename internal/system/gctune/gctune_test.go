package gctune

import "testing"

func TestGCPercent(t *testing.T) {
	for _, c := range []struct {
		live      uint64
		available int64
		want      int
	}{
		{0, 0, gcPercentMax}, {1 << 20, 0, gcPercentMax}, {32 << 20, 0, 200}, {128 << 20, 0, 50},
		{128 << 20, 512 << 20, 50},
		{32 << 20, 8 << 30, 200}, {128 << 20, 8 << 30, 100}, {256 << 20, 8 << 30, 25}, {320 << 20, 8 << 30, 20},
		{512 << 20, 8 << 30, 12}, {800 << 20, 8 << 30, 16}, {4096 << 20, 8 << 30, 9},
	} {
		if got := gcPercent(c.live, c.available); got != c.want {
			t.Errorf("%d bytes in use of %d may grow by %d %%, want %d", c.live, c.available, got, c.want)
		}
	}
}

func TestMemoryLimit(t *testing.T) {
	for _, c := range []struct {
		live            uint64
		available, want int64
	}{
		{0, 0, 500 << 20}, {400 << 20, 0, 500 << 20}, {800 << 20, 0, 900 << 20}, {800 << 20, 2000 << 20, 900 << 20},
		{800 << 20, 800 << 20, 640 << 20},
	} {
		if got := memoryLimit(400<<20, c.live, c.available); got != c.want {
			t.Errorf("with %d bytes in use of %d the limit is %d, want %d", c.live, c.available, got, c.want)
		}
	}
}

func TestMemoryLimitOfSmallContainers(t *testing.T) {
	const mb, extra = 1 << 20, (outsideHeap - programBytes) >> 20
	for name, c := range map[string]struct{ budget, live, available, want int64 }{
		"the plan":             {56, 10, 100 + extra, 70},
		"room for garbage":     {56, 40, 100 + extra, 72},
		"room for the program": {56, 70, 100 + extra, 76},
		"at least half":        {12, 10, 32, 16},
	} {
		if got := memoryLimit(c.budget*mb, uint64(c.live*mb), c.available*mb); got != c.want*mb {
			t.Errorf("%s: %d MB, want %d", name, got/mb, c.want)
		}
	}
}

func TestRest(t *testing.T) {
	var r idleDetector
	total := uint64(0)
	for _, phase := range []struct {
		name    string
		looks   int
		perLook uint64
		live    uint64
		want    int
	}{
		{"idle from the start", 10 * idleSamples, 1 << 10, smallHeap, 0},
		{"busy", 10 * idleSamples, 1 << 20, smallHeap, 0},
		{"at rest", 10 * idleSamples, 1 << 10, smallHeap, 1},
		{"busy with a small heap", smallHeapSamples, 1 << 20, smallHeap / 2, 0},
		{"a pause", smallHeapSamples - 1, 0, smallHeap / 2, 0},
		{"at rest again", 3 * smallHeapSamples, 50 << 10, smallHeap / 2, 1},
	} {
		got := 0
		for range phase.looks {
			total += phase.perLook
			if r.becameIdle(total, phase.live) {
				got++
			}
		}
		if got != phase.want {
			t.Errorf("%s: memory is given back %d times, want %d", phase.name, got, phase.want)
		}
	}
}

func TestIsExhausted(t *testing.T) {
	for _, c := range []struct {
		liveMB, availableMB int64
		want                bool
	}{{150, 256, false}, {190, 256, true}, {370, 512, false}, {390, 512, true}, {1000, 0, false}} {
		if got := isExhausted(c.liveMB<<20, c.availableMB<<20); got != c.want {
			t.Errorf("%+v: got %v", c, got)
		}
	}
}
