//go:build e2e

package migrate_test

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"redoubt/test/internal/harness"
	"redoubt/test/nodetest"
	"redoubt/test/ports"
	"redoubt/test/tier"
)

// startEmpty starts a node, and waits until it has the types of modules.
func startEmpty(t *testing.T, args ...string) *harness.Node {
	t.Helper()
	p := harness.NewNode(t, 1, args...)
	p.Start()
	nodetest.Eventually(t, "the types are known", func() bool {
		_, err := p.Do("FT.SUGLEN", "none")
		return err == nil
	})
	return p
}

func fillModules(p *harness.Node, prefix string) {
	for _, call := range nodetest.ModuleCalls(prefix) {
		p.MustDo(call...)
	}
}

func mustHaveModulesOf(p *harness.Node, other *harness.Node, prefix string) {
	p.T.Helper()
	got, want := nodetest.ModuleDigest(prefix, p.MustDo), nodetest.ModuleDigest(prefix, other.MustDo)
	if got != want || strings.Contains(got, "none") {
		p.T.Errorf("the node has\n%swant\n%s", got, want)
	}
}

// exportOf runs redoubt export with a flag that names a file, and returns the file's content and what was printed.
func exportOf(p *harness.Node, flags ...string) (content []byte, out string) {
	p.T.Helper()
	file := filepath.Join(p.T.TempDir(), "export")
	out = harness.MustRun(p.T, append(append([]string{"export", "--addr", p.Addr}, flags...), file)...)
	content, err := os.ReadFile(file)
	if err != nil {
		p.T.Fatal(err)
	}
	return content, out
}

// importInto runs redoubt import on a file with some content.
func importInto(p *harness.Node, content []byte, flags ...string) (out string, err error) {
	file := filepath.Join(p.T.TempDir(), "import")
	if err := os.WriteFile(file, content, 0o600); err != nil {
		p.T.Fatal(err)
	}
	return harness.Run(append([]string{"import", "--addr", p.Addr, file}, flags...)...)
}

// withCommands appends calls, which semicolons separate, to a file or a replication stream.
func withCommands(data []byte, calls string) []byte {
	data = bytes.Clone(data)
	for _, call := range splitCalls(calls) {
		data = append(data, nodetest.Command(call...)...)
	}
	return data
}

// followFile makes a node follow a master that sends a file and then some calls, and waits until the node has all of
// them.
func followFile(p *harness.Node, file []byte, calls string) (fields map[string]string) {
	p.T.Helper()
	sync := withCommands(fmt.Appendf(nil, "+FULLRESYNC id 0\r\n$%d\r\n%s", len(file), file), calls+"; SET end 1")
	startFollowing(p, nodetest.FakeMaster(p.T, string(sync)))
	nodetest.Eventually(p.T, "the node has all commands", func() bool { return p.MustDo("GET", "end") == "1" })
	return nodetest.Following(p.Addr)
}

func TestExportAndImportModules(t *testing.T) {
	t.Parallel()
	from, to := startEmpty(t), startEmpty(t)
	fillModules(from, "")
	for _, flags := range [][]string{{"--out"}, {"--dump", "--out"}, {"--rdb"}} {
		content, _ := exportOf(from, flags...)
		for range 2 { // the second time, the keys exist
			if flags[0] != "--rdb" {
				pipeInto(t, to.Addr, content)
			} else if out, err := importInto(to, content); err != nil {
				t.Fatalf("%v: %s", err, out)
			}
			mustHaveModulesOf(to, from, "")
			to.MustDo("BF.ADD", "sparse", "stale")
		}
		to.MustDo("FLUSHALL")
	}
	const later = "JSON.NUMINCRBY doc $.n[0] 2; BF.ADD sparse later; BF.ADD grown later"
	file, _ := exportOf(from, "--rdb")
	if out, err := importInto(to, withCommands(file, later)); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	pipeInto(t, from.Addr, withCommands(nil, later))
	mustHaveModulesOf(to, from, "")
}

func TestCompareModules(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	here, there := startEmpty(t), startEmpty(t)
	fillModules(here, "")
	fillModules(there, "")
	here.MustDo("JSON.SET", "order", "$", `{"a":1,"b":2}`)
	there.MustDo("JSON.SET", "order", "$", `{"b":2,"a":1}`)
	if out := harness.MustRun(t, "compare", "--addr", here.Addr, "--with",
		there.Addr); out != "8 keys and 0 libraries compared: 0 differ, 0 kept changing\n" {
		t.Errorf("got %s", out)
	}
	pipeInto(t, here.Addr, withCommands(nil, "JSON.SET doc $.n[1] 1; BF.ADD small c; BF.LOADCHUNK sparse 2700000 x"))
	here.MustDo("FT.SUGADD", "words", "zero", "1")
	out, err := harness.Run("compare", "--addr", here.Addr, "--with", there.Addr, "--settle", "10ms")
	harness.MustContain(t, fmt.Sprint(out, err), `"doc" of database 0 has another value`,
		`"small" of database 0 has the length 3 here and 2 there`,
		`"sparse" of database 0 has another value`, `"words" of database 0 has another value`,
		"4 differ", "exit status 1")
}

func TestFollowModules(t *testing.T) {
	t.Parallel()
	from, p := startEmpty(t), startEmpty(t)
	fillModules(from, "")
	file, _ := exportOf(from, "--rdb")
	const later = `MULTI; JSON.ARRAPPEND doc $.n 5; JSON.DEL doc $.tag; EXEC; BF.ADD sparse later; BF.INSERT small ITEMS c d` +
		"; FT.SUGADD words new 2 INCR; FT.SUGDEL words zero"
	pipeInto(t, from.Addr, withCommands(nil, later))
	fields := followFile(p, file, later+"; CF.ADD cuckoo a")
	mustHaveModulesOf(p, from, "")
	if fields["follow_left_out"] != "1" || !strings.Contains(fields["follow_left_out0"], `CF.ADD "cuckoo"`) {
		t.Errorf("INFO has %q", fields)
	}
	p.MustDo("RAFT", "VERIFY")
}

// TestModulesBeforeTheirVersion has a cluster that is held at a version without the types of modules.
func TestModulesBeforeTheirVersion(t *testing.T) {
	t.Parallel()
	from, p := startEmpty(t), startOfVersion2(t, "--max-cluster-version", "2")
	fillModules(from, "")
	file, _ := exportOf(from, "--rdb")
	for _, content := range [][]byte{file, withCommands(file, "BF.ADD small c")} {
		out, err := importInto(p, content, "--skip-unknown")
		harness.MustContain(t, out, "0 keys written", "7 keys that are of type module were left out")
		if err != nil {
			t.Error(err)
		}
	}
	fields := followFile(p, file, "BF.ADD small c; FT._CREATEIFNX i SCHEMA t TEXT")
	harness.MustContain(t, fmt.Sprint(fields), "follow_left_out:9",
		`key "sparse" in database 0: there is no type module here`, "FT._CREATEIFNX")
	p.MustAnswer("[end]", "KEYS", "*")
}

func TestRestoreModules(t *testing.T) {
	t.Parallel()
	archive, backup := t.TempDir(), filepath.Join(t.TempDir(), "backup")
	p := startEmpty(t, "--raft-listen", ports.Cluster.Free(t), "--archive", archive)
	fillModules(p, "early:")
	harness.AwaitBaseIn(t, archive)
	fillModules(p, "late:") // these are in the log of the archive
	p.MustDo("SET", "end", "1")
	harness.MustRun(t, "backup", "--addr", p.Addr, "--out", backup)
	harness.AwaitFound(t, archive, "--key", "end")
	for _, source := range []string{backup, archive} {
		restored := harness.StartRestored(t, "--from", source)
		mustHaveModulesOf(restored, p, "early:")
		mustHaveModulesOf(restored, p, "late:")
		restored.MustAnswer("[0 1]", "BF.MADD", "late:grown", "4999", "new")
		restored.Kill()
	}
}

// realFile returns a file that Redis has written with its modules.
func realFile(t *testing.T, name string) []byte {
	t.Helper()
	dir := nodetest.Recordings(t)
	content, err := os.ReadFile(filepath.Join(dir, name))
	if err != nil {
		t.Fatal(err)
	}
	return content
}

// TestRealFilesOfModules imports each file into one node, and lets another one follow a master that sends the file.
func TestRealFilesOfModules(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ file, keys, call, reply, lost string }{
		{"probabilistic-8.0.8.rdb", "5", "BF.MEXISTS grown a j t absent", "[1 1 1 0]", `"cgrown"`},
		{"rejson-dragonfly.rdb", "3", "", "", ""},
		{"rejson1-backward.rdb", "2", "", "", ""},
		{"rejson_2.0.0.rdb", "60", "", "", "shortread_idxJson_1"},
		{"redisearch_2.2.0_rejson_2.0.0.rdb", "60", "", "", "shortread_idxSearchJson_2"},
		{"redisearch_2.10.3.rdb", "60", "", "", "shortread_idxSearch_1"},
	} {
		t.Run(c.file, func(t *testing.T) {
			content := realFile(t, c.file)
			imports, follows := startEmpty(t), startEmpty(t)
			out, err := importInto(imports, content)
			harness.MustContain(t, out, c.keys+" keys written", c.lost)
			if (err == nil) != (c.lost == "") {
				t.Errorf("%v: %s", err, out)
			}
			fields := followFile(follows, content, "PING")
			harness.MustContain(t, fmt.Sprint(fields), c.lost)
			if (fields["follow_left_out"] == "0") != (c.lost == "") {
				t.Errorf("INFO has %q", fields)
			}
			imports.MustDo("SET", "end", "1")
			mustBeSame(t, imports.Addr, follows.Addr)
			if c.call != "" {
				imports.MustAnswer(c.reply, strings.Fields(c.call)...)
			}
		})
	}
}
