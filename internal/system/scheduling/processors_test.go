package scheduling

import "testing"

func TestProcessorsFollowDiskWaits(t *testing.T) {
	const base = 2
	count, changes := base, 0
	p := processors{base: base, set: func(n int) {
		count = n
		changes++
	}}
	want := func(what string, from, to int) {
		t.Helper()
		if count < base+from || count > base+to {
			t.Errorf("%s: %d processors, want %d to %d more than %d", what, count, from, to, base)
		}
	}
	settle := func() {
		for range 50 {
			p.sample(0)
		}
		want("without waits", 0, 0)
	}
	p.sample(0.4)
	want("short syncs", 0, 0)
	p.sample(7.6)
	want("many syncs", 8, 8)
	p.sample(0)
	want("a pause", 7, 7)
	p.sample(1000)
	want("too many", maxDiskWaits, maxDiskWaits)
	settle()

	const burst = 16
	changes = 0
	for i := range burst {
		p.beginRead()
		if i+1 < burstMin {
			want("a few reads", 0, 0)
		} else {
			want("a burst of reads", i+1, i+5)
		}
	}
	if changes > 2 {
		t.Errorf("the burst has stopped the world %d times", changes)
	}
	for range burst {
		p.endRead()
	}
	p.sample(0)
	want("after the burst", burst, burst)
	p.sample(0)
	want("an interval later", 0, 0)
}
