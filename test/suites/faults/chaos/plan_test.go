// Peers shake hands often, so they use X25519: the post-quantum key exchange and its fallback, P-384, cost much more.
//go:debug tlsmlkem=0
//go:debug tlsdemote256ecc=0

package chaos

import (
	"fmt"
	"path/filepath"
	"testing"
	"time"

	"redoubt/test/certs"
	"redoubt/test/internal/harness"
	"redoubt/test/suites/faults/chaos/workload"
)

// plan has the topology and the features of a seed.
type plan struct {
	voters    []int // of each shard
	learner   bool
	sharded   bool
	splitKeys bool
	splitAll  bool // SHARD SPLIT-KEYS ON
	selfHeal  bool
	archive   bool
	everysec  bool
	peerTLS   bool
	hostNames bool
	secret    bool
	password  string
}

func newPlan(d dice) plan {
	p := plan{
		voters:    pick(d, [][]int{{1}, {3}, {3}, {3}, {3}, {3}, {5}, {3, 3}, {3, 3}, {1, 3}, {1, 1}, {1, 1, 1}}...),
		learner:   d.oneIn(6),
		splitKeys: !d.oneIn(4),
		selfHeal:  !d.oneIn(4),
		archive:   d.oneIn(2),
		everysec:  d.oneIn(4),
		peerTLS:   d.oneIn(8),
		hostNames: d.oneIn(3),
		secret:    d.oneIn(2),
	}
	p.sharded = d.oneIn(8) || len(p.voters) > 1
	if d.oneIn(2) && p.secret {
		p.password = "password-of-the-default-user"
	}
	p.splitAll = p.sharded && !d.oneIn(4)
	return p
}

func archiveIn(dir string) string { return filepath.Join(dir, "archive") }

// commonFlags returns the flags that all nodes share, and creates the files that they name in dir.
func (p plan) commonFlags(t *testing.T, dir string) []string {
	flags := []string{
		"--protected-mode=no",
		fmt.Sprint("--self-heal=", p.selfHeal),
		fmt.Sprint("--split-keys=", p.splitKeys),
	}
	if p.archive {
		flags = append(flags, "--archive", archiveIn(dir))
	}
	if p.everysec {
		flags = append(flags, "--appendfsync=everysec")
	}
	if p.secret {
		flags = append(flags,
			"--cluster-secret-file", harness.WriteFile(t, dir, "secret", "the-secret-of-all-nodes-of-this-cluster"))
	}
	if p.password != "" {
		flags = append(flags, "--requirepass", p.password)
	}
	if p.peerTLS {
		ca := certs.NewCA(t, "nodes")
		pair := ca.Issue("node", time.Now().Add(24*time.Hour))
		flags = append(flags, "--peer-tls=require",
			"--peer-tls-ca-cert-file", ca.File, "--peer-tls-cert-file", pair.Cert, "--peer-tls-key-file", pair.Key)
	}
	return flags
}

// homeFlags returns the flags of the home's founders.
func (p plan) homeFlags() []string {
	if !p.sharded {
		return nil
	}
	return []string{"--spread", "0," + workload.SpreadPrefix}
}

// nodeFlags returns the settings in which nodes may differ from each other, and from their own last run.
func nodeFlags(d dice) []string {
	flags := []string{
		"--election-timeout=" + pick(d, "400ms", "600ms", "600ms", "600ms", "1500ms"),
		"--heartbeat-interval=" + pick(d, "70ms", "100ms", "100ms"),
		"--request-timeout=" + pick(d, "1500ms", "2s", "5s"),
		"--reads=" + pick(d, "lease", "lease", "linearizable"),
		"--cache-bytes=" + pick(d, "1mb", "16mb"),
		"--leader-priority=" + pick(d, "0", "0", "0", "0", "0", "1"),
		"--stop-wait=" + pick(d, "0s", "0s", "2s"),
	}
	if d.oneIn(2) {
		flags = append(flags, "--snapshot-log-bytes="+pick(d, "64kb", "256kb"))
	}
	return flags
}
