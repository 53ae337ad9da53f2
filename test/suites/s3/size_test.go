package s3_test

import (
	"crypto/rand"
	"fmt"
	"strconv"
	"strings"
	"testing"

	"redoubt/test/nodetest"
)

func noise(bytes int) string {
	b := make([]byte, bytes)
	_, _ = rand.Read(b)
	return string(b)
}

// TestMaxBytes writes several times the limit, and then a state for which the limit is too small.
func TestMaxBytes(t *testing.T) {
	s := newSite(t)
	n := s.single("--archive-max-bytes", "2mb")
	n.Start()
	awaitArchived(n)
	for i := range 12 {
		for range 10 {
			n.MustDo("SET", "noise", noise(50_000))
		}
		n.MustDo("SET", "round", fmt.Sprint(i))
		awaitArchived(n)
	}
	nodetest.Eventually(t, "a size below the limit", func() bool {
		bytes, _ := strconv.Atoi(archiveOf(n)["bytes"])
		return 0 < bytes && bytes <= 2<<20
	})
	awaitField(n, "shortened", "1")

	n.MustDo("SET", "large", noise(3<<20))
	n.MustDo("SET", "more", "1")
	nodetest.Eventually(t, "an error that names the limit", func() bool {
		return strings.Contains(archiveOf(n)["error"], "--archive-max-bytes")
	})
	if round := s.restored("round", location); round != "11" {
		t.Errorf("the full archive restores round %v", round)
	}
}

func TestBaseAndPruneCommands(t *testing.T) {
	s := newSite(t)
	nodes := s.cluster("--max-cluster-version", "3")
	startAll(nodes)
	awaitArchived(nodes...)
	mustWrite(nodes[0], "SET", "k", "v")
	awaitArchived(nodes...)
	run := func(args ...string) string {
		t.Helper()
		out, err := s.run(args...)
		if err != nil {
			t.Fatalf("%v: %v\n%s", args, err, out)
		}
		return out
	}
	bases := func() int { return strings.Count(run("archive", "list", location), "base snapshot of") }
	nodetest.Eventually(t, "the size on node 3", func() bool { return archiveOf(nodes[2])["oldest_time_ms"] != "0" })
	run("archive", "base", "--addr", nodes[2].Addr)
	run("archive", "prune", "--addr", nodes[2].Addr)
	if n := bases(); n < 2 {
		t.Fatalf("the archive has %d bases", n)
	}
	oldest := archiveOf(nodes[0])["oldest_time_ms"]
	nodetest.Eventually(t, "one base", func() bool {
		run("archive", "prune", "--older-than", "1s", "--addr", nodes[2].Addr)
		return bases() == 1
	})
	nodetest.Eventually(t, "another oldest moment on node 1", func() bool {
		return archiveOf(nodes[0])["oldest_time_ms"] > oldest
	})
	if out := run("status", "--addr", nodes[0].Addr); !strings.Contains(out, "objects; restorable from") {
		t.Errorf("status:\n%s", out)
	}
	if v := s.restored("k", location); v != "v" {
		t.Errorf("the pruned archive restores %v", v)
	}
	mustWrite(nodes[0], "ACL", "SETUSER", "app", "on", ">secret", "+@all", "-@admin")
	if out, _ := s.run("archive", "prune", "--addr", nodes[0].Addr, "--user", "app", "--password",
		"secret"); !strings.Contains(out, "NOPERM") {
		t.Errorf("a user without @admin gets: %s", out)
	}
	for _, bad := range []string{"x", "BASE 1", "PRUNE 0", "PRUNE -1", "PRUNE 9223372036854775807", "PRUNE 1 2"} {
		if _, err := nodes[0].Do(strings.Fields("RAFT ARCHIVE " + bad)...); err == nil {
			t.Errorf("RAFT ARCHIVE %s is accepted", bad)
		}
	}
}
