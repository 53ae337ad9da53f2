package membership_test

import (
	"net"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"redoubt/test/internal/harness"
	"redoubt/test/internal/scenario"
	"redoubt/test/nodetest"
	"redoubt/test/tier"
)

const forcedStop = "stopping although the cluster may need this node"

// awaitRefusedStop sends SIGTERM, and waits until the node gives a reason to stay.
func awaitRefusedStop(p *harness.Node, reason string) {
	p.T.Helper()
	p.Signal(syscall.SIGTERM)
	nodetest.Eventually(p.T, "the node waits because "+reason, func() bool {
		return strings.Contains(p.RaftField("stop_awaits"), reason)
	})
}

func awaitStop(p *harness.Node, forced bool) {
	p.T.Helper()
	code := p.AwaitExit(nodetest.Patience)
	if got := strings.Contains(p.LastOutput(), forcedStop); code != 0 || got != forced {
		p.T.Errorf("node %d has exited with %d; forced: %v", p.ID, code, got)
	}
}

func TestStopWaitsForVoterThatIsDown(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		c := harness.StartCluster(t, "--stop-wait=1h", "--election-timeout=2s")
		c[0].Stop()
		awaitRefusedStop(c[2], "node 1 is down")
		c[2].MustDo("SET", "key", "value")
		c[2].AwaitOutput("this node is not safe to stop yet")
		out, err := harness.Run("status", "--addr", c[1].Addr, "--timeout=30s")
		if !strings.Contains(out, "node 3 wants to stop, and waits for 2 other voters") {
			t.Errorf("status: %v\n%s", err, out)
		}
		c[0].Start()
		awaitStop(c[2], false)
		if got := c[0].MustDo("GET", "key"); got != "value" {
			t.Errorf("GET: %v", got)
		}

		awaitRefusedStop(c[1], "node 3 is down")
		c[0].Signal(syscall.SIGTERM) // no voter wants to stay
		awaitStop(c[0], false)
		awaitStop(c[1], false)
	})
}

func TestStopWaitEnds(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		c := harness.StartCluster(t, "--stop-wait=1h", "--election-timeout=2s")
		c[0].Stop()
		awaitRefusedStop(c[1], "node 1 is down")
		_, _ = c[1].Do("SHUTDOWN") // it has no reply
		awaitStop(c[1], true)

		c[1].Args = append(c[1].Args, "--stop-wait=200ms")
		c[1].Start()
		c[1].MustDo("SET", "key", "value")
		c[1].Signal(syscall.SIGTERM)
		awaitStop(c[1], true)
	})
}

func TestStopWaitIsShownBySystemd(t *testing.T) {
	tier.E2E(t) // a simulation has only TCP
	t.Parallel()
	systemd, err := net.ListenPacket("unixgram", filepath.Join(t.TempDir(), "notify"))
	if err != nil {
		t.Fatal(err)
	}
	defer systemd.Close()
	c := harness.StartCluster(t, "--stop-wait=1h")
	c[0].Kill()
	c[1].Kill()
	c[1].Env = []string{"NOTIFY_SOCKET=" + systemd.LocalAddr().String()}
	c[1].Start()
	c[1].Signal(syscall.SIGTERM)
	if notice := awaitNotice(t, systemd, "node 1 is down"); !strings.HasPrefix(notice, "STATUS=stopping") {
		t.Errorf("systemd has received %q", notice)
	}
}
