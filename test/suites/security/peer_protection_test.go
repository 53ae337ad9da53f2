//go:build e2e

package security_test

import (
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"redoubt/test/certs"
	"redoubt/test/internal/harness"
	"redoubt/test/nodetest"
	"redoubt/test/ports"
	"redoubt/test/tier"
)

const (
	clusterSecret = "a secret that only nodes know"
	nextSecret    = "the secret that comes after it"
)

func secretFile(t *testing.T, lines ...string) string {
	t.Helper()
	name := filepath.Join(t.TempDir(), "secret")
	writeSecret(t, name, lines...)
	return name
}

func writeSecret(t *testing.T, name string, lines ...string) {
	t.Helper()
	if err := os.WriteFile(name, []byte(strings.Join(lines, "\n")), 0o600); err != nil {
		t.Fatal(err)
	}
}

func peerTLS(mode string, ca *certs.CA, p certs.Pair) []string {
	return []string{
		"--peer-tls", mode, "--peer-tls-cert-file", p.Cert, "--peer-tls-key-file", p.Key,
		"--peer-tls-ca-cert-file", ca.File,
	}
}

// restartWithArgs shuts a node down cleanly and starts it with the given arguments.
func restartWithArgs(p *harness.Node, args []string) {
	p.T.Helper()
	p.Signal(syscall.SIGTERM)
	if code := p.AwaitExit(nodetest.Patience); code != 0 {
		p.T.Fatalf("node %d stops with %d", p.ID, code)
	}
	p.Args = args
	p.Start()
}

// awaitAll waits until all members are active.
func awaitAll(t *testing.T, c harness.Nodes) {
	t.Helper()
	nodetest.Eventually(t, "all members are there", func() bool {
		active := 0
		for _, m := range c[0].Roster() {
			if m["active"] == 1 {
				active++
			}
		}
		return active == len(c)
	})
}

// TestRollingProtection adds TLS and a cluster secret to an unprotected cluster, one node at a time and under
// load. Afterwards a node without them must be refused.
func TestRollingProtection(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	c := harness.StartCluster(t)
	c.Leader(t)
	ca := certs.NewCA(t, "nodes")
	pairs := make([]certs.Pair, len(c))
	plain := make([][]string, len(c))
	for i, p := range c {
		pairs[i], plain[i] = ca.Issue(fmt.Sprint("node", p.ID), time.Now().Add(time.Hour)), p.Args
	}
	file := secretFile(t, clusterSecret, "none")
	stop, done := make(chan struct{}), make(chan []*harness.Writer)
	var progress atomic.Int64
	go func() { done <- harness.WriteUntil(c, 1, "roll", stop, &progress) }()
	harness.AwaitProgress(t, &progress, 20)
	for _, mode := range []string{"allow", "require"} {
		for i, p := range c {
			args := append(append([]string{}, plain[i]...), "--cluster-secret-file", file)
			restartWithArgs(p, append(args, peerTLS(mode, ca, pairs[i])...))
			awaitAll(t, c)
			harness.AwaitProgress(t, &progress, 20)
		}
	}
	writeSecret(t, file, clusterSecret) // connections without a secret are now refused, without a restart
	for _, p := range c {
		nodetest.Eventually(t, "the new file is read", func() bool {
			return strings.Contains(p.Output(), "reloaded changed files")
		})
	}
	harness.AwaitProgress(t, &progress, 20)
	close(stop)
	harness.CheckWrites(t, c[0], <-done)

	victim := c[2]
	restartWithArgs(victim, plain[2])
	for _, p := range c[:2] {
		nodetest.Eventually(t, "the others refuse it", func() bool {
			return strings.Contains(p.Output(), "has --peer-tls require")
		})
	}
	nodetest.Eventually(t, "the node logs what to do", func() bool {
		return strings.Contains(victim.Output(), "set it to allow or require on the others, too")
	})
	if got, err := c[0].Do("SET", "still", "there"); err != nil || got != "OK" {
		t.Errorf("the others do not go on: %v %v", got, err)
	}
	restartWithArgs(victim, append(append([]string{}, plain[2]...), peerTLS("require", ca, pairs[2])...))
	nodetest.Eventually(t, "TLS without the secret is refused", func() bool {
		return strings.Contains(victim.Output(), "has no cluster secret, and this node requires it")
	})
	restartWithArgs(victim,
		append(append(append([]string{}, plain[2]...), "--cluster-secret-file", file),
			peerTLS("require", ca, pairs[2])...))
	awaitAll(t, c)
	for _, p := range c {
		if strings.Contains(p.Output(), clusterSecret) {
			t.Errorf("node %d has logged the secret", p.ID)
		}
	}
}

// TestSecretIsReplaced changes the cluster secret by editing the secret file only. A node that restarts
// afterwards must reconnect to the others.
func TestSecretIsReplaced(t *testing.T) {
	t.Parallel()
	file := secretFile(t, clusterSecret)
	c := harness.StartCluster(t, "--cluster-secret-file", file)
	c.Leader(t)
	for i, lines := range [][]string{{clusterSecret, nextSecret}, {nextSecret, clusterSecret}, {nextSecret}} {
		writeSecret(t, file, lines...)
		for _, p := range c {
			nodetest.Eventually(t, "the new file is read", func() bool {
				return strings.Count(p.Output(), "reloaded changed files") > i || p == c[0] && i > 0
			})
		}
		if i < 2 {
			continue
		}
		c[0].Kill() // it restarts with the current file, as the others have it
		c[0].Start()
		awaitAll(t, c)
	}
	writeSecret(t, file, "short")
	nodetest.Eventually(t, "a broken file is reported", func() bool {
		return strings.Contains(c[1].Output(), "can't be used")
	})
	if got, err := c[1].Do("SET", "k", "v"); err != nil || got != "OK" {
		t.Errorf("a broken file stops the node: %v %v", got, err)
	}
}

// TestJoinWithSecret checks that a node can join only with the cluster secret, and that it logs the reason if
// it can't.
func TestJoinWithSecret(t *testing.T) {
	t.Parallel()
	ca := certs.NewCA(t, "clients")
	server, client := ca.Issue("server", time.Now().Add(time.Hour)), ca.Issue("client", time.Now().Add(time.Hour))
	file, wrong := secretFile(t, clusterSecret), secretFile(t, nextSecret)
	first := harness.NewMember(t, 1)
	secure := ports.Cluster.Free(t)
	first.Args = append(first.Args, "--cluster-secret-file", file, "--tls-listen", secure,
		"--tls-cert-file", server.Cert,
		"--tls-key-file", server.Key, "--tls-ca-cert-file", ca.File)
	first.Start()
	byTLS := []string{"--tls", "--cacert", ca.File, "--cert", client.Cert, "--key", client.Key}
	for says, args := range map[string][]string{
		"this cluster has a secret":                        nil,
		"the cluster secret of the node that joins is not": {"--cluster-secret-file", wrong},
	} {
		p := harness.NewMember(t, 2, first.Addr)
		p.Args = append(p.Args, args...)
		p.Launch()
		nodetest.Eventually(t, "the node logs the reason", func() bool { return strings.Contains(p.Output(), says) })
		p.Kill()
	}
	if n := len(first.Roster()); n != 1 {
		t.Fatalf("%d members", n)
	}
	for _, args := range [][]string{{"RAFT", "JOIN", "127.0.0.1:1", "127.0.0.1:2", "5", "1"},
		{"RAFT", "JOIN", "127.0.0.1:1", "127.0.0.1:2", "5", "1", strings.Repeat("0", 64), strings.Repeat("0", 64),
			strings.Repeat("0", 64)}} {
		if got, err := first.Do(args...); err == nil {
			t.Errorf("%v: %v", args, got)
		}
	}
	third := harness.NewMember(t, 2, secure)
	third.Args = append(append(third.Args, "--cluster-secret-file", file), byTLS...)
	third.Start()
	first.AwaitVoters(1, 2)
	status := []string{"status", "--addr", secure, "--timeout", nodetest.Patience.String()}
	if got := harness.MustRun(t, append(status, byTLS...)...); !strings.Contains(got, "active") {
		t.Errorf("status by TLS: %s", got)
	}
	harness.MustRun(t, append([]string{"health", "--addr", secure}, byTLS...)...)
	if out, err := harness.Run("health", "--addr", secure, "--tls", "--cacert", ca.File); err == nil {
		t.Errorf("health without a certificate: %s", out)
	}
}

// TestCertificatesAreReplaced gives a running cluster new certificates from a new CA. A node that starts afterwards
// trusts only the new CA, so it finds the others only if they have read their files again.
func TestCertificatesAreReplaced(t *testing.T) {
	t.Parallel()
	nodes := certs.NewCA(t, "nodes")
	clients := certs.NewCA(t, "clients")
	ends := time.Now().Add(time.Hour)
	peer, server := nodes.Issue("node", ends), clients.Issue("server one", ends)
	var c harness.Nodes
	secure := make(map[*harness.Node]string)
	for id := 1; id <= 3; id++ {
		addr := ports.Cluster.Free(t)
		p := harness.NewNode(t, id,
			append(peerTLS("require", nodes, peer), "--tls-listen", addr, "--tls-cert-file", server.Cert,
				"--tls-key-file", server.Key, "--tls-auth-clients", "no")...)
		c = append(c, p)
		secure[p] = addr
	}
	c.Found(t)
	awaitAll(t, c)
	awaitShown := func(name string) {
		t.Helper()
		for _, p := range c {
			nodetest.Eventually(t, fmt.Sprintf("node %d shows the certificate %q", p.ID, name), func() bool {
				conn, err := tls.Dial("tcp", secure[p], clients.Client(certs.Pair{}))
				if err != nil {
					return false
				}
				defer conn.Close()
				return conn.ConnectionState().PeerCertificates[0].Subject.CommonName == name
			})
		}
	}
	awaitShown("server one")
	harness.WriteFile(t, filepath.Dir(server.Cert), filepath.Base(server.Cert), "no certificate")
	harness.AwaitLine(c[0], "can't be used")
	awaitShown("server one")

	next := certs.NewCA(t, "next nodes")
	next.Renew(peer, "node", ends)
	if err := os.Rename(next.File, nodes.File); err != nil {
		t.Fatal(err)
	}
	clients.Renew(server, "server two", ends)
	awaitShown("server two")
	c[0].Kill()
	c[0].Start()
	awaitAll(t, c)
	c[0].MustDo("SET", "k", "v")
}

// TestRaftPortTellsStrangersNothing sends unauthenticated requests to the Raft port: the node must close the
// connection without revealing the cluster id.
func TestRaftPortTellsStrangersNothing(t *testing.T) {
	t.Parallel()
	file := secretFile(t, clusterSecret)
	c := harness.StartCluster(t, "--cluster-secret-file", file)
	c.Leader(t)
	cluster := c[0].RaftField("cluster")
	addr := ""
	for i, arg := range c[0].Args {
		if arg == "--raft-listen" {
			addr = c[0].Args[i+1]
		}
	}
	hello := fmt.Sprintf(
		`{"Hello":{"Version":1,"VersionMin":1,"ClusterID":%d,"From":2,"To":1,"Incarnation":1},"Snapshot":true}`, 1)
	for _, text := range []string{
		"PING\r\n", string(nodetest.Command("RAFT", "NODES")), "\x00\x00\x00\x40\x00\x00\x00\x00" + hello,
	} {
		conn, err := net.Dial("tcp", addr)
		if err != nil {
			t.Fatal(err)
		}
		_, _ = io.WriteString(conn, text)
		_ = conn.SetReadDeadline(time.Now().Add(nodetest.Patience))
		answer, err := io.ReadAll(conn)
		conn.Close()
		if errors.Is(err, os.ErrDeadlineExceeded) || strings.Contains(string(answer), cluster) {
			t.Errorf("%.20q is answered: %q %v", text, answer, err)
		}
	}
}

// TestSnapshotOnTheWire sends a snapshot to a node that was down, with a cluster secret and with TLS between
// the nodes.
func TestSnapshotOnTheWire(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	const n, size = 600, 10_000
	ca := certs.NewCA(t, "nodes")
	protections := map[string][]string{
		"secret": {"--cluster-secret-file", secretFile(t, clusterSecret)},
		"TLS":    peerTLS("require", ca, ca.Issue("node", time.Now().Add(time.Hour))),
	}
	for name, args := range protections {
		t.Run(name, func(t *testing.T) {
			c := harness.StartCluster(t, append(args, "--snapshot-log-bytes", "1mb")...)
			away := c.Others(c.Leader(t))[0]
			c.FillWithout(t, away, "k", n, size)
			away.Start()
			harness.CheckFilled(t, away, "k", n, size)
			nodetest.Eventually(t, "the node says that it has a snapshot", func() bool {
				return strings.Contains(away.Output(), "snapshot installed")
			})
			awaitAll(t, c)
		})
	}
}

// The systemd unit runs check-config, which must not stop a node whose peers trust another CA than it does.
func TestCheckConfigReportsUntrustedPeerCertificate(t *testing.T) {
	t.Parallel()
	ours, other := certs.NewCA(t, "ours"), certs.NewCA(t, "other")
	for issuer, want := range map[*certs.CA]string{ours: "the settings are good", other: "is not trusted by the CA"} {
		flags := peerTLS("require", ours, issuer.Issue("node", time.Now().Add(time.Hour)))
		out, err := harness.Run(append([]string{"check-config"}, flags...)...)
		if err != nil || !strings.Contains(out, want) || issuer == other && strings.Contains(out, "good") {
			t.Errorf("%v, want %q in:\n%s", err, want, out)
		}
	}
}
