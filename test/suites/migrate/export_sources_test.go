//go:build e2e

package migrate_test

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"redoubt/test/internal/harness"
	"redoubt/test/nodetest"
	"redoubt/test/tier"
)

// exported returns the commands and the messages of an export that must succeed.
func exported(t *testing.T, addr string, flags ...string) (commands []byte, messages string) {
	t.Helper()
	export := exec.Command(harness.Binary, append([]string{"export", "--addr", addr}, flags...)...)
	var stderr strings.Builder
	export.Stderr = &stderr
	commands, err := export.Output()
	if err != nil {
		t.Fatalf("export %s: %v: %s", flags, err, &stderr)
	}
	return commands, stderr.String()
}

// mustNotExport runs an export that must fail before it writes a key, and make redis-cli --pipe fail as well.
func mustNotExport(t *testing.T, why, addr string, flags ...string) {
	t.Helper()
	out, err := harness.Run(append([]string{"export", "--addr", addr}, flags...)...)
	if err == nil || !strings.Contains(out, why) ||
		!strings.HasPrefix(out, string(nodetest.Command("THE-EXPORT-IS-INCOMPLETE"))) {
		t.Errorf("export %s: %v, %q, want %q", flags, err, out, why)
	}
}

// TestExportOfRedisCluster reads all masters, though it is told of one, or else fails.
func TestExportOfRedisCluster(t *testing.T) {
	t.Parallel()
	masters, p := startRedisCluster(t), harness.NewNode(t, 1)
	p.Start()
	commands, _ := exported(t, masters[0].Addr)
	loadInto(t, p.Addr, commands)
	nodetest.AwaitSameKeys(t, p.Addr, masters[0].Addr, masters[1].Addr)

	masters[0].MustDo("ACL", "SETUSER", "reader", "on", ">secret", "~*", "+@read", "+select")
	mustNotExport(t, "does not name the masters", masters[0].Addr, "--user", "reader", "--password", "secret")
	masters[0].MustDo("CLUSTER", "SETSLOT", "3300", "MIGRATING", fmt.Sprint(masters[1].MustDo("CLUSTER", "MYID")))
	mustNotExport(t, "are moving", masters[1].Addr)
}

// TestExportOfManagedRedis reads a server with many databases, which lacks the commands of administrators and of Redis
// 7.0.
func TestExportOfManagedRedis(t *testing.T) {
	t.Parallel()
	args := []string{"--databases", "32"}
	for _, name := range []string{"CONFIG", "INFO", "CLUSTER", "ACL", "TIME", "PEXPIRETIME", "FUNCTION"} {
		args = append(args, "--rename-command", name, "")
	}
	addr, p := startProgramOfRedis(t, nodetest.SourcePrograms(t)[0], t.TempDir(), args...), harness.NewNode(t, 1)
	p.Start()
	onNewConn(t, addr, "SET k 0 EX 100000; RPUSH l a; EXPIRE l 100000; XADD x 1 f v; XGROUP CREATE x g 0; "+
		"XREADGROUP GROUP g c STREAMS x >; SELECT 20; SET k 20")
	mustNotExport(t, "--move-db 20=N", addr)
	mustNotExport(t, "--move-db 20=N", addr, "--db", "20")
	mustNotExport(t, "would both go to database 0", addr, "--move-db", "20=0")
	commands, _ := exported(t, addr, "--move-db", "20=1")
	loadInto(t, p.Addr, commands)
	if out := harness.MustRun(t, "compare", "--addr", p.Addr, "--with", addr, "--move-db", "20=1", "--tolerance",
		"1h"); !strings.HasPrefix(out, "4 keys") {
		t.Error(out)
	}
}

// TestExportIntoClusterFace: the keys of a database that the target can't select replace no others. A user who may only
// read keys can export from that target.
func TestExportIntoClusterFace(t *testing.T) {
	t.Parallel()
	source, p := newSource(t), harness.NewNode(t, 1, "--cluster-face")
	p.Start()
	p.MustDo("SET", "own", "target")
	onNewConn(t, source.Addr, "SET k 0; SELECT 3; SET k 3; RPUSH own 3; SET stray 3")
	commands, _ := exported(t, source.Addr)
	c := harness.Dial(t, p.Addr)
	if _, err := c.Write(append(commands, nodetest.Command("ECHO", "the end")...)); err != nil {
		t.Fatal(err)
	}
	for reply, err := c.Receive(); reply != "the end"; reply, err = c.Receive() {
		if err != nil && !errors.As(err, new(nodetest.ReplyError)) {
			t.Fatal(err)
		}
	}
	if got := fmt.Sprint(p.MustDo("GET", "k"), " ", p.MustDo("GET", "own"), " ",
		p.MustDo("DBSIZE")); got != "0 target 2" {
		t.Errorf("k, own and the number of keys: %s", got)
	}

	p.MustDo("ACL", "SETUSER", "reader", "on", ">secret", "~*", "+@read", "+select")
	if _, messages := exported(t, p.Addr, "--user", "reader", "--password", "secret"); !strings.Contains(messages,
		"2 keys written") {
		t.Error(messages)
	}
}

// TestExportIntoProtectedNode follows the recipe for a downgrade, with a stream whose pending entries were deleted.
func TestExportIntoProtectedNode(t *testing.T) {
	t.Parallel()
	from := harness.NewNode(t, 1)
	from.Start()
	onNewConn(t, from.Addr, "XADD x 1 f v; XADD x 2 f v; XADD x 3 f v; XADD x 4 f v; XGROUP CREATE x g 0; "+
		"XREADGROUP GROUP g c STREAMS x >; XTRIM x MAXLEN 3; XDEL x 3")
	if _, messages := exported(t, from.Addr); strings.Contains(messages, "users") {
		t.Errorf("without users: %s", messages)
	}
	onNewConn(t, from.Addr, "ACL SETUSER admin on >secret ~* &* +@all; ACL SETUSER default resetpass >other")
	login := []string{"--user", "admin", "--password", "secret"}
	if _, messages := exported(t, from.Addr, login...); !strings.Contains(messages,
		"users and passwords were left out") {
		t.Errorf("without --users: %s", messages)
	}
	users := filepath.Join(t.TempDir(), "users.acl")
	commands, _ := exported(t, from.Addr, append(login, "--users", users)...)
	if info, err := os.Stat(users); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("the file of the users: %v, %v", info, err)
	}
	to := harness.NewNode(t, 1, "--aclfile", users)
	to.Launch()
	nodetest.Eventually(t, "the node asks for a password", func() bool {
		_, err := to.Do("GET", "k")
		return err != nil && strings.HasPrefix(err.Error(), "NOAUTH")
	})
	nodetest.Eventually(t, "the node serves the user", func() bool {
		_, err := harness.Run(append([]string{"export", "--addr", to.Addr, "--db", "0"}, login...)...)
		return err == nil
	})
	loadInto(t, to.Addr, append(nodetest.Command("AUTH", "admin", "secret"), commands...))
	mustBeSame(t, to.Addr, from.Addr, append(login, "--with-password", "other")...)
}

// TestExportOfLongString: a string that is longer than an argument of a node may be comes in pieces.
func TestExportOfLongString(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	const size, argumentMax = 64<<20 + 1, 64 << 20
	p := harness.NewNode(t, 1)
	p.Start()
	p.MustDo("SETRANGE", "k", fmt.Sprint(size-1), "x")
	for _, flags := range [][]string{nil, {"--dump"}} {
		commands, _ := exported(t, p.Addr, flags...)
		pieces := bytes.Split(commands, []byte("APPEND"))
		if zeros := bytes.Count(commands, []byte{0}); len(pieces) < 2 || len(pieces[0]) > argumentMax ||
			zeros != size-1 {
			t.Errorf("%s: %d pieces with %d zeros", flags, len(pieces), zeros)
		}
	}
}
