// Package scheduling adapts Go's scheduler to a node that has a slow disk, or that shares a few cores with other
// programs. The redoubt program calls Start unless --scheduling is "no". Programs that embed a node keep control of
// their scheduler; without Start, the other functions of this package cost almost nothing. test/bench/README.md has the
// measured effects.
//
// A "processor" in this package is one of the GOMAXPROCS slots on which Go runs goroutines.
//
// # The monitor thread
//
// While a program is busy, the runtime's monitor thread wakes up every 20 microseconds. Where nodes and clients share a
// few cores, those wakeups take a large part of the CPU time. Start lets the kernel delay them by up to 10 ms.
//
// # Disk waits
//
// A goroutine that blocks in a system call keeps its processor until the runtime's monitor thread takes the processor
// away. With a slow disk and few processors, reads of cold keys then overlap very little. Files opened through
// CountDiskWaits measure the time spent in reads and syncs, and GOMAXPROCS grows by the average number of blocked
// goroutines. Large syncs earn a processor sooner, so that a node can receive large values while it syncs earlier ones.
//
// # Shared cores
//
// When other programs keep cores busy, waking a second thread for a goroutine takes longer than running the goroutine
// on the current thread. Five times a second, the package therefore compares GOMAXPROCS with the number of cores that
// other programs leave idle, and changes it if they differ. During flushes and compactions it keeps two processors,
// unless the other programs leave it only one core.
//
// # Yielding
//
// Go preempts a goroutine only after 10 ms, and polls the network only when no goroutine is runnable. On a single
// processor, a flush or a compaction would therefore stall all clients. Background work calls Yield, which also runs
// the goroutines that wait for a socket.
package scheduling
