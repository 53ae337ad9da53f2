package bounds

import (
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"sync"
	"testing"
)

// heapMeter finds the peak of the live heap. It has the collector run whenever so much was allocated that the heap may
// be above a limit, and notes what has survived. The world stands still meanwhile and there is one processor, so the
// figures depend on what is allocated and not on time.
type heapMeter struct {
	mu          sync.Mutex
	base, limit int64
	peak        int64 // above base
	stopped     bool
}

// ballast keeps the heap above the size below which the collector does not run.
var ballast = make([]byte, 8<<20)

// heapUse is what a function has done to the heap.
type heapUse struct {
	// peak is at most what the function has kept at some moment. It is above the limit if the function has kept an
	// eighth more.
	peak      int64
	allocated int64
}

// countAllocations is a quick measureHeap without the peak, which can't be above what was allocated.
func countAllocations(_ int64, run func()) heapUse {
	before := allocatedBytes()
	run()
	return heapUse{allocated: allocatedBytes() - before}
}

// measureHeap measures the peak well enough to compare it with a limit.
func measureHeap(limit int64, run func()) heapUse {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	defer debug.SetGCPercent(debug.SetGCPercent(100))
	runtime.GC()
	runtime.GC() // a sync.Pool, and with it a closed replica, survives the first one
	m := &heapMeter{base: liveBytes(), limit: limit}
	m.collected()
	use := countAllocations(limit, run)
	m.mu.Lock()
	defer m.mu.Unlock()
	m.stopped, use.peak = true, m.peak
	runtime.KeepAlive(ballast)
	return use
}

// collected notes the result of a collection, and arranges the next one.
func (m *heapMeter) collected() {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.stopped {
		return
	}
	live := liveBytes()
	m.peak = max(m.peak, live-m.base)
	room := m.base + m.limit + m.limit/8 - live
	if m.peak > m.limit { // the figure is only for the report
		room = m.peak / 2
	}
	debug.SetGCPercent(int(max(100*room/live, 1)))
	runtime.SetFinalizer(new([32]byte), func(*[32]byte) { m.collected() })
}

// liveBytes returns what has survived the last collection.
func liveBytes() int64 { return readMetric("/gc/heap/live:bytes") }

// allocatedBytes returns what was allocated since the start.
func allocatedBytes() int64 { return readMetric("/gc/heap/allocs:bytes") }

func readMetric(name string) int64 {
	samples := []metrics.Sample{{Name: name}}
	metrics.Read(samples)
	return int64(samples[0].Value.Uint64())
}

func TestHeapMeter(t *testing.T) {
	const limit, piece = 4 << 20, 1 << 10
	for _, kept := range []int{limit / 10, limit * 9 / 10, limit * 12 / 10, 3 * limit} {
		use := measureHeap(limit, func() {
			pieces := make([][]byte, kept/piece)
			for i := range 10 * limit / piece { // garbage comes first, and the peak is short
				pieces[0] = make([]byte, piece)
				pieces[0][0] = byte(i)
			}
			for i := range pieces {
				pieces[i] = make([]byte, piece)
				runtime.Gosched() // the peak is shorter than a time slice, which the meter's finalizer may wait for
			}
			runtime.KeepAlive(pieces)
		})
		if use.peak > limit != (kept > limit) || use.allocated < 10*limit {
			t.Errorf("%d bytes were kept, with a limit of %d: %+v", kept, limit, use)
		}
	}
}
