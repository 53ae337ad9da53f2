package scheduling

import (
	"os"
	"runtime"
	"sync/atomic"
	"testing"
)

// TestYieldToSockets: long work on the only processor lets others have their input within a few turns. With
// runtime.Gosched they would wait for Go's monitor, which looks every 10 ms.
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
	for sent := int32(1); sent <= 100; sent++ {
		if _, err := w.WriteString("x"); err != nil {
			t.Fatal(err)
		}
		for taken := 0; received.Load() < sent; taken++ {
			if taken > 100*stepsOfTurn {
				t.Fatalf("byte %d is not read", sent)
			}
			steps.Take()
		}
	}
}
