package nodetest

import (
	"cmp"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"

	"redoubt/test/ports"
	"redoubt/test/tier"
)

const (
	// serversVariable names a directory with programs like redis-server. The default is where make servers puts them.
	serversVariable = "REDOUBT_TEST_SERVERS"
	// recordingsVariable names a directory with replies and files of Redis's modules: see docs/internals/testing.md.
	recordingsVariable = "REDOUBT_TEST_MODULES"
	// requiredVariable makes Missing fail. .ci/run sets it.
	requiredVariable = "REDOUBT_TEST_REQUIRED"
)

// Missing ends a test that lacks something to compare with. The test is skipped, or fails if all comparisons are
// required.
func Missing(t testing.TB, what string) {
	t.Helper()
	if os.Getenv(requiredVariable) != "" {
		t.Fatalf("%s is set, and this test needs %s", requiredVariable, what)
	}
	t.Skipf("needs %s", what)
}

// Tool returns the path of an installed program, such as redis-cli. It calls Missing if there is none. Like all
// that needs more than Go, it skips the test in the first tier.
func Tool(t testing.TB, name string) string {
	t.Helper()
	tier.E2E(t)
	path, err := exec.LookPath(name)
	if err != nil {
		Missing(t, name)
	}
	return path
}

// Recordings returns the directory with the recordings of Redis's modules. It skips the test if there is none, even if
// all comparisons are required, since no script can fetch the recordings.
func Recordings(t testing.TB) string {
	t.Helper()
	tier.E2E(t)
	dir := os.Getenv(recordingsVariable)
	if dir == "" {
		t.Skip("needs the recordings of Redis's modules in " + recordingsVariable)
	}
	return dir
}

// Redis starts RedisProgram on a free port, with further arguments. The server is killed when the test ends.
func Redis(t *testing.T, minVersion string, args ...string) *Source {
	t.Helper()
	return StartSource(t, RedisProgram(t, minVersion), ports.Redis.Free(t), args...)
}

// RedisProgram returns the oldest Redis of at least a version such as "8.0", so that adding a newer server changes no
// comparison. It calls Missing if there is none.
func RedisProgram(t *testing.T, minVersion string) string {
	t.Helper()
	return oldestProgram(t, "Redis", minVersion)
}

// Valkey is like Redis, for what only Valkey has.
func Valkey(t *testing.T, minVersion string) *Source {
	t.Helper()
	return StartSource(t, oldestProgram(t, "Valkey", minVersion), ports.Redis.Free(t))
}

func oldestProgram(t *testing.T, name, minVersion string) string {
	t.Helper()
	tier.E2E(t)
	for _, s := range servers() {
		if s.isRedis == (name == "Redis") && slices.Compare(s.version, parseVersion(minVersion)) >= 0 {
			return s.path
		}
	}
	Missing(t, name+" "+minVersion+" or later: run make servers")
	return ""
}

// SourcePrograms returns one program for each version of Redis and Valkey that is at hand, the oldest first. It calls
// Missing if there is none.
func SourcePrograms(t *testing.T) (paths []string) {
	t.Helper()
	tier.E2E(t)
	for _, s := range servers() {
		paths = append(paths, s.path)
	}
	if len(paths) == 0 {
		Missing(t, "Redis or Valkey: run make servers")
	}
	return paths
}

// serverProgram is a program that takes the arguments of redis-server.
type serverProgram struct {
	path    string
	isRedis bool
	version []int
}

var versionLine = regexp.MustCompile(`^(\w+) .*\bv=([\d.]+)`)

// servers finds the installed redis-server and the programs in the directory of servers, and sorts them by version.
var servers = sync.OnceValue(func() (found []serverProgram) {
	dir := cmp.Or(os.Getenv(serversVariable), filepath.Join(Root(), "bin", "servers"))
	fetched, _ := filepath.Glob(filepath.Join(dir, "*"))
	for _, path := range append([]string{"redis-server"}, fetched...) {
		out, _ := exec.Command(path, "--version").Output()
		if match := versionLine.FindStringSubmatch(string(out)); match != nil {
			found = append(found, serverProgram{
				path:    path,
				isRedis: match[1] == "Redis",
				version: parseVersion(match[2]),
			})
		}
	}
	slices.SortStableFunc(found, func(a, b serverProgram) int { return slices.Compare(a.version, b.version) })
	return slices.CompactFunc(found, func(a, b serverProgram) bool {
		return a.isRedis == b.isRedis && slices.Equal(a.version, b.version)
	})
})

func parseVersion(text string) (numbers []int) {
	for part := range strings.SplitSeq(text, ".") {
		n, _ := strconv.Atoi(part)
		numbers = append(numbers, n)
	}
	return numbers
}
