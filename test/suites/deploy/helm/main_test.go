//go:build linux

package helm_test

import (
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"sync"
	"testing"

	"redoubt/test/deploy/helm/kube"
	"redoubt/test/nodetest"
)

var (
	speed    = flag.Int("speed", 6, "divide the delays of Kubernetes by this number")
	logs     = flag.String("logs", "", "keep the events and the output of the pods of each test in this directory")
	realTime = flag.Bool("realtime", false, "run the tests that have the real delays of Kubernetes")
	updates  = flag.Int("updates", 16, "the number of rolling updates with -realtime")
	program  = flag.String("program", "", "the program under test; default: build it")
	released = flag.String("released", "", "a directory with the sources of 0.8.0 and its program; default: build it")
	previous = flag.String("previous", "", "the same for 0.11.0, or for 0.10.0 if the test needs that")
)

// releasedCommit is 0.8.0, the first release with a chart.
const releasedCommit = "3a486da4d98907f92e9b9c86c2149e71a50b35d0"

// previousCommit is 0.11.0, from which a rolling update must work.
const previousCommit = "0f19b08669e77fec46560e70fbe640d6331142ef"

// beforeTokensCommit is 0.10.0.
const beforeTokensCommit = "6127fa73cc95269538fc9f21c0563796a3dfecb3"

// buildDir has the programs. They are built outside the namespaces of the tests, which have no access to a module
// proxy.
var buildDir string

func TestMain(m *testing.M) {
	nodetest.MostlyWaiting()
	var err error
	if buildDir, err = os.MkdirTemp("", "redoubt-test"); err != nil {
		panic(err)
	}
	defer os.RemoveAll(buildDir)
	m.Run()
}

var buildProgram = sync.OnceValue(func() string {
	if *program != "" {
		return *program
	}
	return nodetest.Build(buildDir, "")
})

var (
	buildReleased = sync.OnceValues(func() (string, error) { return buildCommit(releasedCommit, *released) })
	buildPrevious = sync.OnceValues(func() (string, error) { return buildCommit(previousCommit, *previous) })

	buildBeforeTokens = sync.OnceValues(func() (string, error) { return buildCommit(beforeTokensCommit, *previous) })
)

// buildCommit returns a directory with a commit's sources and binary, unless one is given.
func buildCommit(commit, given string) (string, error) {
	if given != "" {
		return given, nil
	}
	archive := filepath.Join(buildDir, commit+".tar")
	for _, cmd := range []*exec.Cmd{
		exec.Command("git", "-C", nodetest.Root(), "archive", "--prefix="+commit+"/", "--output", archive, commit),
		exec.Command("tar", "xf", archive, "-C", buildDir),
	} {
		if out, err := cmd.CombinedOutput(); err != nil {
			return "", fmt.Errorf("%w: %s", err, out)
		}
	}
	dir := filepath.Join(buildDir, commit)
	nodetest.BuildFrom(dir, dir, "cmd/redoubt", "")
	return dir, nil
}

var imageVariable = regexp.MustCompile(`(?m)^(?:ENV)? +(REDOUBT_\w+=\S*)`)

// imageOf returns the image that the Dockerfile in a directory would build.
func imageOf(t *testing.T, sources, program string) kube.Image {
	image := kube.Image{Program: program}
	for _, match := range imageVariable.FindAllStringSubmatch(readFile(t, filepath.Join(sources, "Dockerfile")), -1) {
		image.Env = append(image.Env, match[1])
	}
	return image
}

func readFile(t *testing.T, name string) string {
	t.Helper()
	text, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}
