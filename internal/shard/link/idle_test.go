//go:build unix

package link

import (
	"runtime"
	"syscall"
	"testing"
	"time"

	"redoubt/internal/shard"
)

// BenchmarkIdleWatch measures both ends of the watches among 30 idle shards. An iteration is one second.
func BenchmarkIdleWatch(b *testing.B) {
	const shards, watches = 30, 30 * 29
	used := func() (cpu time.Duration, memory uint64) {
		var usage syscall.Rusage
		var stats runtime.MemStats
		_ = syscall.Getrusage(syscall.RUSAGE_SELF, &usage)
		runtime.ReadMemStats(&stats)
		return time.Duration(usage.Utime.Nano() + usage.Stime.Nano()), stats.HeapAlloc + stats.StackInuse
	}
	var nodes []*fakeNode
	for i := range shards {
		nodes = append(nodes, newFakeNode(b, uint64(i+1)))
	}
	_, empty := used()
	for i, n := range nodes {
		n.adopt(shard.ID(i+1), mapOf(1, nodes...))
	}
	for _, n := range nodes {
		for i := range nodes {
			n.awaitUp(b, shard.ID(i+1), true)
		}
	}
	runtime.GC()
	before, linked := used()
	for b.Loop() {
		time.Sleep(time.Second)
	}
	after, _ := used()
	b.ReportMetric(float64((after-before).Microseconds())/float64(b.N*watches), "cpu-µs/watch/s")
	b.ReportMetric((float64(linked)-float64(empty))/watches, "B/watch")
}
