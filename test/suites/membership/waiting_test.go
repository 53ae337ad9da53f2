package membership_test

import (
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"redoubt/test/certs"
	"redoubt/test/internal/harness"
	"redoubt/test/internal/scenario"
	"redoubt/test/nodetest"
	"redoubt/test/ports"
	"redoubt/test/tier"
)

// awaitPage waits until a page has a status and contains a text.
func awaitPage(t *testing.T, url string, status int, text string) {
	t.Helper()
	client := nodetest.HTTPClient()
	client.Timeout = nodetest.Patience
	nodetest.Eventually(t, fmt.Sprintf("%s has the status %d and %q", url, status, text), func() bool {
		r, err := client.Get(url)
		if err != nil {
			return false
		}
		defer r.Body.Close()
		body, _ := io.ReadAll(r.Body)
		return r.StatusCode == status && strings.Contains(string(body), text)
	})
}

// awaitNotice waits until systemd's socket receives a message with a text, and returns the message.
func awaitNotice(t *testing.T, systemd net.PacketConn, text string) string {
	t.Helper()
	_ = systemd.SetReadDeadline(time.Now().Add(nodetest.Patience))
	for buf := make([]byte, 4096); ; {
		n, _, err := systemd.ReadFrom(buf)
		if err != nil {
			t.Fatalf("systemd has not received %q: %v", text, err)
		}
		if message := string(buf[:n]); strings.Contains(message, text) {
			return message
		}
	}
}

func TestWaitingNodeUsesUnixSockets(t *testing.T) {
	tier.E2E(t) // a simulation has only TCP
	t.Parallel()
	sockets := t.TempDir()
	systemd, err := net.ListenPacket("unixgram", filepath.Join(sockets, "notify"))
	if err != nil {
		t.Fatal(err)
	}
	defer systemd.Close()
	local := filepath.Join(sockets, "clients")
	p := harness.NewNode(t, 1, "--self-heal", "--unixsocket", local)
	q := harness.NewNode(t, 2, "--self-heal")
	raft := nodetest.ClusterOf(t, ports.Cluster, p.Process, q.Process).Peers
	p.Env = []string{"NOTIFY_SOCKET=" + systemd.LocalAddr().String()}
	p.Launch()
	if notice := awaitNotice(t, systemd, raft[1]); !strings.Contains(notice, "\nEXTEND_TIMEOUT_USEC=") {
		t.Errorf("systemd has received %q", notice)
	}
	p.Stop()
	if files, _ := os.ReadDir(p.Dir); len(files) > 0 {
		t.Errorf("the waiting node has written %v", files)
	}

	p.Env = nil
	p.Launch()
	p.AwaitReply("LOADING ", "SET", "k", "refused")
	q.Launch()
	p.AwaitCaughtUp()
	conn, err := net.Dial("unix", local)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	if reply, err := nodetest.NewConn(conn).Do("EXISTS", "k"); fmt.Sprint(reply) != "0" {
		t.Errorf("EXISTS: %v, %v", reply, err)
	}
}

func TestWaitIsVisible(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		ca := certs.NewCA(t, "clients")
		pair := ca.Issue("node", time.Now().Add(time.Hour))
		raft := []string{ports.Cluster.Free(t), ports.Cluster.Free(t)}
		pages := ports.Cluster.Free(t)
		secure := ports.Cluster.Free(t)
		p := harness.NewNode(t, 1, "--self-heal", "--http-listen", pages, "--tls-listen", secure,
			"--tls-cert-file", pair.Cert, "--tls-key-file", pair.Key, "--tls-auth-clients", "no")
		p.Found(raft[0], raft...)
		p.Launch()
		awaitPage(t, "http://"+pages+"/readyz", 503, raft[1])
		awaitPage(t, "http://"+pages+"/healthz", 200, "ok")
		awaitPage(t, "http://"+pages+"/metrics", 200, "\nredoubt_waiting 1")
		if _, err := p.Do("SET", "k", "refused"); err == nil || !strings.HasPrefix(err.Error(), "LOADING ") {
			t.Errorf("SET: %v", err)
		}
		byTLS := []string{"health", "--addr", secure, "--tls", "--insecure"}
		for _, args := range [][]string{byTLS, {"status", "--addr", p.Addr}, {"status", "--json", "--addr", p.Addr}} {
			if out, err := harness.Run(args...); err == nil || !strings.Contains(out, "waits to start") ||
				!strings.Contains(out, raft[1]) {
				t.Errorf("%s: %v: %s", args, err, out)
			}
		}

		q := harness.NewNode(t, 2, "--self-heal")
		q.Found(raft[1], raft...)
		q.Launch()
		awaitPage(t, "http://"+pages+"/readyz", 200, "ok")
		awaitPage(t, "http://"+pages+"/metrics", 200, "\nredoubt_waiting 0")
		if out, err := harness.Run(byTLS...); err != nil {
			t.Errorf("%v: %s", err, out)
		}
		p.AwaitCaughtUp()
		p.MustAnswer("0", "EXISTS", "k")
	})
}

// One of two voters is no majority, and admits no healing.
func TestStatusShowsAWaitingMember(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		c := harness.Nodes{harness.NewNode(t, 1, "--self-heal"), harness.NewNode(t, 2, "--self-heal")}
		c.Found(t)
		awaitStatus := func(text string) {
			nodetest.Eventually(t, "status shows "+text, func() bool {
				out, _ := harness.Run("status", "--addr", c[0].Addr)
				return strings.Contains(out, text)
			})
		}
		awaitStatus(c[1].Addr)
		c[1].DropVolume()
		c[1].Launch()
		awaitStatus("node 2 waits to start: ")
		c[0].AwaitReply("as if it were waiting to start", "INFO", "alarms")
		if out, _ := harness.Run("status", "--addr", c[0].Addr); strings.Contains(out, "peer-refused") {
			t.Error(out)
		}
	})
}
