// Package scheduling tunes Go's scheduler for a node that has a slow disk or shares a few cores with other processes.
// The redoubt binary calls Start unless --scheduling is "no". Embedding applications keep control of their scheduler:
// without Start, the other functions cost almost nothing. See test/bench/README.md for measurements.
//
// In this package a "processor" is one of the runtime's GOMAXPROCS slots (a P).
//
// # The monitor thread
//
// In a busy process, the runtime's monitor thread (sysmon) wakes every 20 microseconds. When nodes and clients share a
// few cores, those wakeups consume much of the CPU time. Start allows the kernel to delay them by up to 10 ms.
// Threads that run goroutines must not share that delay, so it is reset on them periodically.
//
// # Disk waits
//
// A goroutine blocked in a system call keeps its processor until sysmon retakes it, so with a slow disk and few
// processors, reads of cold keys would barely overlap, and would stall all other clients. GOMAXPROCS therefore grows by
// the number of goroutines that wait in the files of CountDiskWaits. It never falls below its initial value.
//
// Waits count with their recent average. A random read first tries the page cache, so that it knows in advance whether
// it will block, and a burst of such reads adds its processors at once.
//
// # Yielding
//
// Go preempts a goroutine only after 10 ms, and polls the network only when no goroutine is runnable. On a single
// processor, a flush or compaction would therefore stall all clients. Background work calls Yield, which also runs
// goroutines that are waiting for a socket.
package scheduling
