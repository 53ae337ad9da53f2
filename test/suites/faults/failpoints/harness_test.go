//go:build e2e

// Package failpoints_test injects a crash, an error or a delay at each failpoint in turn while clients write to a
// three-node cluster. It then checks that every acknowledged write was applied exactly once, and that no rejected write
// was applied.
package failpoints_test

import (
	"bytes"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"

	_ "redoubt/internal/operator/cli"

	"redoubt/test/nodetest"
	"redoubt/test/ports"
	"redoubt/test/tier"
)

var build = sync.OnceValue(func() string { return nodetest.Build(nodetest.BuildDir, "failpoints") })

// failpointProgram skips the test below the third tier, because the build tag recompiles the whole program.
func failpointProgram(t *testing.T) string {
	t.Helper()
	tier.Long(t)
	return build()
}

func TestMain(m *testing.M) {
	nodetest.MostlyWaiting()
	dir, err := os.MkdirTemp("", "redoubt-failpoints")
	if err != nil {
		panic(err)
	}
	nodetest.BuildDir = dir
	code := m.Run()
	os.RemoveAll(dir)
	os.Exit(code)
}

// TestUnit runs the unit tests of internal/system/failpoint, which need the build tag.
func TestUnit(t *testing.T) {
	t.Parallel()
	nodetest.ReadSources(t, "../../../../internal/system/failpoint")
	if out, err := exec.Command("go", "test", "-tags", "failpoints",
		"redoubt/internal/system/failpoint").CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
}

// TestNothingInReleases checks that a binary built without the tag contains no failpoints.
func TestNothingInReleases(t *testing.T) {
	t.Parallel()
	binary := failpointProgram(t)
	has := func(binary string) bool {
		program, err := os.ReadFile(binary)
		if err != nil {
			t.Fatal(err)
		}
		return bytes.Contains(program, []byte("internal/system/failpoint/on.go"))
	}
	if has(nodetest.Build(t.TempDir(), "")) {
		t.Error("there are failpoints in a release")
	}
	if !has(binary) {
		t.Error("no failpoint is found in a binary that has them: this test looks for the wrong thing")
	}
}

// process is one node.
type process struct{ *nodetest.Process }

// newProcess prepares a node without starting it.
func newProcess(t *testing.T, id int, args ...string) *process {
	t.Helper()
	return &process{nodetest.NewProcess(t, failpointProgram(t), id, ports.Failpoints.Free(t), args...)}
}

// launch starts the process with the given points armed, without waiting until it answers.
func (p *process) launch(points ...string) {
	p.T.Helper()
	p.Env = []string{"REDOUBT_FAILPOINTS=" + strings.Join(points, ",")}
	p.Launch()
}

// arm sets the action of a point in a running process. The process may end before it replies.
func (p *process) arm(point, action string) {
	p.T.Helper()
	_, err := p.DoInTime(append([]string{"DEBUG", "FAILPOINT", point}, strings.Fields(action)...)...)
	if refusal, ok := err.(nodetest.ReplyError); ok {
		p.T.Fatalf("arm %s: %v", point, refusal)
	}
}

// point returns one failpoint, or the zero value if the process has ended.
func (p *process) point(name string) nodetest.Failpoint {
	if !p.Running() {
		return nodetest.Failpoint{}
	}
	for _, f := range p.Failpoints() {
		if f.Name == name {
			return f
		}
	}
	return nodetest.Failpoint{}
}

// logged reports whether the present run of the process, or the last one, has logged a text.
func (p *process) logged(text string) bool { return strings.Contains(p.LastOutput(), text) }

// awaitLogged waits until one of the nodes has logged a text. A goroutine of its own writes the log, so a line may come
// later than a reply that follows it.
func awaitLogged(t *testing.T, text string, nodes ...*process) {
	t.Helper()
	nodetest.Eventually(t, "a node logs: "+text, func() bool {
		return slices.ContainsFunc(nodes, func(p *process) bool { return p.logged(text) })
	})
}

// field returns a numeric field of RAFT STATUS, or 0.
func (p *process) field(name string) int {
	n, _ := strconv.Atoi(p.RaftField(name))
	return n
}
