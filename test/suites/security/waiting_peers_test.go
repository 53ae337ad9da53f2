//go:build e2e

package security_test

import (
	"strings"
	"testing"
	"time"

	"redoubt/test/certs"
	"redoubt/test/internal/harness"
	"redoubt/test/nodetest"
)

// TestWaitingPeersRefuseNothing: nodes that wait on empty disks hang up, which says nothing about certificates.
func TestWaitingPeersRefuseNothing(t *testing.T) {
	t.Parallel()
	ca := certs.NewCA(t, "nodes")
	flags := peerTLS("require", ca, ca.Issue("node", time.Now().Add(365*24*time.Hour)))
	c := harness.StartCluster(t, append(flags, "--self-heal")...)
	c.AwaitNewestVersion(t)
	for _, p := range c[1:] {
		p.DropVolume()
	}
	for _, p := range c[1:] {
		p.Launch()
	}
	nodetest.Eventually(t, "the survivor has tried both peers", func() bool {
		alarms, _ := c[0].MustDo("INFO", "alarms").(string)
		return strings.Count(alarms, "as if it were waiting to start") == 2
	})
	if out, _ := harness.Run("status", "--addr", c[0].Addr); strings.Contains(out, "certificates") {
		t.Error(out)
	}
}
