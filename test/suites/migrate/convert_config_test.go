//go:build e2e

package migrate_test

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"redoubt/test/internal/harness"
	"redoubt/test/nodetest"
	"redoubt/test/ports"
)

// TestConvertConfig starts a node with what it makes of a redis.conf, and tries what Redis would refuse.
func TestConvertConfig(t *testing.T) {
	t.Parallel()
	dir, addr := t.TempDir(), ports.Cluster.Free(t)
	_, port, _ := net.SplitHostPort(addr)
	theirs, ours := filepath.Join(dir, "redis.conf"), filepath.Join(dir, "redoubt.conf")
	text := fmt.Sprintf(`bind 127.0.0.1 -::1
		port %s
		dir %q
		daemonize yes
		requirepass "top secret"
		user reader on >secret2 ~r:* +@read -json.get (~w:* +@all)
		rename-command FLUSHALL ""
		rename-command SHUTDOWN ""
		maxmemory 100mb`, port, dir)
	if err := os.WriteFile(theirs, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	if out, err := harness.Run("--config", theirs); err == nil || !strings.Contains(out, "redoubt convert-config") {
		t.Errorf("a start with it: %v: %s", err, out)
	}
	out := harness.MustRun(t, "check-config", theirs) + harness.MustRun(t, "convert-config", theirs, "--out", ours)
	if strings.Contains(out, "secret") || !strings.Contains(out, "listen "+addr) {
		t.Error(out)
	}
	if out := harness.MustRun(t, "check-config", ours); !strings.Contains(out, "the settings are good") {
		t.Error(out)
	}
	p := harness.NewNodeAt(t, 1, addr)
	p.Args = []string{"--config", ours, "--raft-listen", ports.Cluster.Free(t)}
	p.Launch()
	var c *nodetest.Conn
	nodetest.Eventually(t, "the node listens", func() bool {
		c, _ = nodetest.Dial(addr)
		return c != nil
	})
	defer c.Close()
	for _, step := range [][]string{
		{"NOAUTH", "GET", "r:1"},
		{"OK", "AUTH", "top secret"}, {"NOPERM", "FLUSHALL"}, {"NOPERM", "ACL", "SETUSER", "default", "+flushall"},
		{"OK", "SET", "r:1", "v"}, {"NOPERM", "RAFT", "REMOVE", "1"},
		{"OK", "AUTH", "reader", "secret2"}, {"v", "GET", "r:1"}, {"NOPERM", "DEL", "r:1"}, {"OK", "SET", "w:1", "v"},
		{"NOPERM", "FLUSHALL"},
	} {
		if reply, err := c.DoInTime(step[1:]...); reply != step[0] && !strings.HasPrefix(fmt.Sprint(err), step[0]) {
			t.Errorf("%q: %v, %v", step[1:], reply, err)
		}
	}
	login := []string{"--addr", addr, "--password-file", harness.WriteFile(t, dir, "password", "top secret")}
	for _, tool := range [][]string{
		{"health"}, {"status", "--timeout", "1m"}, {"backup", "--out", filepath.Join(dir, "backup")},
	} {
		harness.MustRun(t, append(tool, login...)...)
	}
}

// TestConvertedConfigWithoutPassword: the node listens on all addresses of bind, and does not demand the random
// password that stands in for a missing ACL file.
func TestConvertedConfigWithoutPassword(t *testing.T) {
	t.Parallel()
	dir, addr := t.TempDir(), ports.Cluster.Free(t)
	_, port, _ := net.SplitHostPort(addr)
	second := net.JoinHostPort("127.0.0.2", port)
	ln, err := net.Listen("tcp", second)
	if err != nil {
		t.Skipf("there is no second loopback address: %v", err)
	}
	ln.Close()
	ours := filepath.Join(dir, "redoubt.conf")
	text := fmt.Sprintf("bind 127.0.0.1 127.0.0.2\nport %s\ndir %q\nrename-command KEYS ''\n", port, dir)
	harness.MustRun(t, "convert-config", harness.WriteFile(t, dir, "redis.conf", text), "--out", ours)
	p := harness.NewNodeAt(t, 1, addr)
	p.Args = []string{"--config", ours, "--raft-listen", ports.Cluster.Free(t)}
	p.Launch()
	for _, at := range []string{addr, second} {
		nodetest.Eventually(t, "a write at "+at, func() bool {
			reply, _ := nodetest.Do(at, nodetest.Patience, "SET", "k", "v")
			return reply == "OK"
		})
	}
}
