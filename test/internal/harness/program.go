package harness

import (
	"strings"
	"testing"

	"redoubt/test/nodetest"
)

// Binary is the program under test. It is empty in a suite of scenarios: see nodetest.Invocation.
var Binary string

// Run runs a redoubt command and returns its output.
func Run(args ...string) (string, error) {
	return nodetest.Invocation{Program: Binary, Args: args}.CombinedOutput()
}

// MustRun is Run for a command that must succeed.
func MustRun(t *testing.T, args ...string) string {
	t.Helper()
	out, err := Run(args...)
	if err != nil {
		t.Fatalf("redoubt %s: %v\n%s", strings.Join(args, " "), err, out)
	}
	return out
}
