package behaviour

import (
	"flag"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"redoubt/test/nodetest"
)

var runKnown = flag.Bool("shapes.known", false, "run the known failures like all other tests")

// knownFailure is a test that the product does not pass in some shape.
type knownFailure struct {
	test    string  // the full name, with * in place of the shape
	shape   shape   // in which it always fails
	symptom string  // a part of its output there
	flaky   []shape // in which it fails by chance, for the same reason
}

// knownFailures is the only list of its kind. Whoever mends a fault deletes its entry.
var knownFailures = []knownFailure{}

func (k knownFailure) nameIn(s shape) string { return strings.Replace(k.test, "*", string(s), 1) }

// skipKnownFailure leaves a test that is known to fail to TestKnownFailures.
func skipKnownFailure(t *testing.T) {
	t.Helper()
	for _, k := range knownFailures {
		isThis := func(s shape) bool { return k.nameIn(s) == t.Name() }
		if !*runKnown && (isThis(k.shape) || slices.ContainsFunc(k.flaky, isThis)) {
			t.Skip("a known failure: use -shapes.known")
		}
	}
}

// TestKnownFailures demands that each known failure still fails, and in the known way. Each runs in a process of its
// own, since a test that fails takes its parents with it.
func TestKnownFailures(t *testing.T) {
	nodetest.SkipIfShort(t)
	t.Parallel()
	for _, k := range knownFailures {
		t.Run(k.nameIn(k.shape), func(t *testing.T) {
			t.Parallel()
			var err error
			for range 3 { // a lucky schedule, such as an election, can hide a fault once
				err = k.reproduce()
				if err == nil {
					return
				}
			}
			t.Error(err)
		})
	}
}

// reproduce runs the test, and returns nil if it fails in the known way.
func (k knownFailure) reproduce() error {
	name := k.nameIn(k.shape)
	child := exec.Command(os.Args[0], "-shapes.known", "-shapes.all",
		"-test.run=^"+strings.ReplaceAll(name, "/", "$/^")+"$")
	child.Env = append(os.Environ(), "REDOUBT_BIN="+program())
	out, err := child.CombinedOutput()
	switch {
	case err == nil:
		return fmt.Errorf("%s passes, or does not exist: delete it from knownFailures", name)
	case !strings.Contains(string(out), "--- FAIL: "+name+" ") || !strings.Contains(string(out), k.symptom):
		return fmt.Errorf("%s does not fail with %q: %w\n%s", name, k.symptom, err, out)
	}
	return nil
}
