//go:build e2e

package migrate_test

import (
	"crypto/tls"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"redoubt/test/certs"
	"redoubt/test/internal/harness"
	"redoubt/test/nodetest"
	"redoubt/test/ports"
)

// secureOnly is a node that accepts clients only by TLS, with the certificates that a client needs.
type secureOnly struct {
	*harness.Node
	ca    *certs.CA
	pair  certs.Pair
	flags []string // connection flags for redoubt commands
}

func startSecureOnly(t *testing.T) *secureOnly {
	t.Helper()
	ca := certs.NewCA(t, "clients")
	pair := ca.Issue("server", time.Now().Add(time.Hour))
	p := harness.NewNode(t, 1, "--raft-listen", ports.Cluster.Free(t), "--tls-cert-file", pair.Cert, "--tls-key-file",
		pair.Key, "--tls-ca-cert-file", ca.File)
	p.Args = append(p.Args, "--listen", "", "--tls-listen", p.Addr)
	s := &secureOnly{
		p, ca, pair, []string{"--addr", p.Addr, "--tls", "--cacert", ca.File, "--cert", pair.Cert, "--key", pair.Key},
	}
	s.Launch()
	nodetest.Eventually(t, "the node answers by TLS", func() bool {
		_, err := harness.Run(append([]string{"health"}, s.flags...)...)
		return err == nil
	})
	return s
}

func (s *secureOnly) dial(t *testing.T) *nodetest.Conn {
	t.Helper()
	secure, err := tls.Dial("tcp", s.Addr, s.ca.Client(s.pair))
	if err != nil {
		t.Fatal(err)
	}
	c := nodetest.NewConn(secure)
	t.Cleanup(c.Close)
	return c
}

// TestMigrateToSecurePort migrates keys to a node that accepts clients only by TLS.
func TestMigrateToSecurePort(t *testing.T) {
	t.Parallel()
	target := startSecureOnly(t)
	host, port, _ := net.SplitHostPort(target.Addr)
	source := harness.NewNode(t, 1, "--raft-listen", ports.Cluster.Free(t), "--tls-cluster", "--tls-cert-file",
		target.pair.Cert,
		"--tls-key-file", target.pair.Key, "--tls-ca-cert-file", target.ca.File)
	plain := harness.NewNode(t, 1, "--raft-listen", ports.Cluster.Free(t))
	other := certs.NewCA(t, "others")
	stranger := harness.NewNode(t, 1, "--raft-listen", ports.Cluster.Free(t), "--tls-cluster", "--tls-cert-file",
		target.pair.Cert,
		"--tls-key-file", target.pair.Key, "--tls-ca-cert-file", other.File)
	large := strings.Repeat("text", 500_000)
	for p, want := range map[*harness.Node]string{
		source:   "OK",
		plain:    "IOERR",
		stranger: "IOERR error or timeout connecting",
	} {
		p.Start()
		p.MustDo("SET", "text", large)
		p.MustDo("HSET", "hash", "a", "1")
		got, err := p.Do("MIGRATE", host, port, "", "3", "60000", "REPLACE", "KEYS", "text", "none", "hash")
		if err != nil && !strings.HasPrefix(err.Error(), want) || err == nil && got != want {
			t.Errorf("MIGRATE: %v %v, want %s", got, err, want)
		}
		left := map[bool]string{true: "0", false: "2"}[want == "OK"]
		if got := fmt.Sprint(p.MustDo("EXISTS", "text", "hash")); got != left {
			t.Errorf("%s keys are left after %s", got, want)
		}
	}
	c := target.dial(t)
	for _, call := range []struct {
		want  any
		words []string
	}{{"OK", []string{"SELECT", "3"}}, {large, []string{"GET", "text"}}, {"1", []string{"HGET", "hash", "a"}}} {
		if got, err := c.Do(call.words...); err != nil || got != call.want {
			t.Errorf("%q: %.100v %v", call.words, got, err)
		}
	}
}

// TestMoveBySecurePort imports a dump into a node that accepts clients only by TLS, and exports it again.
func TestMoveBySecurePort(t *testing.T) {
	t.Parallel()
	p := startSecureOnly(t)
	if out, err := harness.Run("import", "--addr", p.Addr, "--timeout", "5s", stringsDump); err == nil {
		t.Errorf("import without TLS: %s", out)
	}
	if out, err := harness.Run("import", "--addr", p.Addr, "--tls", "--cacert", p.ca.File, stringsDump); err == nil {
		t.Errorf("import without a certificate: %s", out)
	}
	if out := harness.MustRun(t, append(append([]string{"import"}, p.flags...), stringsDump)...); !strings.Contains(out,
		"903 keys written") {
		t.Error(out)
	}
	file := filepath.Join(t.TempDir(), "keys")
	if out := harness.MustRun(t, append([]string{"export", "--out", file}, p.flags...)...); !strings.Contains(out,
		"903 keys written") {
		t.Error(out)
	}
	to := harness.NewNode(t, 1, "--raft-listen", ports.Cluster.Free(t))
	to.Start()
	data, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	loadInto(t, to.Addr, data)
	checkKeys(t, to.Addr)
}
