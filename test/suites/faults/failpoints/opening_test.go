//go:build e2e

package failpoints_test

import (
	"io"
	"net/http"
	"os/exec"
	"strings"
	"testing"

	"redoubt/test/nodetest"
	"redoubt/test/ports"
)

// TestOpeningNode: a node that opens its data says that it lives, and that it is not ready: also one whose clients
// others serve.
func TestOpeningNode(t *testing.T) {
	t.Parallel()
	nodes := launchNodes(t)
	back := nodes[2]
	back.Kill()
	web := ports.Failpoints.Free(t)
	back.Args = append(back.Args, "--http-listen", web)
	back.launch("open-before=delay 10m")
	nodetest.Eventually(t, "the node lives", func() bool { return probe(web, "/healthz") == "200 ok" })
	if got := probe(web, "/readyz"); got != "503 no leader; loading" {
		t.Errorf("/readyz: %s", got)
	}
	wantHealthy(t, back)
	for _, p := range nodes[:2] {
		p.Kill()
	}
	c := dial(t, back)
	if got, err := c.Do("SET", "k", "v"); err == nil || !strings.HasPrefix(err.Error(), "LOADING ") {
		t.Errorf("a node that is alone, and has no data: %v, %v", got, err)
	}
	wantHealthy(t, back)
}

func wantHealthy(t *testing.T, p *process) {
	t.Helper()
	out, err := exec.Command(p.Program, "health", "--addr", p.Addr).CombinedOutput()
	if err != nil || !strings.HasPrefix(string(out), "ok, the node is loading") {
		t.Errorf("health: %v, %s", err, out)
	}
}

// probe returns the status and the text of a page; "" if there is no answer.
func probe(addr, path string) string {
	answer, err := http.Get("http://" + addr + path)
	if err != nil {
		return ""
	}
	defer answer.Body.Close()
	text, _ := io.ReadAll(answer.Body)
	return answer.Status[:4] + strings.TrimSpace(string(text))
}
