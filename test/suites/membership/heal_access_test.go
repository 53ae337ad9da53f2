package membership_test

import (
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"redoubt/test/certs"
	"redoubt/test/internal/harness"
	"redoubt/test/internal/scenario"
	"redoubt/test/nodetest"
	"redoubt/test/ports"
)

func TestFoundersWithOnlyTLSPortsHeal(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		ca := certs.NewCA(t, "clients")
		pair := ca.Issue("node", time.Now().Add(time.Hour))
		c := harness.NewFounders(t, "--self-heal", "--tls-cert-file", pair.Cert, "--tls-key-file", pair.Key,
			"--tls-ca-cert-file", ca.File)
		for _, p := range c {
			p.Args = append(p.Args, "--listen", "", "--tls-listen", p.Addr)
			p.Launch()
		}
		awaitStatus := func(text string) {
			nodetest.Eventually(t, "three voters report "+text, func() bool {
				out, _ := harness.Run("status", "--addr", c[0].Addr, "--tls", "--cacert", ca.File, "--cert", pair.Cert,
					"--key", pair.Key)
				return strings.Contains(out, text) && strings.Count(out, "follower") == 2 &&
					!strings.Contains(out, "version 1,")
			})
		}
		awaitStatus("led by")
		c[2].DropVolume()
		c[2].Launch()
		awaitStatus("node 3 has healed")
	})
}

func TestNodeWarnsOfAPasswordThatPreventsHealing(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		const warning = "this node could not heal"
		c := harness.StartCluster(t, "--self-heal", "--appendfsync", "everysec")
		c.SeedKey(t)
		p := c[2]
		if strings.Contains(p.Output(), warning) {
			t.Error("the node warns although it needs no password")
		}
		c[0].MustDo("CONFIG", "SET", "requirepass", "new")
		harness.AwaitLine(p, warning)
		injury{files: "*/MANIFEST-*", how: "flip"}.inflict(t, p.Dir)
		harness.AwaitLine(p, "keeps voting until it can heal")

		p.DropVolume()
		p.Args = append(p.Args, "--requirepass", "old")
		p.Launch()
		nodetest.Eventually(t, "the node names the remedy", func() bool {
			return strings.Contains(harness.Refusal(p, "GET", "key"), "--join-password-file")
		})
		if strings.Contains(p.LastOutput(), "have no effect") {
			t.Error("the waiting node disowns its settings")
		}
		p.Kill()
		p.Args = append(p.Args, "--join-password", "new")
		p.Launch()
		nodetest.Eventually(t, "the node heals", func() bool {
			return strings.Contains(p.LastOutput(), "snapshot installed")
		})
	})
}

func TestSecretHealsDespiteAnOutdatedPassword(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		secret := filepath.Join(t.TempDir(), "secret")
		if err := os.WriteFile(secret, []byte("3f9a1c7e5b2d48069e1f7a3c5d8b2046"), 0o600); err != nil {
			t.Fatal(err)
		}
		c := harness.StartCluster(t, "--self-heal", "--cluster-secret-file", secret, "--join-password", "old")
		c.SeedKey(t)
		c.Leader(t).MustDo("CONFIG", "SET", "requirepass", "new")
		p := c[2]
		p.DropVolume()
		p.Launch()
		nodetest.Eventually(t, "the node heals", func() bool {
			return strings.Contains(p.LastOutput(), "snapshot installed")
		})
	})
}

// An advertised address may be meant for another network, and lead to another server in the network of the nodes.
func TestHealingSparesAdvertisedAddresses(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		var sawPassword atomic.Bool
		c := harness.NewFounders(t, "--self-heal", "--join-password", "precious")
		for _, p := range c {
			advertised := nodetest.Delay(t, p.Addr, func(sent []byte) time.Duration {
				if strings.Contains(string(sent), "precious") {
					sawPassword.Store(true)
				}
				return 0
			})
			p.Args = append(p.Args, "--advertise", advertised)
			p.Launch()
		}
		for _, p := range c {
			p.AwaitAnswer()
		}
		c.SeedKey(t)
		p := c.Others(c.Leader(t))[0]
		sawPassword.Store(false) // a member that was still starting may have made another try the next address
		injury{files: "*/MANIFEST-*", how: "flip"}.inflict(t, p.Dir)
		harness.AwaitLine(p, "restarting in order to heal")
		if sawPassword.Load() {
			t.Error("the password was sent to an advertised address")
		}
	})
}

func TestMistakenIDDoesNotDisplaceARestartingMember(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		c := harness.StartCluster(t, "--self-heal")
		c.SeedKey(t)
		raft := ports.Cluster.Free(t)
		twin := harness.NewNode(t, 3, "--self-heal", "--election-timeout", "10s")
		twin.Found(raft, flagValue(c[0], "--raft-listen"), flagValue(c[1], "--raft-listen"), raft)
		twin.Launch()
		twin.WaitsUntouched("node 3 still runs")
		c[2].Kill()
		harness.AwaitLine(c[0], "peer not reached")
		c[2].Launch()
		returnsWithKey(c, c[2], 1, 2, 3)
		twin.WaitsUntouched("node 3 still runs")
	})
}
