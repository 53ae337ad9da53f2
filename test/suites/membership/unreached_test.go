package membership_test

import (
	"strings"
	"testing"

	"redoubt/test/internal/harness"
	"redoubt/test/internal/scenario"
	"redoubt/test/nodetest"
	"redoubt/test/ports"
)

// TestUnreachedPeer: a node tells the address and the reason when it does not find the others, in its log and to those
// who ask.
func TestUnreachedPeer(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		own, wrong := ports.Cluster.Free(t), ports.Cluster.Free(t)
		p := harness.NewNode(t, 1, "--id", "1", "--cluster", "1="+own+",2="+wrong)
		p.Start()
		nodetest.Eventually(t, "a line about the peer", func() bool {
			return strings.Contains(p.Output(), "peer not reached") && strings.Contains(p.Output(), wrong)
		})
		out, err := harness.Run("status", "--addr", p.Addr, "--timeout", nodetest.Patience.String())
		if want := "cannot reach node 2: " + wrong + ": "; err == nil || !strings.Contains(out, want) {
			t.Errorf("status says %s\nwithout %q (%v)", out, want, err)
		}
	})
}
