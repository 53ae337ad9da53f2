// Package memory determines how much memory the process may use, and whether it is running short.
package memory

import (
	"math"
	"os"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"sync"

	"github.com/KimMachineGun/automemlimit/memlimit"
)

// Available returns the memory of the machine, or the lowest limit of the process's cgroups. It returns 0 where the
// system does not say.
func Available() int64 {
	available, _ := memlimit.FromSystem() // 0 with an error
	if container, err := memlimit.FromCgroup(); err == nil && (available == 0 || container < available) {
		available = container
	}
	return int64(min(available, throttledFrom(os.DirFS("/"))))
}

// MinCache is the smallest cache that a node accepts.
const MinCache = 1 << 20

const (
	// ample is the memory from which caches and buffers have their usual sizes.
	ample = 480 << 20
	// fixed is what a process needs besides them: its code, the runtime, and room for garbage.
	fixed = 40 << 20
	// scaleDivisorMax bounds how far they shrink.
	scaleDivisorMax = 32
)

// Scale returns the size of a cache or buffer in a process with the available memory, which is 0 if unknown.
func Scale(usual, available int64) int64 {
	if available == 0 || available >= ample {
		return usual
	}
	return max(usual*(available-fixed)/(ample-fixed), usual/scaleDivisorMax)
}

const (
	// clientsPart is the part of the memory that clients get by default.
	clientsPart = 4
	// clientsMin is the smallest default, and clientsUnknown the one where the system does not say how much memory it
	// has.
	clientsMin, clientsUnknown = 32 << 20, 512 << 20
)

// limitAtStart is GOMEMLIMIT. The program changes Go's limit later.
var limitAtStart = debug.SetMemoryLimit(-1)

// ForClients returns the default for the memory of all clients of a node whose caches and buffers take planned bytes.
// GOMEMLIMIT counts as four fifths of the memory, as the limit that a node chooses does.
func ForClients(planned int64) int64 { return forClients(Available(), limitAtStart, planned) }

func forClients(available, limit, planned int64) int64 {
	available = usable(available, limit)
	if available == 0 {
		return clientsUnknown
	}
	return max(min(available/clientsPart, available/5*4-planned), clientsMin)
}

// usable returns the available memory, or less if Go's limit implies that.
func usable(available, limit int64) int64 {
	if limit < math.MaxInt64/2 && (available == 0 || limit/4*5 < available) {
		return limit / 4 * 5
	}
	return available
}

// Usable returns the memory that was available at the start, or less if GOMEMLIMIT implies that. It is 0 if unknown.
var Usable = sync.OnceValue(func() int64 { return usable(Available(), limitAtStart) })

// Short reports whether the heap, with its garbage, takes more than half of the memory. A single call may need another
// quarter.
func Short() bool {
	sample := []metrics.Sample{{Name: "/memory/classes/heap/objects:bytes"}}
	metrics.Read(sample)
	return Usable() > 0 && int64(sample[0].Value.Uint64()) > Usable()/2
}

// large is the size of a request for which MakeRoom may be worth a collection.
const large = 8 << 20

// inUse names the runtime metrics whose difference is the process's memory use, including garbage but excluding memory
// returned to the system.
var inUse = [2]string{"/memory/classes/total:bytes", "/memory/classes/heap/released:bytes"}

// MakeRoom collects garbage if a request of this size could exceed the available memory. A request is copied several
// times: from the connection, into the log and into the state. The collector would otherwise start too late.
func MakeRoom(size int) {
	const copies = 4
	if size < large {
		return
	}
	available := Available()
	if available == 0 {
		return
	}
	sample := []metrics.Sample{{Name: inUse[0]}, {Name: inUse[1]}}
	metrics.Read(sample)
	if used := sample[0].Value.Uint64() - sample[1].Value.Uint64(); int64(used)+copies*int64(size) > available/5*4 {
		runtime.GC()
	}
}
