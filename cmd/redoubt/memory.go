package main

import (
	"context"
	"fmt"
	"math"
	"os"
	"runtime/debug"
	"runtime/metrics"
	"time"

	"redoubt/internal/memory"
)

const (
	// The heap may grow by GOGC percent of what is in use before garbage is collected: up to gcPercentMax here,
	// gcPercentDefault in Go.
	gcPercentMax, gcPercentDefault = 1000, 100
	// It may always grow by gcMinGrowth bytes, and by a part of what is in use beyond gcExempt.
	gcMinGrowth, gcGrowthPart, gcExempt = 64 << 20, 3, 320 << 20
	// While it stays within gcSmallHeap, and within a part of the machine's memory, it may double, but by gcSmallGrowth at most.
	gcSmallHeap, gcSmallPart, gcSmallGrowth = 384 << 20, 8, 128 << 20

	gcInterval = 100 * time.Millisecond
	liveHeap   = "/gc/heap/live:bytes"
	allocated  = "/gc/heap/allocs:bytes"

	// A process is at rest when it has allocated less than restBytes in restLooks intervals.
	restBytes, restLooks = 4 << 20, 20
	// With a heap of less than smallHeap bytes it takes smallHeapLooks intervals. There is little to give back, and taking it
	// again would slow down each burst of requests after a short pause.
	smallHeap, smallHeapLooks = 256 << 20, 150
)

// memoryLeast is what a node needs under load, with the smallest caches.
const memoryLeast = 480 << 20

// lowMemory returns a warning if the system may end the process under load: if less memory is available (0: unknown)
// than caches and buffers may take, or any node.
func lowMemory(available, most int64) string {
	need := max(most, memoryLeast)
	if available == 0 || available >= need {
		return ""
	}
	return fmt.Sprintf("the system may end this node under load: it has %d MB of memory and may need %d MB; give it more, or lower --cache-bytes if that is set",
		available>>20, need>>20)
}

// tuneGC sets how far the heap may grow before garbage is collected, as long as ctx lasts. By default Go
// collects when the heap has doubled. That is too often for a node with little data, several times a second,
// and too late for one with much: its heap may grow by an eighth to a third. More room gains little, because the kernel provides
// fresh memory page by page, which costs nearly as much as the collections that it saves. It also sets memoryLimit by the
// most bytes that caches and buffers take. GOGC and GOMEMLIMIT in the environment take precedence.
//
// Go would keep that room for good. When the node comes to rest, the system gets it back.
func tuneGC(ctx context.Context, most int64) {
	percentIsSet, limitIsSet := os.Getenv("GOGC") != "", os.Getenv("GOMEMLIMIT") != ""
	sample := []metrics.Sample{{Name: liveHeap}, {Name: allocated}}
	var rest rest
	ticker := time.NewTicker(gcInterval)
	defer ticker.Stop()
	percent, limit, available := gcPercentDefault, int64(math.MaxInt64), memory.Available()
	for {
		metrics.Read(sample)
		live := sample[0].Value.Uint64()
		// A change stops all goroutines for a moment.
		if p := gcPercent(live, available); !percentIsSet && (p*10 < percent*9 || p*10 > percent*11) {
			debug.SetGCPercent(p)
			percent = p
		}
		if l := memoryLimit(most, live, available); !limitIsSet && l != limit {
			debug.SetMemoryLimit(l)
			limit = l
		}
		if rest.begins(sample[1].Value.Uint64(), live) {
			debug.FreeOSMemory()
		}
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return
		}
	}
}

// rest notices when a process stops allocating.
type rest struct {
	looks int
	// What had been allocated when these looks began, and when the last rest did.
	lately, rested uint64
}

// begins is called in each interval, with the bytes allocated so far and those in use. It is true once when the process has
// come to rest after work that may have left much garbage.
func (r *rest) begins(allocated, live uint64) bool {
	if r.looks++; r.looks < restLooks || live < smallHeap && r.looks < smallHeapLooks {
		return false
	}
	begins := allocated-r.lately < restBytes*uint64(r.looks)/restLooks && allocated-r.rested > gcMinGrowth
	if r.looks, r.lately = 0, allocated; begins {
		r.rested = allocated
	}
	return begins
}

// gcPercent returns by how many percent a heap with live bytes in use may grow. available is the memory there is; 0: unknown.
func gcPercent(live uint64, available int64) int {
	small := min(gcSmallHeap, uint64(available)/gcSmallPart)
	growth := max((live-min(live, gcExempt))/gcGrowthPart, gcMinGrowth, min(live, gcSmallGrowth, small-min(live, small)))
	return int(min(100*growth/max(live, 1), gcPercentMax)) // live is 0 before the first collection
}

// memoryLimit returns the memory at which the garbage collector works harder, and gives back what is free: a fourth
// more than most, so that the copies of a large request do not add up. If large requests take more than that, the limit
// is above them, since the collector would never stop otherwise. But it stays below what is available (0: unknown), where
// the system would end the process.
func memoryLimit(most int64, live uint64, available int64) int64 {
	limit := max(most+most/4, int64(live+live/8))
	if available > 0 {
		limit = min(limit, available/5*4)
	}
	return limit
}
