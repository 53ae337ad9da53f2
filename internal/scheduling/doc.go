// Package scheduling adapts Go's scheduler to a node that shares a few processors with other nodes and with
// its clients. The program calls Start, unless --scheduling is "no". Programs that embed a node do not: their
// scheduler is their own, and the other functions of this package then cost next to nothing.
//
// Go runs goroutines on GOMAXPROCS processors. A goroutine that waits in a system call, as for a sync of the
// log, keeps its processor until the runtime's monitor thread takes it away. While a program works, that
// thread wakes up every 20 microseconds. Five adaptations reduce what this costs. The figures are of SETs on
// three nodes with two processors, the clients included; docs/PERFORMANCE.md has the method.
//
// # Coarse timers for the monitor thread
//
// The kernel may delay the monitor's wakeups by up to 10 ms (its timer slack), so that it hardly runs. This
// takes 5 to 17 % less CPU time, and another 3 to 13 % of throughput. The slack of a thread comes from its
// parent, and the monitor starts before main: the program has to execute itself once more, in the same
// process. See timers_linux.go.
//
// # A processor for each disk wait
//
// With a monitor that rarely runs, goroutines that wait for the disk would keep others from running: GETs of
// cold keys fell to a fourth on a disk with 2 ms a read. Files opened through CountDiskWaits therefore count
// how long reads and syncs take, and GOMAXPROCS grows by the number of goroutines that wait on average. On a
// disk with 0.3 ms a read this serves three times as many GETs of cold keys, and twice as many SETs. Small syncs
// count from a millisecond on. Large syncs get a processor early if the machine has time left, so that one node
// receives large values while it syncs the last ones: 15 % more SETs of 16 KB. See diskwait.go.
//
// # Processors that others use are left to them
//
// Where other programs keep processors busy, Go wakes threads for goroutines that the running thread would
// have reached sooner. Five times a second GOMAXPROCS is set to the number of processors that other programs
// leave free. This takes up to 50 % less CPU time; a single node went from 0.6 to 1.0 times the speed of
// Redis. See processors.go.
//
// # A processor for long work
//
// Go lets a goroutine run for 10 ms and more at a time. Writing a buffer to the state takes longer than that,
// and with one processor all clients waited for it. GOMAXPROCS is one higher between BeginLongWork and
// EndLongWork. The longest SETs beside such work take 40 to 60 ms instead of 80 to 150, and there are 10 to
// 20 % more SETs of cold keys. See longwork.go.
//
// # Turns for work that can wait
//
// Where the cores are taken, a thread more has to share one, in the kernel's slices of up to 4 ms. So snapshots and
// compactions get no processor of their own, and call Yield a few times in a millisecond. On a single processor that
// also lets goroutines run which wait for a socket, as runtime.Gosched does not. The applier does so every 5 ms: with
// a bulk load or much to evict, the goroutines of the log wake each other and the processor is never idle. Other clients then wait
// for some 0.1 s instead of seconds. See yield.go.
package scheduling
