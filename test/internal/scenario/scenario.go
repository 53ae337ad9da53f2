// Package scenario runs a test's nodes and tools inside the test's own process, on the fake clock of testing/synctest.
// They start from the real command line, and only their osenv.Env is simulated. The flag -processes runs the same tests
// on real processes.
//
// The fake clock advances only when every goroutine is blocked, so waiting is free and computing takes no time. Go
// still schedules the goroutines, so a run is not reproducible.
package scenario

import (
	"flag"
	"fmt"
	"hash/crc32"
	"os"
	"runtime"
	"runtime/debug"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"redoubt/test/nodetest"
)

var processes = flag.Bool("processes", false, "run the scenarios on real processes and the real clock")

// Main is the TestMain of a suite of scenarios. The program is built only if a test starts a real process.
func Main(m *testing.M) {
	nodetest.MostlyWaiting()
	dir, err := os.MkdirTemp("", "redoubt-test")
	if err != nil {
		panic(err)
	}
	defer os.RemoveAll(dir)
	nodetest.BuildDir = dir
	m.Run()
}

// Run is Simulate, or with -processes a parallel test on real processes.
func Run(t *testing.T, body func(t *testing.T)) {
	t.Helper()
	if *processes {
		t.Parallel()
		body(t)
		return
	}
	Simulate(t, body)
}

// gcPercent trades memory for CPU time. A simulation has a small heap, and starting nodes makes much garbage.
const gcPercent = 400

// exclusive admits one simulation at a time. The sync.Pools of the product and of Pebble hold channels, and a channel
// must not leave the bubble that made it.
var exclusive sync.Mutex

// Simulate runs body with simulated machines as the backend of package nodetest. body must not call t.Run or
// t.Parallel. The test fails if a goroutine outlives it.
func Simulate(t *testing.T, body func(t *testing.T)) {
	t.Helper()
	exclusive.Lock()
	defer exclusive.Unlock()
	// The goroutines mostly run in turn, so a second thread would spend its time looking for work.
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	defer debug.SetGCPercent(debug.SetGCPercent(gcPercent))
	emptyPools()
	defer emptyPools()
	dog := startWatchdog(t.Name())
	defer dog.stop()

	w := &world{scratch: t.TempDir(), seed: uint64(crc32.ChecksumIEEE([]byte(t.Name())))}
	defer nodetest.Simulate(w)()
	defer func() {
		switch p := recover(); {
		case p == nil:
		case !strings.Contains(fmt.Sprint(p), "main bubble goroutine has exited"):
			panic(p)
		case !t.Failed() && !w.crashed.Load():
			t.Errorf("goroutines have leaked:\n%s", strings.Join(dog.stacks(), "\n\n"))
		}
	}()
	today := time.Now()
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(time.Until(today)) // the clock begins in 2000, but the times of files are real
		t.Cleanup(dog.feed())
		w.open()
		t.Cleanup(w.close)
		body(t)
	})
}

// emptyPools relies on a sync.Pool keeping an item through at most one collection.
func emptyPools() {
	runtime.GC()
	runtime.GC()
}
