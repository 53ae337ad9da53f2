package scheduling

import "testing"

// The program gives up processors at once when others use them, and takes them back after they were free for
// a while.
func TestSampleCPU(t *testing.T) {
	p := processors{max: 4, free: 4}
	for i, step := range []struct {
		used, available float64
		times           int
		want            int
	}{
		{1, 3.5, 1, 4}, // not worth a change
		{1, 1.9, 1, 2},
		{1, 2.5, 3 * growAfter, 2},
		{1, 4.2, growAfter - 1, 2},
		{1, 2.1, 1, 2},
		{1, 4.2, growAfter - 1, 2}, // counting starts over
		{1, 4.2, 1, 4},
		{0, 0.1, 1, 1}, // at least one
		{0, 9, growAfter, 4},
		{2, 2, 1, 2},
		{1.95, 4, growAfter/saturatedWeight + 1, 4}, // it has used all: fewer samples do
	} {
		for range step.times {
			p.sampleCPU(step.used, step.available)
		}
		if p.free != step.want {
			t.Fatalf("step %d, %g available: %d processors, want %d", i, step.available, p.free, step.want)
		}
	}
}

// Goroutines that wait for the disk have processors of their own, which are given back step by step.
func TestSampleDiskWaits(t *testing.T) {
	p := processors{max: 2, free: 2}
	for i, step := range []struct {
		waiting float64
		times   int
		want    int
	}{
		{0.4, 5, 2},
		{1.6, 1, 4},
		{3.9, 1, 6},
		{0, 1, 6},
		{0, 50, 2},
		{1000, 1, 2 + maxDiskWaits},
	} {
		for range step.times {
			p.sampleDiskWaits(step.waiting)
		}
		if n := p.count(); n != step.want {
			t.Fatalf("step %d, %g waiting: %d processors, want %d", i, step.waiting, n, step.want)
		}
	}
}

// Large syncs get a processor early, but only where other programs leave time for it. Other waits do not: with another
// processor small syncs look slow, and it would stay for good.
func TestLargeSyncs(t *testing.T) {
	for _, c := range []struct {
		available, waiting, large float64
		want                      int
	}{{1.3, 0.25, 0.25, 2}, {1.3, 0.4, 0.1, 1}, {0.7, 0.25, 0.25, 1}, {1.3, 1.2, 0.5, 2}} {
		p := processors{max: 2, free: 2, largeSyncs: c.large}
		p.sampleCPU(0.6, c.available)
		p.sampleDiskWaits(c.waiting)
		if n := p.count(); n != c.want {
			t.Errorf("%+v: %d processors", c, n)
		}
	}
}

func TestBackgroundWorkKeepsTwoProcessors(t *testing.T) {
	p := processors{max: 2, free: 1}
	sample := func(available float64, ran bool) int {
		p.sampleCPU(0.9, available)
		p.sampleBackground(ran)
		return p.count()
	}
	if n := sample(1.4, true); n != 1 {
		t.Errorf("%d processors after a short flush", n)
	}
	if n := sample(1, true); n != 1 {
		t.Errorf("%d processors on one core", n)
	}
	for i := range backgroundSamples + 1 {
		if n := sample(1.4, i == 0); (n == 2) != (i < backgroundSamples) {
			t.Errorf("%d processors, %d samples after a flush", n, i)
		}
	}
}
