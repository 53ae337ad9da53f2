package cluster_test

import (
	"strings"
	"testing"
	"time"

	"redoubt/test/certs"
	"redoubt/test/nodetest"
	"redoubt/test/ports"
)

func TestFoundersWithOnlyTLSPortsHeal(t *testing.T) {
	nodetest.SkipIfShort(t)
	t.Parallel()
	ca := certs.NewCA(t, "clients")
	pair := ca.Issue("node", time.Now().Add(time.Hour))
	c := unstartedFounders(t, "--self-heal", "--tls-cert-file", pair.Cert, "--tls-key-file", pair.Key, "--tls-ca-cert-file", ca.File)
	for _, p := range c {
		p.Args = append(p.Args, "--listen", "", "--tls-listen", p.Addr)
		p.Launch()
	}
	awaitStatus := func(text string) {
		nodetest.Eventually(t, "three voters report "+text, func() bool {
			out, _ := run("status", "--addr", c[0].Addr, "--tls", "--cacert", ca.File, "--cert", pair.Cert, "--key", pair.Key)
			return strings.Contains(out, text) && strings.Count(out, "follower") == 2 && !strings.Contains(out, "version 1,")
		})
	}
	awaitStatus("led by")
	c[2].dropVolume()
	c[2].Launch()
	awaitStatus("node 3 has healed")
}

func TestNodeWarnsOfAPasswordThatPreventsHealing(t *testing.T) {
	nodetest.SkipIfShort(t)
	t.Parallel()
	const warning = "this node could not heal"
	c := newCluster(t, "--self-heal", "--appendfsync", "everysec")
	c.seedKey(t)
	p := c[2]
	if strings.Contains(p.Output(), warning) {
		t.Error("the node warns although it needs no password")
	}
	c[0].MustDo("CONFIG", "SET", "requirepass", "new")
	awaitLine(p, warning)
	injury{files: "*/MANIFEST-*", how: "flip"}.inflict(t, p.Dir)
	awaitLine(p, "keeps voting until it can heal")

	p.dropVolume()
	p.Args = append(p.Args, "--requirepass", "old")
	p.Launch()
	nodetest.Eventually(t, "the node names the remedy", func() bool {
		return strings.Contains(refusal(p, "GET", "key"), "--join-password-file")
	})
	if strings.Contains(p.LastOutput(), "have no effect") {
		t.Error("the waiting node disowns its settings")
	}
	p.Kill()
	p.Args = append(p.Args, "--join-password", "new")
	p.Launch()
	nodetest.Eventually(t, "the node heals", func() bool { return strings.Contains(p.LastOutput(), "snapshot installed") })
}

func TestMistakenIDDoesNotDisplaceARestartingMember(t *testing.T) {
	nodetest.SkipIfShort(t)
	t.Parallel()
	c := newCluster(t, "--self-heal")
	c.seedKey(t)
	raft := ports.Cluster.Free(t)
	twin := newProcess(t, 3, "--self-heal", "--election-timeout", "3s")
	twin.Found(raft, c[0].flagValue("--raft-listen"), c[1].flagValue("--raft-listen"), raft)
	twin.Launch()
	twin.waitsUntouched("node 3 still runs")
	c[2].Kill()
	awaitLine(c[0], "peer not reached")
	c[2].Launch()
	c.returnsWithKey(c[2], 1, 2, 3)
	twin.waitsUntouched("node 3 still runs")
}
