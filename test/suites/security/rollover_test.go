//go:build e2e

package security_test

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gomodule/redigo/redis"

	"redoubt/internal/node/rollover"
	"redoubt/internal/operator/credential"
	"redoubt/test/certs"
	"redoubt/test/internal/harness"
	"redoubt/test/nodetest"
	"redoubt/wire"
)

// awaitRecord waits until all nodes have stored these secrets, and this state of TLS.
func awaitRecord(t *testing.T, c harness.Nodes, tlsSettled bool, secrets ...string) {
	t.Helper()
	for _, p := range c {
		nodetest.Eventually(t, "the node stores "+strings.Join(secrets, ", "), func() bool {
			record, err := rollover.Read(filepath.Join(p.Dir, "ROLLOVER"))
			return err == nil && record.TLSSettled == tlsSettled && slices.Equal(record.Secrets, secrets)
		})
	}
}

// rollTo restarts a node, which must then reach a majority.
func rollTo(t *testing.T, p *harness.Node, args ...[]string) {
	t.Helper()
	restartWithArgs(p, slices.Concat(args...))
	mustRepeat(t, p, "SET", "rolled", "1")
}

func dialRedigo(t *testing.T, p *harness.Node) redis.Conn {
	t.Helper()
	conn, err := redis.Dial("tcp", p.Addr, redis.DialReadTimeout(nodetest.Patience))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	return conn
}

func parseSecret(t *testing.T, text string) *wire.Secrets {
	t.Helper()
	secrets, err := wire.ParseSecrets(text)
	if err != nil {
		t.Fatal(err)
	}
	return secrets
}

// TestSecretRollsOver introduces a secret, begins a change and takes it back, changes the secret, and removes it.
func TestSecretRollsOver(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, "--secret-rollover", "--max-cluster-version", "3")
	c.Leader(t)
	var files []string
	var open [][]string
	for i, p := range c {
		files = append(files, secretFile(t, clusterSecret))
		open = append(open, p.Args)
		rollTo(t, p, open[i], []string{"--cluster-secret-file", files[i]})
	}
	awaitRecord(t, c, false, clusterSecret)
	if info, err := os.Stat(filepath.Join(c[0].Dir, "ROLLOVER")); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("the file with the secrets: %v, %v", info, err)
	}

	writeSecret(t, files[0], nextSecret)
	awaitRecord(t, c[:1], false, nextSecret, clusterSecret)
	rollTo(t, c[0], c[0].Args)
	writeSecret(t, files[0], clusterSecret)
	awaitRecord(t, c, false, clusterSecret)

	c[2].Kill()
	writeSecret(t, files[0], nextSecret)
	writeSecret(t, files[1], nextSecret)
	nodetest.Eventually(t, "the rollover waits only for the node that is down", func() bool {
		awaited := c[0].RaftField("rollover_awaits")
		return strings.Contains(awaited, "the same cluster secret at") && !strings.Contains(awaited, ",")
	})
	c[0].AwaitOutput("still accepts the former cluster secret")
	c[2].Start()
	mustRepeat(t, c[2], "SET", "returned", "1")
	writeSecret(t, files[2], nextSecret)
	awaitRecord(t, c, false, nextSecret)
	if credential.Prove(dialRedigo(t, c[0]), parseSecret(t, clusterSecret)) == nil {
		t.Error("the former secret still works")
	}

	for i, p := range c {
		rollTo(t, p, open[i])
		if out := p.Output(); strings.Contains(out, clusterSecret) || strings.Contains(out, nextSecret) {
			t.Errorf("node %d has logged a secret", p.ID)
		}
	}
	awaitRecord(t, c, false, "none")
}

// TestPeerTLSAuto turns TLS on and off with one restart of each node.
func TestPeerTLSAuto(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, "--max-cluster-version", "3")
	c.Leader(t)
	harness.WantRefusal(t, "takes a restart")(c[0].Do("CONFIG", "SET", "peer-tls", "require"))
	ca := certs.NewCA(t, "nodes")
	var plain [][]string
	for i, p := range c {
		plain = append(plain, p.Args)
		rollTo(t, p, plain[i], peerTLS("auto", ca, ca.Issue("node", time.Now().Add(time.Hour))))
	}
	awaitRecord(t, c, true)
	if out := c[0].Output(); !strings.Contains(out, "will require TLS") || strings.Contains(out, "accepts the former") {
		t.Errorf("the log does not say what the node waits for: %s", out)
	}

	restartWithArgs(c[2], plain[2])
	rollTo(t, c[0], c[0].Args)
	c[0].AwaitOutput("has seen TLS at all nodes")
	for _, p := range c[:2] {
		if err := credential.RelaxTLS(dialRedigo(t, p)); err != nil {
			t.Fatal(err)
		}
	}
	mustRepeat(t, c[2], "SET", "admitted", "1")
	rollTo(t, c[0], c[0].Args) // it must not require TLS again
	rollTo(t, c[1], plain[1])
	mustRepeat(t, c[0], "SET", "last", "1")
}

func TestNewProtectionIsChecked(t *testing.T) {
	t.Parallel()
	ours, other := certs.NewCA(t, "ours"), certs.NewCA(t, "other")
	end := time.Now().Add(time.Hour)
	load := func(issuer, trusted *certs.CA) *wire.Certs {
		pair := issuer.Issue("new", end)
		loaded, err := wire.LoadCerts(wire.Files{Cert: pair.Cert, Key: pair.Key, CA: trusted.File}, nil)
		if err != nil {
			t.Fatal(err)
		}
		return loaded
	}
	p := harness.StartNode(t, peerTLS("auto", ours, ours.Issue("node", end))...)
	conn := dialRedigo(t, p)
	member := p.MustDo("RAFT", "NODES").([]any)[0].([]any)
	raftAddr := member[slices.Index(member, any("raft_address"))+1].(string)
	for name, c := range map[string]struct {
		certs  *wire.Certs
		conn   redis.Conn
		passes bool
	}{
		"a renewed certificate":       {load(ours, ours), conn, true},
		"a certificate of another CA": {load(other, ours), conn, false},
		"trust in another CA":         {load(ours, other), nil, false},
		"no TLS":                      {nil, conn, true},
		"no TLS and no login":         {nil, nil, false},
	} {
		if err := (credential.Protection{Certs: c.certs}).Check(t.Context(), c.conn,
			raftAddr); (err == nil) != c.passes {
			t.Errorf("%s: %v", name, err)
		}
	}
}
