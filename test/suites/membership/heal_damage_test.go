package membership_test

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"redoubt/test/internal/harness"
	"redoubt/test/internal/scenario"
	"redoubt/test/nodetest"
	"redoubt/test/tier"
)

// fileKinds has a pattern for each kind of file in a data directory.
var fileKinds = []string{
	"NODE", "STATE", "log/ACKED", "log/*.log", "log/*.kept", "log/*.sst", "log/MANIFEST-*", "log/OPTIONS-*",
	"log/marker.manifest.*", "log/marker.format-version.*", "state-*/*.sst", "state-*/MANIFEST-*", "state-*/OPTIONS-*",
	"state-*/marker.manifest.*", "state-*/marker.format-version.*", "snapshots/*/*.sst", "snapshots/*/MANIFEST-*",
}

// injury is one way to damage all files of a kind.
type injury struct {
	files, how string
	running    bool
}

func allInjuries() (all []injury) {
	for _, files := range fileKinds {
		for _, how := range []string{"flip", "truncate", "delete"} {
			if how == "delete" || !strings.Contains(files, "marker") { // markers are empty
				all = append(all, injury{files, how, false}, injury{files, how, true})
			}
		}
	}
	return all
}

// inflict changes files in place, so that a node which has them open is affected. A second flip undoes the first.
func (i injury) inflict(t *testing.T, dir string) {
	t.Helper()
	paths, err := filepath.Glob(filepath.Join(dir, i.files))
	if err != nil || len(paths) == 0 {
		t.Fatalf("no file matches %s: %v", i.files, err)
	}
	for _, path := range paths {
		if err := i.inflictOn(path); err != nil && !errors.Is(err, os.ErrNotExist) { // a running node removes files
			t.Fatal(err)
		}
	}
}

func (i injury) inflictOn(path string) error {
	if i.how == "delete" {
		return os.RemoveAll(path)
	}
	data, err := os.ReadFile(path)
	if err != nil || len(data) == 0 {
		return err
	}
	at := min(len(data)/2, 20)
	if i.how == "truncate" {
		return os.Truncate(path, int64(at))
	}
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	_, err = f.WriteAt([]byte{data[at] ^ 1}, int64(at))
	return errors.Join(err, f.Close())
}

// newClusterToDamage starts three self-healing nodes, whose "key" has the value "truth".
func newClusterToDamage(t *testing.T) harness.Nodes {
	t.Helper()
	c := harness.StartCluster(t, "--self-heal", "--min-free-disk", "0")
	c.AwaitNewestVersion(t)
	c[0].MustDo("SET", "key", "truth")
	for _, p := range c {
		awaitSound(p)
	}
	return c
}

// caughtUp matches INFO of a node that no longer relays its clients.
var caughtUp = regexp.MustCompile(`raft_staleness_ms:\d{1,3}\r`)

// awaitSound waits until the node itself has a state without damage, and votes.
func awaitSound(p *harness.Node) {
	p.T.Helper()
	nodetest.Eventually(p.T, fmt.Sprintf("node %d is sound", p.ID), func() bool {
		if !p.Running() {
			p.T.Fatalf("node %d has exited", p.ID)
		}
		info, _ := p.Do("INFO", "raft")
		if !caughtUp.MatchString(fmt.Sprint(info)) {
			return false
		}
		value, _ := p.Do("GET", "key")
		_, err := p.Do("RAFT", "VERIFY")
		return err == nil && value == "truth"
	})
	p.AwaitVoters(1, 2, 3)
}

func dirsSetAside(p *harness.Node) []string {
	dirs, _ := filepath.Glob(filepath.Join(p.Dir, "set-aside", "*")) // the pattern is valid
	return dirs
}

func awaitSetAside(p *harness.Node) {
	p.T.Helper()
	nodetest.Eventually(p.T, "the directory is set aside", func() bool { return len(dirsSetAside(p)) > 0 })
}

// survive damages a node, and expects it back with all writes. Not every injury needs a healing.
func (i injury) survive(t *testing.T) {
	c := newClusterToDamage(t)
	p := c.Others(c.Leader(t))[0]
	long := strings.Repeat("long", 20_000)
	p.MustDo("RAFT", "SNAPSHOT")
	p.MustDo("SET", "long", long)
	p.Kill() // the next start leaves a table and a kept file in log/
	p.Launch()
	awaitSound(p)
	p.MustDo("SET", "last", "write")
	if !i.running {
		p.Kill()
	}
	i.inflict(t, p.Dir)
	switch {
	case !i.running:
		p.Launch()
	case !strings.HasPrefix(i.files, "snapshots") && i != injury{"log/ACKED", "flip", true}:
		p.AwaitOutput("restarting in order to heal")
	default: // the node can do without a snapshot, and without one slot of ACKED
		_, _ = p.Do("RAFT", "SNAPSHOT")
		_, _ = p.Do("RAFT", "VERIFY")
		if !p.Running() {
			t.Fatal("the node has exited")
		}
		p.Kill()
		p.Launch()
	}
	awaitSound(p)
	if p.MustDo("GET", "long") != long || p.MustDo("GET", "last") != "write" {
		t.Error("a write is lost")
	}
	t.Logf("%v: set aside %d times", i, len(dirsSetAside(p)))
}

func TestNodeReturnsAfterDamage(t *testing.T) {
	all := allInjuries()
	for _, i := range []injury{{"*", "delete", true}, {"state-*/*.sst", "flip", false}, all[rand.IntN(len(all))]} {
		t.Run(fmt.Sprint(i), func(t *testing.T) { scenario.Run(t, i.survive) })
	}
}

// A real node restarts by replacing its process image, and must release its locks and ports in doing so.
func TestProcessReturnsAfterDamage(t *testing.T) {
	tier.E2E(t)
	t.Parallel()
	injury{files: "*", how: "delete", running: true}.survive(t)
}

func TestLongNodeReturnsAfterEveryDamage(t *testing.T) {
	tier.Long(t)
	for _, i := range append(allInjuries(), injury{"log/*", "delete", true}) {
		t.Run(fmt.Sprint(i), func(t *testing.T) { scenario.Run(t, i.survive) })
	}
}
