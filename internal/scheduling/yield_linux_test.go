package scheduling

import (
	"os"
	"runtime"
	"slices"
	"sync/atomic"
	"testing"
)

// TestYieldToSockets: long work on the only processor lets others have their input within a few turns. With
// runtime.Gosched they would wait for Go's monitor, which looks every 10 ms. Single bytes take that long anyway,
// when the kernel stops the reader's thread in a system call.
func TestYieldToSockets(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	defer awaitPoller.Store(nil)
	yieldToSockets()
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	defer w.Close()
	var received atomic.Int32
	go func() {
		for buffer := make([]byte, 1); ; received.Add(1) {
			if _, err := r.Read(buffer); err != nil {
				return
			}
		}
	}()
	var steps Steps
	turns := make([]int, 100)
	for i := range turns {
		if _, err := w.WriteString("x"); err != nil {
			t.Fatal(err)
		}
		before := steps
		for int(received.Load()) <= i {
			steps.Take()
		}
		turns[i] = int(steps-before) / stepsOfTurn
	}
	slices.Sort(turns)
	if median := turns[len(turns)/2]; median > 3 {
		t.Errorf("a byte is read after %d turns", median)
	}
}
