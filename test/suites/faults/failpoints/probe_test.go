//go:build e2e

package failpoints_test

import (
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"redoubt/test/nodetest"
	"redoubt/test/ports"
)

// TestProbesDuringInstallation: a node that replaces its state by a snapshot passes its probes. An orchestrator would
// otherwise start it again, and so would the transfer.
func TestProbesDuringInstallation(t *testing.T) {
	t.Parallel()
	first := newProcess(t, 1, "--raft-listen", ports.Failpoints.Free(t))
	first.launch()
	first.AwaitAnswer()
	first.MustDo("SET", "k", "v")
	pages := ports.Failpoints.Free(t)
	joining := newProcess(t, 2, "--raft-listen", ports.Failpoints.Free(t), "--join", first.Addr, "--http-listen", pages)
	joining.launch("restore-opened=delay 1m")
	nodetest.Eventually(t, "the new state is being opened", func() bool {
		name, err := os.ReadFile(filepath.Join(joining.Dir, "STATE"))
		return err == nil && strings.HasPrefix(string(name), "state-2\n")
	})

	said, err := exec.Command(joining.Program, "health", "--addr", joining.Addr, "--timeout",
		nodetest.Patience.String()).CombinedOutput()
	if err != nil || string(said) != "ok\n" {
		t.Errorf("redoubt health: %v, %s", err, said)
	}
	for _, path := range []string{"/healthz", "/healthz?exclude=state"} {
		client := http.Client{Timeout: nodetest.Patience}
		reply, err := client.Get("http://" + pages + path)
		if err != nil {
			t.Error(err)
			continue
		}
		body, err := io.ReadAll(reply.Body)
		reply.Body.Close()
		if err != nil || reply.StatusCode != http.StatusOK {
			t.Errorf("%s: %s, %s, %v", path, reply.Status, body, err)
		}
	}
	if strings.Contains(joining.Output(), "snapshot installed") {
		t.Error("the probes waited for the new state")
	}
}
