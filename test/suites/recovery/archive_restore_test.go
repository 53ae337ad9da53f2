//go:build e2e

package recovery_test

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"filippo.io/age"

	"redoubt/test/internal/harness"
	"redoubt/test/internal/scenario"
	"redoubt/test/nodetest"
	"redoubt/test/ports"
)

// newAgeKey returns a public key, and the file with its private key.
func newAgeKey(t *testing.T) (recipient, file string) {
	//lint:ignore SA1019 users have such keys
	identity, err := age.GenerateX25519Identity()
	file = filepath.Join(t.TempDir(), "key")
	if err == nil {
		err = os.WriteFile(file, []byte(identity.String()+"\n"), 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
	return identity.Recipient().String(), file
}

// mustRefuse runs a redoubt command that has to fail with a text, and returns its output.
func mustRefuse(t *testing.T, text string, args ...string) string {
	t.Helper()
	out, err := harness.Run(args...)
	if err == nil || !strings.Contains(out, text) {
		t.Errorf("redoubt %s: got %v, %s; want a failure with %q", strings.Join(args, " "), err, out, text)
	}
	return out
}

// TestRestoreAcrossUpgrade replays an encrypted archive in which the cluster version rises and a member is added.
func TestRestoreAcrossUpgrade(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		archive := t.TempDir()
		recipient, key := newAgeKey(t)
		p := harness.NewNode(t, 1, "--raft-listen", ports.Cluster.Free(t), "--archive", archive, "--archive-recipient",
			recipient, "--max-cluster-version", "1")
		p.Start()
		p.MustDo("SET", "first", "1")
		harness.AwaitBaseIn(t, archive)
		p.MustDo("SADD", "old", "a", "b", "c")
		p.Kill()
		p.Args = p.Args[:len(p.Args)-2]
		p.Start()
		p.MustDo("HSETEX", "new", "EX", "100000", "FIELDS", "1", "f", "v") // it waits for the newest version
		p.MustDo("RAFT", "ADD", "*", ports.Cluster.Free(t))
		p.MustDo("SPOP", "old")
		p.MustDo("SET", "a\r\n\xff", "binary")
		members := fmt.Sprint(p.MustDo("SORT", "old", "ALPHA"))
		sha := fmt.Sprint(p.MustDo("SCRIPT", "LOAD", "return redis.call('flushall')"))
		p.MustDo("EVALSHA", sha, "0")
		p.MustDo("SET", "last", "1")
		harness.AwaitFound(t, archive, "--identity", key, "--command", "set", "--key", "last")
		p.Kill()

		mustRefuse(t, "--identity", "restore", "--from", archive, "--data-dir", filepath.Join(t.TempDir(), "d"))
		if out := harness.MustRun(t, "archive", "verify", archive, "--identity", key); strings.Contains(out,
			" 0 state hashes") {
			t.Error(out)
		}
		if out := harness.MustRun(t, "archive", "find", archive, "--identity", key, "--key",
			`"a\x0d\x0a\xff"`); !strings.Contains(out, `SET "a\x0d\x0a\xff" binary`) {
			t.Error(out)
		}
		harness.MustContain(t, harness.MustRun(t, "archive", "find", archive, "--identity", key, "--command", "LPOP"),
			"No command in the log matches", "The archive ends with entry")
		flush, _ := harness.AwaitFound(t, archive, "--identity", key, "--command", "FLUSHALL")
		before := harness.StartRestored(t, "--from", archive, "--identity", key, "--before", flush)
		got := fmt.Sprint(before.MustDo("SORT", "old", "ALPHA"), before.MustDo("HGET", "new", "f"))
		if got != members+"v" {
			t.Errorf("before the flush: got %s, want %sv", got, members)
		}
		if got := fmt.Sprint(harness.StartRestored(t, "--from", archive, "--identity", key).MustDo("KEYS",
			"*")); got != "[last]" {
			t.Errorf("the newest state has %s", got)
		}
	})
}

// TestRestoreToMoments restores by time, and from an archive that loses segments.
func TestRestoreToMoments(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		archive := t.TempDir()
		p := harness.NewNode(t, 1, "--raft-listen", ports.Cluster.Free(t), "--archive", archive)
		p.Start()
		p.MustDo("SET", "k0", "1")
		harness.AwaitBaseIn(t, archive)
		p.Kill() // the next segment then begins with the entry of an election
		p.Start()
		var indexes, times []string
		for _, key := range []string{"k1", "k2", "k3"} { // each in a segment of its own
			p.MustDo("SET", key, "1")
			index, at := harness.AwaitFound(t, archive, "--key", key)
			indexes = append(indexes, index)
			times = append(times, at)
		}
		p.Kill()
		if got := harness.StartRestored(t, "--from", archive, "--at", times[1]).MustDo("EXISTS", "k0", "k1", "k2",
			"k3"); fmt.Sprint(got) != "2" {
			t.Errorf("%v keys exist just before the third", got)
		}
		dir := filepath.Join(t.TempDir(), "d")
		restore := []string{"restore", "--from", archive, "--data-dir", dir}
		mustRefuse(t, "These ranges can be restored", append(restore, "--at", "1h ago")...)
		mustRefuse(t, "does not reach", append(restore, "--before", "1000000")...)

		founder := func(id, before string) string {
			out := harness.MustRun(t, "restore", "--from", archive, "--data-dir", filepath.Join(t.TempDir(), "d"),
				"--before", before,
				"--id", id, "--cluster", "1=127.0.0.1:1,2=127.0.0.1:2")
			_, cluster, _ := strings.Cut(out, "as cluster ")
			return cluster[:16]
		}
		if first := founder("1", indexes[1]); first != founder("2", indexes[1]) || first == founder("2", indexes[2]) {
			t.Error("the id of a restored cluster does not follow from the moment")
		}

		segments, _ := filepath.Glob(filepath.Join(archive, "*", "log", "*", "*-"+indexes[1]+"_*"))
		if len(segments) != 1 || os.WriteFile(segments[0], []byte("noise"), 0o600) != nil {
			t.Fatalf("the segment of k2: %q", segments)
		}
		mustRefuse(t, filepath.Base(segments[0])+" is damaged", restore...)
		mustRefuse(t, "last good state is "+times[0], "archive", "verify", archive)
		// The last good state can be restored even if the damaged segment overlaps it.
		overlapping := regexp.MustCompile(`_\d+-`+indexes[1]+"_").ReplaceAllString(segments[0],
			"_"+indexes[0]+"-"+indexes[1]+"_")
		if err := os.Rename(segments[0], overlapping); err != nil {
			t.Fatal(err)
		}
		_, advice, _ := strings.Cut(mustRefuse(t, filepath.Base(overlapping)+" is damaged", restore...), "--before ")
		harness.MustRun(t, "restore", "--from", archive, "--data-dir", filepath.Join(t.TempDir(), "d"), "--before",
			strings.TrimSpace(advice))
		if err := os.Remove(overlapping); err != nil {
			t.Fatal(err)
		}
		mustRefuse(t, "last good state is "+times[0], restore...)
		if out := mustRefuse(t, indexes[1]+" is missing", "archive", "find", archive, "--command",
			"SET"); !strings.Contains(out, "SET k3 1") {
			t.Errorf("find ends at a gap: %s", out)
		}
		if _, err := os.Stat(dir); err == nil {
			t.Error("a restore that has failed leaves its directory")
		}
	})
}

// verifyWithoutTempDir checks that a backup which cannot be unpacked is accepted, but not called whole.
func verifyWithoutTempDir(t *testing.T, file, key string) {
	t.Helper()
	missing := filepath.Join(file, "missing")
	if nodetest.Simulated() { // os.TempDir reads the environment of the test
		defer t.Setenv("TMPDIR", os.TempDir())
		t.Setenv("TMPDIR", missing)
	}
	out, err := nodetest.Invocation{
		Args: []string{"backup", "verify", file, "--identity", key},
		Env:  []string{"TMPDIR=" + missing},
	}.CombinedOutput()
	if err != nil || strings.Contains(out, "is whole") {
		t.Errorf("without a temporary directory: %v, %s", err, out)
	}
}

// TestEncryptedBackup also covers the flags that a restore from a backup refuses.
func TestEncryptedBackup(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		recipient, key := newAgeKey(t)
		_, otherKey := newAgeKey(t)
		file, settings := filepath.Join(t.TempDir(), "backup"), filepath.Join(t.TempDir(), "conf")
		p := harness.NewNode(t, 1, "--raft-listen", ports.Cluster.Free(t))
		p.Start()
		p.MustDo("SET", "key", "value")
		harness.MustRun(t, "backup", "--addr", p.Addr, "--out", file, "--recipient", recipient)
		mustRefuse(t, "it is encrypted", "backup", "verify", file)
		mustRefuse(t, "to another key", "backup", "verify", file, "--identity", otherKey)
		harness.MustRun(t, "backup", "verify", file, "--identity", key)
		verifyWithoutTempDir(t, file, key)

		if err := os.WriteFile(settings, []byte("join "+p.Addr+"\n"), 0o600); err != nil {
			t.Fatal(err)
		}
		restore := []string{"restore", "--from", file, "--identity", key, "--data-dir", filepath.Join(t.TempDir(), "d")}
		mustRefuse(t, "does not take --join", append(restore, "--join", p.Addr)...)
		mustRefuse(t, "does not take --join", append(restore, "--config", settings)...)
		mustRefuse(t, "need an archive", append(restore, "--at", "1m ago")...)
		restored := harness.NewNode(t, 1, "--raft-listen", ports.Cluster.Free(t), "--config", settings)
		harness.MustRun(t, "restore", "--data-dir", restored.Dir, "--from", file, "--identity", key, "--config",
			settings, "--join=")
		restored.Launch()
		if code := restored.AwaitExit(nodetest.Patience); code != 1 {
			t.Errorf("beside the cluster that it should join, the restored node exits with %d", code)
		}
		harness.MustContain(t, restored.Output(), "serves at "+p.Addr, "leave --join out")
		p.Stop()
		restored.Start()
		if got := restored.MustDo("GET", "key"); got != "value" {
			t.Errorf("the restored node has %v", got)
		}
		nodetest.Eventually(t, "a warning that join has no effect", func() bool {
			return strings.Contains(restored.Output(), "joins no cluster")
		})
	})
}
