package embedding_test

import (
	"context"
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"redoubt"
)

// TestDataIsPrivate: other users of the machine can't read the data directory.
func TestDataIsPrivate(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "new")
	node, err := redoubt.Open(redoubt.Config{DataDir: dir, RaftListen: "127.0.0.1:0"})
	if err != nil {
		t.Fatal(err)
	}
	defer node.Close()
	info, err := os.Stat(dir)
	if err != nil {
		t.Fatal(err)
	}
	if others := info.Mode().Perm() & 0o077; others != 0 {
		t.Errorf("others have the rights %o", others)
	}
}

// TestBadConfigs: Open refuses an invalid configuration, and names the field.
func TestBadConfigs(t *testing.T) {
	two := func(a, b uint64, at, bt string) func(*redoubt.Config) {
		return func(c *redoubt.Config) { c.ID, c.Cluster = a, map[uint64]string{a: at, b: bt} }
	}
	command := func(cmd redoubt.Command) func(*redoubt.Config) {
		return func(c *redoubt.Config) { c.Commands = []redoubt.Command{cmd} }
	}
	run := func(*redoubt.Tx, [][]byte) redoubt.Reply { return redoubt.OK }
	for _, c := range []struct {
		want   string
		change func(c *redoubt.Config)
	}{
		{"node id", func(c *redoubt.Config) { c.ID = 1 << 40 }},
		{"cluster: node id 0", two(1, 0, "127.0.0.1:0", "127.0.0.1:1")},
		{"cluster: node id 1099511627776", two(1, 1<<40, "127.0.0.1:0", "127.0.0.1:1")},
		{"cluster: nodes 1 and 2 have the same address", two(1, 2, "127.0.0.1:1", "127.0.0.1:1")},
		{"cluster: address", two(1, 2, "127.0.0.1:0", "127.0.0.1")},
		{"is not in the cluster", func(c *redoubt.Config) { c.ID, c.Cluster = 2, map[uint64]string{1: "127.0.0.1:1"} }},
		{"raft listen", func(c *redoubt.Config) { c.RaftListen = "nonsense" }},
		{"raft advertise", func(c *redoubt.Config) { c.RaftAdvertise = "host:port" }},
		{"client advertise", func(c *redoubt.Config) { c.ClientAdvertise = "nonsense" }},
		{"client TLS advertise", func(c *redoubt.Config) { c.ClientTLSAdvertise = "host:99999" }},
		{"peer TLS", func(c *redoubt.Config) { c.PeerTLS = "x" }},
		{"peer TLS needs certificates", func(c *redoubt.Config) { c.PeerTLS = "require" }},
		{"reads", func(c *redoubt.Config) { c.Reads = "x" }},
		{"max staleness", func(c *redoubt.Config) { c.MaxStaleness = 1 }},
		{"snapshot log bytes", func(c *redoubt.Config) { c.SnapshotLogBytes = -1 }},
		{"cache bytes", func(c *redoubt.Config) { c.CacheBytes = -1 }},
		{"heartbeat interval", func(c *redoubt.Config) { c.HeartbeatInterval = -1 }},
		{"heartbeat interval", func(c *redoubt.Config) { c.HeartbeatInterval = 1 << 62 }},
		{"election timeout", func(c *redoubt.Config) { c.ElectionTimeout = -1 }},
		{"request timeout", func(c *redoubt.Config) { c.RequestTimeout = -1 }},
		{"maxmemory", func(c *redoubt.Config) { c.MaxMemory = -1 }},
		{"maxmemory-policy", func(c *redoubt.Config) { c.MaxMemoryPolicy = "x" }},
		{"maxmemory-samples", func(c *redoubt.Config) { c.MaxMemorySamples = -1 }},
		{"data directory", func(c *redoubt.Config) { c.DataDir = "/dev/null/x" }},
		{`command "X": works on the keyspace but has no Run or Func`,
			command(redoubt.Command{Name: "X", Arity: 1, Flags: redoubt.Write})},
		{`command "X": has a Run or Func but neither Write`, command(redoubt.Command{Name: "X", Arity: 1, Func: run})},
		{`command "x": the name is not in upper case`,
			command(redoubt.Command{Name: "x", Arity: 1, Flags: redoubt.Write, Func: run})},
		{`command "X": a key is behind`,
			command(redoubt.Command{Name: "X", Arity: 2, Flags: redoubt.Write, Keys: redoubt.KeyAt(1, 2), Func: run})},
		{`command "X": a run of keys`,
			command(redoubt.Command{Name: "X", Arity: 2, Flags: redoubt.Write, Keys: redoubt.KeyAt(0), Func: run})},
		{`command "PEEK": Redoubt has one`,
			command(redoubt.Command{Name: "PEEK", Arity: 2, Flags: redoubt.Write, Func: run})},
	} {
		cfg := redoubt.Config{DataDir: t.TempDir(), RaftListen: "127.0.0.1:0", CacheBytes: 1 << 20}
		c.change(&cfg)
		n, err := redoubt.Open(cfg)
		if err == nil {
			_ = n.Close()
		}
		if err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%v, want %q", err, c.want)
		}
	}
}

// TestArguments passes less common types as arguments.
func TestArguments(t *testing.T) {
	n := open(t, redoubt.Config{DataDir: t.TempDir(), RaftListen: "127.0.0.1:0"})
	var never *time.Time
	for _, c := range []struct {
		arg  any
		want string
	}{
		{json.RawMessage(`{"a":1}`), `{"a":1}`},
		{'x', "120"}, {float32(0.1), "0.1"}, {uint64(1 << 63), "9223372036854775808"},
		{time.Unix(0, 0).UTC(), "1970-01-01T00:00:00Z"},
		{never, "(error) argument 1: a nil *time.Time can't be an argument of a command"},
		{[]string{"a"}, "(error) argument 1: a value of type []string can't be an argument of a command"},
		{n.Do(background, "PING"),
			"(error) argument 1: a value of type redoubt.Reply can't be an argument of a command"},
	} {
		if got := text(n, "ECHO", c.arg); got != c.want {
			t.Errorf("%T: %s, want %s", c.arg, got, c.want)
		}
	}
}

// TestOneNodeOpensADirectory: if several nodes open the same directory at a time, one succeeds.
func TestOneNodeOpensADirectory(t *testing.T) {
	dir := t.TempDir()
	nodes := make([]*redoubt.Node, 4)
	var opening sync.WaitGroup
	for i := range nodes {
		opening.Go(func() {
			var err error
			if nodes[i], err = redoubt.Open(redoubt.Config{
				DataDir:    dir,
				RaftListen: "127.0.0.1:0",
				CacheBytes: 1 << 20,
			}); err != nil &&
				!strings.Contains(err.Error(), "is in use") {
				t.Error(err)
			}
		})
	}
	opening.Wait()
	opened := 0
	for _, n := range nodes {
		if n != nil {
			opened++
			if err := n.Close(); err != nil {
				t.Error(err)
			}
		}
	}
	if opened != 1 {
		t.Errorf("%d nodes were opened", opened)
	}
}

// TestCloseEndsCalls: Close ends all calls in flight with an error, and leaves no goroutines.
func TestCloseEndsCalls(t *testing.T) {
	calls := map[string]func(ctx context.Context, n *redoubt.Node) error{
		"write":   func(ctx context.Context, n *redoubt.Node) error { return n.Do(ctx, "INCR", "k").Err() },
		"read":    func(ctx context.Context, n *redoubt.Node) error { return n.Do(ctx, "GET", "k").Err() },
		"nodes":   func(ctx context.Context, n *redoubt.Node) error { return n.Do(ctx, "RAFT", "NODES").Err() },
		"publish": func(ctx context.Context, n *redoubt.Node) error { return n.Do(ctx, "PUBLISH", "c", "m").Err() },
		"wait":    func(ctx context.Context, n *redoubt.Node) error { return second(n.WaitReplicas(ctx, 0)) },
		"watch":   func(ctx context.Context, n *redoubt.Node) error { return second(n.Watch(ctx, "k")) },
		"transaction": func(ctx context.Context, n *redoubt.Node) error {
			return second(n.Atomic(ctx, redoubt.Cmd{"INCR", "k"}))
		},
		"leader": func(ctx context.Context, n *redoubt.Node) error {
			return n.WhileLeader(ctx, func(ctx context.Context) error {
				<-ctx.Done()
				return nil
			})
		},
	}
	round := func() {
		n, err := redoubt.Open(redoubt.Config{DataDir: t.TempDir(), RaftListen: "127.0.0.1:0", CacheBytes: 1 << 20})
		if err != nil {
			t.Fatal(err)
		}
		if got := text(n, "SET", "k", 1); got != "OK" {
			t.Fatal(got)
		}
		var working sync.WaitGroup
		var made atomic.Int64
		for name, call := range calls {
			for _, ctx := range []context.Context{background, t.Context()} { // without and with an end
				working.Go(func() {
					for err := error(nil); err == nil; made.Add(1) {
						if err = call(ctx, n); err != nil && !errors.Is(err, redoubt.ErrClosed) &&
							!errors.Is(err, redoubt.ErrUncertain) {
							t.Errorf("%s: %v", name, err)
						}
					}
				})
			}
		}
		eventually(t, "calls are made", func() bool { return made.Load() > 100 })
		if err := n.Close(); err != nil {
			t.Error(err)
		}
		working.Wait()
		if err := n.Err(); err != nil || n.Leading() {
			t.Errorf("after Close the node leads (%v) or has failed: %v", n.Leading(), err)
		}
		if err := n.Snapshot(background); !errors.Is(err, redoubt.ErrClosed) {
			t.Errorf("a snapshot: %v", err)
		}
	}
	round()
	before := runtime.NumGoroutine()
	for range 3 {
		round()
	}
	eventually(t, "all goroutines have ended", func() bool { return runtime.NumGoroutine() <= before })
}

// TestConfigIsPassedOn checks that every Config field except Hooks initialises the inner node's field of the same name.
// The conversion is unexported, so the test reads its source.
func TestConfigIsPassedOn(t *testing.T) {
	source, err := os.ReadFile("../../../config.go")
	if err != nil {
		t.Fatal(err)
	}
	literal := regexp.MustCompile(`(?s)return node\.Config\{.*?\n\}`).Find(source)
	for field := range reflect.TypeFor[redoubt.Config]().Fields() {
		element := regexp.MustCompile(`\t` + field.Name + `: +([\w.]+\()?c\.` + field.Name + `\)?,`)
		if field.Name != "Hooks" && !element.Match(literal) {
			t.Errorf("Config.resolve does not pass on %s", field.Name)
		}
	}
}
