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
)

const movedLibrary = "#!lua name=moved\nredis.register_function('one', function() return 1 end)"

// splitCalls splits calls that are separated by semicolons into their words.
func splitCalls(text string) (calls [][]string) {
	for call := range strings.SplitSeq(text, ";") {
		calls = append(calls, strings.Fields(call))
	}
	return calls
}

// mustBeSame compares a node with another server.
func mustBeSame(t *testing.T, addr, with string, flags ...string) {
	t.Helper()
	if out := harness.MustRun(t,
		append([]string{"compare", "--addr", addr, "--with", with}, flags...)...); strings.HasPrefix(out, "0 keys") {
		t.Errorf("nothing was compared: %s", out)
	}
}

// TestImportAppendOnly imports the directory of a server that runs, with a dump as its base and with commands.
func TestImportAppendOnly(t *testing.T) {
	t.Parallel()
	withEachRedis(t, func(t *testing.T, program string) {
		p := harness.NewNode(t, 1)
		p.Start()
		for _, preamble := range []string{"yes", "no"} {
			dir := t.TempDir()
			addr := startProgramOfRedis(t, program, dir, "--appendonly", "yes", "--appendfsync", "always",
				"--databases", "32",
				"--aof-use-rdb-preamble", preamble, "--aof-timestamp-enabled", "yes")
			loadTypes(t, addr, 20, 5)
			c := typesConn(t, addr)
			harness.DoAll(t, c, []string{"FUNCTION", "LOAD", movedLibrary}, []string{"BGREWRITEAOF"})
			nodetest.Eventually(t, "the base is written", func() bool {
				info, _ := c.Do("INFO", "persistence")
				return strings.Contains(fmt.Sprint(info), "aof_rewrite_in_progress:0")
			})
			libraries, _ := c.Do("FUNCTION", "DUMP")
			harness.DoAll(t, c, []string{"FUNCTION", "RESTORE", fmt.Sprint(libraries), "FLUSH"})
			harness.DoAll(t, c,
				splitCalls(`SELECT 0; SET a 1 EX 9000; MULTI; INCR a; SELECT 20; SADD s a b c; EXEC; SPOP s; COPY s t DB 0;
				XADD x * f v; XGROUP CREATE x g 0; XREADGROUP GROUP g c STREAMS x >; HSET h a 1 b 2; INCRBYFLOAT f 0.1`)...)
			_, _ = c.Do("HEXPIRE", "h", "9000", "FIELDS", "1", "a") // not all servers have it
			p.MustDo("FLUSHALL")
			for range 2 { // it can be repeated
				harness.MustRun(t, "import", "--addr", p.Addr, "--move-db", "20=1", filepath.Join(dir, "appendonlydir"))
			}
			mustBeSame(t, p.Addr, addr, "--move-db", "20=1")
			p.MustDo("FUNCTION", "RESTORE", fmt.Sprint(libraries), "FLUSH")
		}
	})
}

// TestImportCommands has commands that must not reach the cluster, or that it does not know.
func TestImportCommands(t *testing.T) {
	t.Parallel()
	p := harness.NewNode(t, 1)
	p.Start()
	p.MustDo("SET", "mine", "stays")
	var data []byte
	for _, call := range splitCalls("SET gone 1; FLUSHALL; CF.ADD doc 1; SET a 1; MULTI; INCR a") {
		data = append(data, nodetest.Command(call...)...)
	}
	file := filepath.Join(t.TempDir(), "appendonly.aof")
	if err := os.WriteFile(file, data, 0o600); err != nil {
		t.Fatal(err)
	}
	out, err := harness.Run("import", "--addr", p.Addr, file)
	if err == nil || !strings.Contains(out, `["CF.ADD" "doc"]`) ||
		!strings.Contains(out, "transaction that is not complete") {
		t.Errorf("%v: %s", err, out)
	}
	if got := fmt.Sprint(p.MustDo("MGET", "mine", "a"), p.MustDo("DBSIZE")); got != "[stays 1] 2" {
		t.Errorf("the node has %s", got)
	}
	harness.MustRun(t, "import", "--addr", p.Addr, "--skip-unknown", file)
}

// TestImportInPieces imports a stream that is too large for RESTORE, and has pending entries that were deleted.
func TestImportInPieces(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	addr := nodetest.Redis(t, "7.0", "--dir", dir).Addr
	c := typesConn(t, addr)
	harness.DoAll(t, c, []string{"CONFIG", "SET", "rdbcompression", "no"})
	for i := 1; i <= 9; i++ {
		harness.DoAll(t, c, []string{"XADD", "x", fmt.Sprint(i), "f", strings.Repeat("v", 300<<10)})
	}
	harness.DoAll(t, c,
		splitCalls(
			"XGROUP CREATE x g 0; XREADGROUP GROUP g c STREAMS x >; XACK x g 2 4; XTRIM x MINID 4; XDEL x 6 9; SAVE")...)
	p := harness.NewNode(t, 1)
	p.Start()
	harness.MustRun(t, "import", "--addr", p.Addr, filepath.Join(dir, "dump.rdb"))
	mustBeSame(t, p.Addr, addr)
}

// TestMigrateFromRedis lets each server copy values of all types by MIGRATE.
func TestMigrateFromRedis(t *testing.T) {
	t.Parallel()
	withEachRedis(t, func(t *testing.T, program string) {
		p := harness.NewNode(t, 1)
		p.Start()
		addr := startProgramOfRedis(t, program, t.TempDir())
		loadTypes(t, addr, 20, 5)
		c := typesConn(t, addr)
		harness.DoAll(t, c, []string{"HSET", "h", "a", "1", "b", "2"})
		_, _ = c.Do("HEXPIRE", "h", "9000", "FIELDS", "1", "a") // not all servers have it
		keys, err := c.Do("KEYS", "*")
		if err != nil {
			t.Fatal(err)
		}
		host, port, _ := net.SplitHostPort(p.Addr)
		call := []string{"MIGRATE", host, port, "", fmt.Sprint(typesDB), "60000", "COPY", "KEYS"}
		for _, key := range keys.([]any) {
			call = append(call, key.(string))
		}
		harness.DoAll(t, c, call)
		mustBeSame(t, p.Addr, addr, "--tolerance", "1m")
	})
}
