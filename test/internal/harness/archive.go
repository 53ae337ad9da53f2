package harness

import (
	"fmt"
	"io"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"redoubt/test/nodetest"
	"redoubt/test/ports"
)

// AwaitBaseIn waits until an archive can be restored.
func AwaitBaseIn(t *testing.T, archive string) {
	t.Helper()
	nodetest.Eventually(t, "the archive has a base", func() bool {
		bases, _ := filepath.Glob(filepath.Join(archive, "*", "bases", "*.json"))
		return len(bases) > 0
	})
}

// AwaitFound waits until "archive find" shows a call, and returns the index and the time of the first one.
func AwaitFound(t *testing.T, args ...string) (index, at string) {
	t.Helper()
	nodetest.Eventually(t, "the archive has "+strings.Join(args, " "), func() bool {
		out, _ := nodetest.Invocation{
			Program: Binary,
			Args:    append([]string{"archive", "find"}, args...),
			Stderr:  io.Discard,
		}.CombinedOutput()
		if _, err := fmt.Sscan(out, &index, &at); err != nil {
			time.Sleep(200 * time.Millisecond) // each attempt starts a process
		}
		return at != ""
	})
	return index, at
}

// AwaitArchive waits until the archive has a base of this cluster, and all writes so far.
func (p *Node) AwaitArchive() {
	p.T.Helper()
	field := func(name string) int {
		_, value, _ := strings.Cut(p.MustDo("INFO", "everything").(string), "\n"+name+":")
		value, _, _ = strings.Cut(value, "\r")
		n, _ := strconv.Atoi(value)
		return n
	}
	written := field("raft_applied_index")
	nodetest.Eventually(p.T, "the archive is up to date", func() bool {
		p.MustDo("SET", "archived", "") // entries without writes need not be shipped
		return field("archive_base_index") > 0 && field("archive_index") >= written
	})
}

// AwaitArchiveInfo waits until INFO archive matches a regular expression.
func AwaitArchiveInfo(t *testing.T, p *nodetest.Process, pattern string) {
	t.Helper()
	nodetest.Eventually(t, "INFO archive has "+pattern, func() bool {
		info, _ := p.Do("INFO", "archive")
		return regexp.MustCompile(pattern).MatchString(fmt.Sprint(info))
	})
}

// SetArchived writes a key, and waits until the archive can restore it.
func SetArchived(t *testing.T, p *nodetest.Process, key string) {
	t.Helper()
	AwaitArchiveInfo(t, p, `archive_base_index:[1-9]`)
	p.MustDo("SET", key, "1")
	AwaitArchiveInfo(t, p, `archive_lag_ms:0\r`)
}

// StartRestored restores a single node, and starts it.
func StartRestored(t *testing.T, args ...string) *Node {
	t.Helper()
	p := NewNode(t, 1, "--raft-listen", ports.Cluster.Free(t))
	MustRun(t, append([]string{"restore", "--data-dir", p.Dir}, args...)...)
	p.Start()
	return p
}
