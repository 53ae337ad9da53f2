package cluster_test

import (
	"fmt"
	"io"
	"net/http"
	"regexp"
	"strings"
	"testing"
	"time"

	"redoubt/test/certs"
	"redoubt/test/internal/harness"
	"redoubt/test/nodetest"
	"redoubt/test/ports"
	"redoubt/test/tier"
)

// awaitStatus waits until redoubt status at a node succeeds or fails as expected, and prints all the patterns.
func awaitStatus(t *testing.T, p *harness.Node, succeeds bool, patterns ...string) {
	t.Helper()
	last := ""
	defer func() {
		if t.Failed() {
			t.Log(last)
		}
	}()
	nodetest.Eventually(t, fmt.Sprintf("status prints %q", patterns), func() bool {
		out, err := harness.Run("status", "--addr", p.Addr)
		last = out
		for _, pattern := range patterns {
			if !regexp.MustCompile(pattern).MatchString(out) {
				return false
			}
		}
		return (err == nil) == succeeds
	})
}

// TestStatusOfNodesOutOfReach: a node whose advertised address does not work from here is not down, and a node that is
// down has no lag.
func TestStatusOfNodesOutOfReach(t *testing.T) {
	tier.E2E(t)
	t.Parallel()
	c := harness.StartCluster(t, "--advertise", ports.Cluster.Free(t))
	asked := c.Others(c.Leader(t))[0]
	awaitStatus(t, asked, true, `, version [1-9]\d*, led by node`, `(?s)active, but not asked.*active, but not asked`,
		`could not be asked`)
	dead := c.Others(asked)[0]
	dead.Kill()
	awaitStatus(t, asked, true, fmt.Sprintf(`│ +%d │[^│]+│[^│]+│( +│){7}[^│]+│ down`, dead.ID))
}

// TestStatusOfTwoClusters: status fails although its cluster has a leader, if another cluster has the client address or
// the Raft address of a member.
func TestStatusOfTwoClusters(t *testing.T) {
	tier.E2E(t)
	t.Parallel()
	raft := ports.Cluster.Free(t)
	other := harness.NewNode(t, 1, "--raft-listen", raft)
	other.Start()
	other.MustDo("SET", "founded", "1") // a node that is still founding stops when it meets another cluster
	for _, addresses := range [][]string{{raft}, {ports.Cluster.Free(t), other.Addr}} {
		p := harness.NewNode(t, 1, "--raft-listen", ports.Cluster.Free(t))
		p.Start()
		awaitStatus(t, p, true, "led by node")
		p.MustDo(append(append([]string{"RAFT", "ADD", "2"}, addresses...), "LEARNER")...)
		awaitStatus(t, p, false, "led by node",
			"different clusters, "+p.RaftField("cluster")+" and "+other.RaftField("cluster"))
	}
}

// TestCertificateExpiry: the metrics have the expiry of each file in use, also after it was renewed.
func TestCertificateExpiry(t *testing.T) {
	tier.E2E(t)
	t.Parallel()
	ca := certs.NewCA(t, "ca")
	soon := time.Now().Add(time.Hour)
	later := time.Now().Add(2 * time.Hour)
	clients := ca.Issue("clients", soon)
	peers := ca.Issue("peers", later)
	web := ports.Cluster.Free(t)
	harness.NewNode(t, 1, "--raft-listen", ports.Cluster.Free(t), "--http-listen", web, "--tls-listen",
		ports.Cluster.Free(t),
		"--tls-auth-clients", "no", "--tls-cert-file", clients.Cert, "--tls-key-file", clients.Key,
		"--peer-tls", "require",
		"--peer-tls-cert-file", peers.Cert, "--peer-tls-key-file", peers.Key, "--peer-tls-ca-cert-file",
		ca.File).Start()
	await := func(file, value string) {
		line := fmt.Sprintf("redoubt_certificate_expiry_timestamp_seconds{file=%q} %s", file, value)
		nodetest.Eventually(t, line, func() bool {
			reply, err := http.Get("http://" + web + "/metrics")
			if err != nil {
				return false
			}
			defer reply.Body.Close()
			text, _ := io.ReadAll(reply.Body)
			return strings.Contains(string(text), line)
		})
	}
	seconds := func(at time.Time) string { return fmt.Sprintln(float64(at.Unix())) }
	await(clients.Cert, seconds(soon))
	await(peers.Cert, seconds(later))
	await(ca.File, "")
	ca.Renew(clients, "clients", later)
	await(clients.Cert, seconds(later))
}

// TestStatusCausesNoErrors: monitoring must not show up in the statistics as a failing client.
func TestStatusCausesNoErrors(t *testing.T) {
	t.Parallel()
	p := harness.StartNode(t)
	awaitStatus(t, p, true)
	p.MustDo("CONFIG", "RESETSTAT")
	harness.MustRun(t, "status", "--addr", p.Addr)
	if stats := p.MustDo("INFO", "errorstats").(string); strings.Contains(stats, "errorstat_") {
		t.Error(stats)
	}
}
