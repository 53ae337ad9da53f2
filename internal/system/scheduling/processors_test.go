package scheduling

import "testing"

// Goroutines that wait for the disk have processors of their own, which are given back step by step.
func TestSampleDiskWaits(t *testing.T) {
	p := processors{base: 2}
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
