// Package bounds measures the memory and work that each command uses, and checks them against the cost it was charged
// and the limits in docs/internals/design/execution.md#resource-limits.
//
// Test cases are generated from the command table. A new command needs changes here only if it is internal or
// introduces a new kind of argument or value, in which case the test says so.
//
//	values_test.go    large values of each type, in two shapes
//	template_test.go  command templates that scale to values of any size
//	syntax_test.go    derives templates from command syntax; internal_test.go covers internal commands
//	choose_test.go    tries all templates on small values, and picks the most expensive
//	forms_test.go     alone, in MULTI, in a script, in ONCE
//	replica_test.go   a state machine; heap_test.go measures its memory
//	bounds_test.go    the main test and its assertions
//	routed_test.go    the same bound on memory for a node that forwards the calls to another shard
//	growth_test.go    checks how work grows with data size; growths_test.go lists the permitted growth
//
// To run all cases for one command and print the measurements:
//
//	REDOUBT_TEST_LONG=1 go test ./test/suites/bounds -v -run 'TestBounds/^LPOP$'
package bounds

import (
	"flag"
	"fmt"
	"os"
	"strings"
	"syscall"
	"testing"
)

var (
	halvings = flag.Uint("bounds.halvings", 7, "how often the bounds and the values are halved; 0 is the full size")
	duration = flag.Duration("bounds.for", 0,
		"run all cases, in a random order, for at most this long, and check CPU time")
	seed = flag.Uint64("bounds.seed", 1, "of that order")
)

// The bounds of a node with the least memory. They are repeated here, so that nobody raises one by accident.
func unitBytes() int64 { return 128 << 20 >> *halvings }
func unitCost() int64  { return 200_000_000 >> *halvings }

// requestBytes is the size of a large request, with what its arguments take besides their text.
func requestBytes() int64 { return unitBytes() / 4 }

// valueBytes is the size of a large value. A call that keeps all of it is far above heapMax.
func valueBytes() int64 { return 5 * unitBytes() }

// stopsTheWorld makes the collector run while nothing else does: see heapMeter.
const stopsTheWorld = "gcstoptheworld=2"

// TestMain starts the program anew with stopsTheWorld, which the runtime reads only at its start.
func TestMain(m *testing.M) {
	if debug := os.Getenv("GODEBUG"); !strings.Contains(debug, stopsTheWorld) {
		program, err := os.Executable()
		if err == nil {
			err = os.Setenv("GODEBUG", strings.TrimPrefix(debug+","+stopsTheWorld, ","))
		}
		if err == nil {
			err = syscall.Exec(program, os.Args, os.Environ())
		}
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	m.Run()
}
