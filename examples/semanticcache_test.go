//go:build e2e

package examples_test

import (
	"crypto/sha256"
	"fmt"
	"os/exec"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"redoubt/test/nodetest"
)

// cacheProgram is the path of the example semanticcache.
type cacheProgram string

// run calls the program with the addresses of some nodes, and returns what it has printed.
func (c cacheProgram) run(nodes []process, args ...string) (string, error) {
	var addresses []string
	for _, p := range nodes {
		addresses = append(addresses, p.Addr)
	}
	out, err := exec.Command(string(c),
		append([]string{"-nodes", strings.Join(addresses, ",")}, args...)...).CombinedOutput()
	return strings.TrimSpace(string(out)), err
}

// question returns a question that is far from those of other numbers.
func question(i int) string { return fmt.Sprintf("What is %x?", sha256.Sum256(fmt.Append(nil, i))) }

func TestSemanticCache(t *testing.T) {
	nodetest.ReadSources(t, "semanticcache")
	cache := cacheProgram(nodetest.BuildCommand(t.TempDir(), "examples/semanticcache", ""))
	nodes := startNodes(t, nodetest.Build(t.TempDir(), ""))
	first := leader(t, nodes)
	nodes[0], nodes[first] = nodes[first], nodes[0] // the program tries the leader first
	if out, err := cache.run(nodes, "put", "What is the capital of France?", "Paris"); err != nil {
		t.Fatal(out, err)
	}

	// The leader is killed by the writer that has the middle entry, while the other writers are busy.
	const entries = 60
	var next atomic.Int64
	var writers sync.WaitGroup
	for range 4 {
		writers.Go(func() {
			for i := int(next.Add(1)); i <= entries; i = int(next.Add(1)) {
				if out, err := cache.run(nodes, "put", question(i), fmt.Sprint(i)); err != nil {
					t.Errorf("put %d: %s: %v", i, out, err)
				}
				if i == entries/2 {
					nodes[0].Kill()
				}
			}
		})
	}
	writers.Wait()

	const miss = "no similar question is cached"
	for _, survivor := range nodes[1:] {
		expect := func(want string, args ...string) {
			if got, _ := cache.run([]process{survivor}, args...); got != want {
				t.Errorf("node %d: %q: %s, want %s", survivor.ID, args, got, want)
			}
		}
		for i := 1; i <= entries; i++ {
			expect(fmt.Sprint(i), "get", question(i))
		}
		expect("Paris", "get", "what is the capital of france")
		expect(miss, "get", "How do bees make honey?")
		expect(miss, "-model", "other-1.5", "get", "What is the capital of France?")
	}

	if out, err := cache.run(nodes, "-ttl", "1ms", "put", "What is the capital of France?", "Paris"); err != nil {
		t.Fatal(out, err)
	}
	nodetest.Eventually(t, "the entry expires", func() bool {
		got, _ := cache.run(nodes, "get", "What is the capital of France?")
		return got == miss
	})
}
