package cluster_test

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"redoubt/test/internal/harness"
	"redoubt/test/ports"
	"redoubt/test/tier"
)

// TestBadStarts starts nodes with bad flags, busy addresses and damaged directories: all must refuse.
func TestBadStarts(t *testing.T) {
	tier.E2E(t)
	t.Parallel()
	p := harness.NewNode(t, 1)
	p.Args = append(p.Args, "--raft-listen", ports.Cluster.Free(t))
	p.Start()
	p.MustDo("SET", "key", "value")

	same := harness.NewNode(t, 2, "--raft-listen", ports.Cluster.Free(t))
	same.Args = append(same.Args, "--listen", p.Addr)
	harness.MustNotStart(t, same, "address already in use")
	busy := harness.NewNode(t, 3, "--raft-listen", ports.Cluster.Free(t))
	busy.Args = append(busy.Args, "--data-dir", p.Dir)
	harness.MustNotStart(t, busy, "in use by another process")
	flag := harness.NewNode(t, 4, "--no-such-flag")
	harness.MustNotStart(t, flag, "unknown flag")
	value := harness.NewNode(t, 5, "--snapshot-log-bytes", "many")
	harness.MustNotStart(t, value, "snapshot-log-bytes")
	list := harness.NewNode(t, 6, "--id", "1", "--cluster", "1=here,2=there")
	harness.MustNotStart(t, list, "--cluster")
	noID := harness.NewNode(t, 7, "--cluster", "1=127.0.0.1:1,2=127.0.0.1:2")
	harness.MustNotStart(t, noID, "--id")

	p.Kill()
	other := harness.NewNode(t, 8, "--id", "2", "--cluster", "1=127.0.0.1:1,2="+ports.Cluster.Free(t))
	other.Args = append(other.Args, "--data-dir", p.Dir)
	harness.MustNotStart(t, other, "belongs to node 1")
	damaged(t, p, "NODE", "NODE")
	damaged(t, p, "STATE", "STATE")
	p.Start()
	if got := p.MustDo("GET", "key"); got != "value" {
		t.Errorf("GET: %v", got)
	}
	p.Kill()
	if err := os.RemoveAll(filepath.Join(p.Dir, "log")); err != nil {
		t.Fatal(err)
	}
	harness.MustNotStart(t, p, "log")
}

// damaged flips a bit of a file, checks that the node refuses to start, and restores the file.
func damaged(t *testing.T, p *harness.Node, name, why string) {
	t.Helper()
	path := filepath.Join(p.Dir, name)
	good, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	bad := append([]byte{}, good...)
	bad[len(bad)/3] ^= 1
	if err := os.WriteFile(path, bad, 0o644); err != nil {
		t.Fatal(err)
	}
	harness.MustNotStart(t, p, why)
	if err := os.WriteFile(path, good, 0o644); err != nil {
		t.Fatal(err)
	}
}

// TestNewerFormat starts a node on a directory that a newer version has written.
func TestNewerFormat(t *testing.T) {
	t.Parallel()
	p := harness.NewNode(t, 1)
	p.Args = append(p.Args, "--raft-listen", ports.Cluster.Free(t))
	p.Start()
	p.Kill()
	path := filepath.Join(p.Dir, "NODE")
	data, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	body, _, _ := strings.Cut(string(data), "\n")
	body = regexp.MustCompile(`"format":\d+`).ReplaceAllString(body, `"format":99`)
	if err := os.WriteFile(path, []byte(body+"\n"+harness.CRCLine(body)), 0o644); err != nil {
		t.Fatal(err)
	}
	harness.MustNotStart(t, p, "newer version")
}
