package cluster_test

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"redoubt/test/internal/harness"
	"redoubt/test/nodetest"
	"redoubt/test/tier"
)

// TestSettingsFile: what CONFIG SET knows counts from a file, lasts by CONFIG REWRITE, and a node names the lines that
// the cluster overrules. Only edited lines overrule the cluster.
func TestSettingsFile(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "redoubt.conf")
	write := func(password, rest string) {
		t.Helper()
		if err := os.WriteFile(file, []byte("requirepass "+password+"\n"+rest), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	write(`"a b"`, "maxmemory 100MB\nslowlog-max-len 5\nset-max-intset-entries 99\nlog-level info\n")
	p := harness.NewNode(t, 1, "--config", file)
	// is waits until a parameter has a value.
	is := func(name, want string) {
		t.Helper()
		nodetest.Eventually(t, name+" is "+want, func() bool {
			got, err := ask(p, "CONFIG", "GET", name)
			return err == nil && fmt.Sprint(got) == fmt.Sprintf("[%s %s]", name, want)
		})
	}
	restart := func() {
		t.Helper()
		p.Signal(syscall.SIGTERM)
		p.AwaitExit(nodetest.Patience)
		p.Start()
	}
	p.Start()
	is("slowlog-max-len", "5")
	is("maxmemory", "104857600")
	is("set-max-intset-entries", "99")
	for _, call := range [][]string{
		{"CONFIG", "SET", "slowlog-max-len", "7", "timeout", "300", "set-max-intset-entries", "98"},
		{"CONFIG", "REWRITE"},
	} {
		if got, err := ask(p, call...); got != "OK" {
			t.Fatalf("%q: %v %v", call, got, err)
		}
	}
	restart()
	is("slowlog-max-len", "7")
	is("timeout", "300")
	is("set-max-intset-entries", "98")

	if got, err := ask(p, "CONFIG", "SET", "maxmemory", "70mb", "requirepass", "other"); got != "OK" {
		t.Fatal(got, err)
	}
	restart()
	for _, want := range []string{"requirepass has no effect", harness.IgnoredWarning("maxmemory")} {
		nodetest.Eventually(t, want, func() bool { return strings.Contains(p.LastOutput(), want) })
	}

	write("third", "maxmemory 100mb\n")
	restart()
	p.AwaitOutput(`{"edits": ["requirepass"]}`)
	write(`"a b"`, "maxmemory 100mb\nset-max-intset-entries 97\n")
	restart()
	is("set-max-intset-entries", "97")
	is("maxmemory", "73400320")
}

// TestRewriteOfAllParameters: a node starts with what CONFIG REWRITE has made of each parameter that can be set.
func TestRewriteOfAllParameters(t *testing.T) {
	tier.E2E(t)
	t.Parallel()
	file := filepath.Join(t.TempDir(), "redoubt.conf")
	if err := os.WriteFile(file, []byte("log-level debug\nprotected-mode on\ncluster-face off\nmax-staleness 2s\n"),
		0o600); err != nil {
		t.Fatal(err)
	}
	p := harness.NewNode(t, 1, "--config", file)
	p.Start()
	p.MustDo("SET", "k", "v")
	all, set := p.MustDo("CONFIG", "GET", "*").([]any), 0
	for pair := range slices.Chunk(all, 2) {
		if _, err := p.Do("CONFIG", "SET", pair[0].(string), pair[1].(string)); err == nil {
			set++
		}
	}
	if set < 50 {
		t.Errorf("only %d parameters can be set", set)
	}
	p.MustDo("CONFIG", "SET", "loglevel", "warning")
	p.MustDo("CONFIG", "REWRITE")
	harness.RestartWithoutJoin(t, p)
	if got := fmt.Sprint(p.MustDo("CONFIG", "GET", "loglevel")); got != "[loglevel warning]" {
		t.Errorf("after the restart: %s", got)
	}
}

// ask sends a command to a node with the password "a b".
func ask(p *harness.Node, words ...string) (any, error) {
	conn, err := nodetest.Dial(p.Addr)
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	if _, err := conn.Do("AUTH", "a b"); err != nil {
		return nil, err
	}
	return conn.Do(words...)
}
