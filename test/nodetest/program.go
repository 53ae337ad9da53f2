// Package nodetest runs nodes for tests, as real processes or in a Simulation, and provides a client for them.
package nodetest

import (
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"redoubt/test/tier"
)

// A node without access keys must not ask for the role of the machine that runs the tests.
func init() { _ = os.Setenv("AWS_EC2_METADATA_DISABLED", "true") } // the name is valid

// Patience is how long a condition may take that should come much sooner. The variable REDOUBT_TEST_PATIENCE changes
// it, for tests beside programs that leave them little of the machine.
var Patience = patience()

func patience() time.Duration {
	if d, err := time.ParseDuration(os.Getenv("REDOUBT_TEST_PATIENCE")); err == nil {
		return d
	}
	return 90 * time.Second
}

// Build builds the program with build tags into a directory and returns its path. If the variable REDOUBT_BIN names a
// program, that one serves as the build without tags, and REDOUBT_BIN_FAILPOINTS likewise.
func Build(dir, tags string) string {
	variable := strings.TrimSuffix("REDOUBT_BIN_"+strings.ToUpper(tags), "_")
	if binary := os.Getenv(variable); binary != "" {
		return binary
	}
	return BuildCommand(dir, "cmd/redoubt", tags)
}

// binaryVariable has the path of the program under test in the nested test run that partition.Inside starts.
const binaryVariable = "REDOUBT_TEST_BINARY"

// BuildOnce builds the program with failpoints, unless that was done before, and returns its path.
func BuildOnce(t *testing.T) string {
	t.Helper()
	if binary := os.Getenv(binaryVariable); binary != "" {
		return binary
	}
	binary := Build(t.TempDir(), "failpoints")
	t.Setenv(binaryVariable, binary)
	return binary
}

// BuildCommand is Build for any command of redoubt's module, which may be another one than that of the test.
func BuildCommand(dir, command, tags string) string { return BuildFrom(Root(), dir, command, tags) }

// BuildFrom is BuildCommand for the module in the directory sources, such as that of an earlier release. It is for
// TestMain, too, so it panics if it fails.
func BuildFrom(sources, dir, command, tags string) string {
	binary := filepath.Join(dir, strings.TrimSuffix(filepath.Base(command)+"-"+tags, "-"))
	// Unlike go build, go run links only what no test has linked before. It "runs" the program by copying it.
	build := exec.Command("go", "run", "-tags", tags, "-exec", "cp", "./"+command, binary)
	build.Dir = sources
	// Builds that run at the same time would each compile the packages that the cache lacks.
	defer lockDir(Root())()
	if out, err := build.CombinedOutput(); err != nil {
		panic(fmt.Sprintf("build: %v\n%s", err, out))
	}
	return binary
}

// BuildRelease returns the program of a released commit. Compiling one takes minutes, so the test is skipped below tier
// 2 for the latest release, and below tier 3 for any other. The program is kept in the user's cache directory, where
// other test packages and later runs find it.
func BuildRelease(t testing.TB, commit string, latest bool) string {
	t.Helper()
	if !latest {
		tier.Long(t)
	}
	tier.E2E(t)
	cache, err := os.UserCacheDir()
	if err != nil {
		cache = t.TempDir()
	}
	dir := filepath.Join(cache, "redoubt-test", commit+"-"+runtime.GOARCH)
	if err := os.MkdirAll(dir, 0o755); err != nil {
		t.Fatal(err)
	}
	defer lockDir(dir)()
	binary := filepath.Join(dir, "released")
	if _, err := os.Stat(binary); err == nil {
		return binary
	}
	// Renaming ensures that an interrupted build is never mistaken for the program.
	if err := os.Rename(BuildFrom(CheckOut(t, commit), dir, "cmd/redoubt", ""), binary); err != nil {
		t.Fatal(err)
	}
	return binary
}

// CheckOut returns a temporary directory with the sources of a commit. It needs the git history, so it skips the test
// in tier 1, and calls Missing in a shallow clone.
func CheckOut(t testing.TB, commit string) string {
	t.Helper()
	tier.E2E(t)
	archive := filepath.Join(t.TempDir(), "sources.tar")
	if out, err := exec.Command("git", "-C", Root(), "archive", "-o", archive, commit).CombinedOutput(); err != nil {
		Missing(t, fmt.Sprintf("the git history with commit %.8s: %v: %s", commit, err, out))
	}
	sources := t.TempDir()
	if out, err := exec.Command("tar", "xf", archive, "-C", sources).CombinedOutput(); err != nil {
		t.Fatalf("unpack the sources: %v: %s", err, out)
	}
	return sources
}

// lockDir takes an advisory lock on a directory, if its file system has such locks.
func lockDir(dir string) (unlock func()) {
	lock, err := os.Open(dir)
	if err != nil {
		return func() {}
	}
	_ = syscall.Flock(int(lock.Fd()), syscall.LOCK_EX)
	return func() { _ = lock.Close() }
}

// Root returns the directory of redoubt's module. It panics if the go command does not find the module.
var Root = sync.OnceValue(func() string {
	const self = "redoubt/test/nodetest"
	root, err := exec.Command("go", "list", "-f", "{{.Module.Dir}}", self).Output()
	if err != nil {
		panic(fmt.Sprintf("find the module: %v", err))
	}
	return strings.TrimSpace(string(root))
})

// ReadSources opens the files of a directory that a program under test is built from. Go repeats the result of a test
// until one of the packages that it imports, or a file that it has opened, changes: a program that is built by the test
// is neither.
func ReadSources(t *testing.T, dir string) {
	t.Helper()
	names, err := filepath.Glob(filepath.Join(dir, "*.go"))
	if err != nil || len(names) == 0 {
		t.Fatalf("no sources in %s: %v", dir, err)
	}
	for _, name := range names {
		if _, err := os.ReadFile(name); err != nil {
			t.Error(err)
		}
	}
}

// MostlyWaiting lets more tests run at once than there are processors, unless -parallel is given. It is for TestMain of
// packages whose tests wait for processes most of the time.
func MostlyWaiting() {
	flag.Parse()
	if parallel := flag.Lookup("test.parallel"); parallel.Value.String() == parallel.DefValue {
		_ = parallel.Value.Set(strconv.Itoa(2 * runtime.GOMAXPROCS(0)))
	}
}

// Long is tier.Long.
func Long(t *testing.T) {
	t.Helper()
	tier.Long(t)
}

// SkipIfShort skips a test that takes seconds if go test runs with -short.
func SkipIfShort(t testing.TB) {
	t.Helper()
	if testing.Short() {
		t.Skip("takes seconds: run go test without -short")
	}
}

// Eventually polls until a condition holds. The interval grows with the wait, since most conditions ask a node, and
// frequent polls would compete with the work that they wait for.
func Eventually(t testing.TB, what string, ok func() bool) {
	t.Helper()
	for start := time.Now(); !ok(); {
		waited := time.Since(start)
		if waited > Patience {
			t.Fatalf("never: %s", what)
		}
		time.Sleep(min(5*time.Millisecond+waited/8, 100*time.Millisecond))
	}
}
