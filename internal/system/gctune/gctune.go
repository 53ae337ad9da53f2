// Package gctune tunes Go's garbage collector to a node's memory budget: see
// docs/internals/design/memory.md#process-memory.
package gctune

import (
	"context"
	"math"
	"os"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"time"

	"redoubt/internal/system/await"
	"redoubt/internal/system/memory"
)

const (
	// gcPercentMax is the highest GOGC that Run sets, and gcPercentDefault is Go's default.
	gcPercentMax, gcPercentDefault = 1000, 100
	// Between collections the heap may grow by gcMinGrowth bytes, or by 1/gcGrowthPart of the live bytes above gcExempt
	// if that is more. Beyond gcLargeGrowth it grows by only 1/gcLargePart, since cached rows are cheap to mark.
	gcMinGrowth, gcGrowthPart, gcExempt = 64 << 20, 3, 320 << 20
	gcLargeGrowth, gcLargePart          = 128 << 20, 10
	// A small heap may double, by at most gcSmallGrowth bytes, as long as it stays within both gcSmallHeap and
	// 1/gcSmallPart of the machine's memory.
	gcSmallHeap, gcSmallPart, gcSmallGrowth = 256 << 20, 8, 128 << 20

	// headroomMin is what the memory limit leaves above a small live heap, for garbage and for the runtime itself.
	// programBytes is left to the pages of the executable, which the kernel would otherwise evict and read in turns.
	headroomMin, programBytes = 32 << 20, 24 << 20

	gcInterval = 100 * time.Millisecond
	liveHeap   = "/gc/heap/live:bytes"
	allocated  = "/gc/heap/allocs:bytes"

	// A process is idle when it has allocated less than idleBytes in idleSamples intervals.
	idleBytes, idleSamples = 4 << 20, 20
	// With a heap below smallHeap bytes, the period is smallHeapSamples intervals. There is little memory to release,
	// and faulting it in again would slow down every burst of requests that follows a short pause.
	smallHeap, smallHeapSamples = 256 << 20, 150
)

// Run adjusts GOGC and the memory limit to the live heap until ctx is done. budget is the maximum size of the caches
// and buffers. GOGC and GOMEMLIMIT in the environment take precedence.
//
// By default Go collects when the heap has doubled. A node with little data would then collect several times a second,
// and a node with much data would need twice its size; a large heap may grow by a tenth to a fifth instead. More
// headroom gains little, because the page faults of fresh memory cost nearly as much as the collections that they save.
//
// Go would keep the headroom indefinitely, so Run returns it to the operating system when the node becomes idle.
func Run(ctx context.Context, budget int64) {
	percentIsSet, limitIsSet := os.Getenv("GOGC") != "", os.Getenv("GOMEMLIMIT") != ""
	sample := []metrics.Sample{{Name: liveHeap}, {Name: allocated}}
	var idle idleDetector
	ticker := time.NewTicker(gcInterval)
	defer ticker.Stop()
	percent := gcPercentDefault
	limit := int64(math.MaxInt64)
	available := memory.Available()
	for {
		metrics.Read(sample)
		live := sample[0].Value.Uint64()
		// Changing GOGC briefly stops the world, so ignore small differences.
		if p := gcPercent(live, available); !percentIsSet && (p*10 < percent*9 || p*10 > percent*11) {
			debug.SetGCPercent(p)
			percent = p
		}
		if l := memoryLimit(budget, live, available); !limitIsSet && l != limit {
			debug.SetMemoryLimit(l)
			limit = l
		}
		if idle.becameIdle(sample[1].Value.Uint64(), live) {
			debug.FreeOSMemory()
		}
		if !await.Receive(ctx, ticker.C) {
			return
		}
	}
}

// idleDetector notices when a process stops allocating.
type idleDetector struct {
	samples int
	// The total bytes allocated at the start of the current period, and at the start of the last idle phase.
	periodStart, idleStart uint64
}

// becameIdle is called once per interval with the total bytes allocated and the live bytes. It returns true once when
// the process has become idle after work that may have left much garbage.
func (r *idleDetector) becameIdle(allocated, live uint64) bool {
	r.samples++
	if r.samples < idleSamples || live < smallHeap && r.samples < smallHeapSamples {
		return false
	}
	idle := allocated-r.periodStart < idleBytes*uint64(r.samples)/idleSamples && allocated-r.idleStart > gcMinGrowth
	r.samples = 0
	r.periodStart = allocated
	if idle {
		r.idleStart = allocated
	}
	return idle
}

// gcPercent returns the GOGC value for a heap with the given live bytes. available is the usable memory, or 0 if
// unknown.
func gcPercent(live uint64, available int64) int {
	small := min(gcSmallHeap, uint64(available)/gcSmallPart)
	growth := max(min((live-min(live, gcExempt))/gcGrowthPart, gcLargeGrowth), live/gcLargePart, gcMinGrowth,
		min(live, gcSmallGrowth, small-min(live, small)))
	return int(min(100*growth/max(live, 1), gcPercentMax)) // live is 0 before the first collection
}

// memoryLimit returns Go's soft memory limit. It is a quarter above the budget, so that the copies of a large request
// do not accumulate. If the live heap exceeds that, the limit rises with it, or the collector would run continuously.
// The limit always stays below the available memory (0 if unknown), to avoid an OOM kill.
func memoryLimit(budget int64, live uint64, available int64) int64 {
	limit := max(budget+budget/4, int64(live+max(live/8, headroomMin)))
	if available > 0 {
		limit = min(limit, ceiling(available))
	}
	return limit
}

// ceiling returns the highest memory limit for the available memory.
func ceiling(available int64) int64 {
	return min(available/5*4, max(available-outsideHeap, available/2))
}

// Exhausted reports whether more bytes would bring the live heap so close to the highest memory limit that the
// collector runs almost continuously. It may collect garbage.
func Exhausted(more int64) bool {
	if !isExhausted(liveBytes()+more, memory.Usable()) {
		return false
	}
	runtime.GC() // the last collection may have seen an earlier large reply
	return isExhausted(liveBytes()+more, memory.Usable())
}

func isExhausted(live, available int64) bool {
	limit := ceiling(available)
	return available > 0 && live > limit-min(limit/8, headroomMin)
}

func liveBytes() int64 {
	sample := []metrics.Sample{{Name: liveHeap}}
	metrics.Read(sample)
	return int64(sample[0].Value.Uint64())
}
