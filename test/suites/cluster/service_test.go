package cluster_test

import (
	"encoding/json"
	"net"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"redoubt/test/internal/harness"
	"redoubt/test/nodetest"
	"redoubt/test/ports"
	"redoubt/test/tier"
)

func listenAsSystemd(t *testing.T) *net.UnixConn {
	socket, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Name: filepath.Join(t.TempDir(), "n"), Net: "unixgram"})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = socket.Close() })
	return socket
}

func nextNotice(t *testing.T, socket *net.UnixConn) string {
	t.Helper()
	if err := socket.SetReadDeadline(time.Now().Add(nodetest.Patience)); err != nil {
		t.Fatal(err)
	}
	buf := make([]byte, 100)
	n, err := socket.Read(buf)
	if err != nil {
		t.Fatal(err)
	}
	return string(buf[:n])
}

// TestNotify checks that a node notifies systemd when it is ready and when it stops.
func TestNotify(t *testing.T) {
	socket := listenAsSystemd(t)
	told := func(want string) {
		t.Helper()
		if got := nextNotice(t, socket); got != want {
			t.Fatalf("systemd received %q, want %q", got, want)
		}
	}
	t.Setenv("NOTIFY_SOCKET", socket.LocalAddr().String())
	p := harness.NewNode(t, 1, "--raft-listen", ports.Cluster.Free(t), "--stop-wait", "5m")
	p.Launch()
	told("READY=1")
	if got := p.MustDo("SET", "key", "value"); got != "OK" {
		t.Errorf("a node that is ready answers %v", got)
	}
	p.Signal(syscall.SIGTERM)
	told("EXTEND_TIMEOUT_USEC=330000000")
	told("STOPPING=1")
	if code := p.AwaitExit(nodetest.Patience); code != 0 {
		t.Errorf("exit code %d", code)
	}
}

// TestJSON checks that nodes with JSON logs print nothing but JSON, even if they can't start.
func TestJSON(t *testing.T) {
	tier.E2E(t)
	t.Parallel()
	p := harness.NewNode(t, 1, "--raft-listen", ports.Cluster.Free(t), "--log-format", "json")
	p.Start()
	busy := harness.NewNode(t, 2, "--raft-listen", ports.Cluster.Free(t), "--log-format", "json")
	busy.Args = append(busy.Args, "--data-dir", p.Dir)
	busy.Launch()
	if code := busy.AwaitExit(nodetest.Patience); code != 1 {
		t.Errorf("exit code %d", code)
	}
	p.Signal(syscall.SIGTERM)
	if code := p.AwaitExit(nodetest.Patience); code != 0 {
		t.Errorf("exit code %d", code)
	}
	for process, want := range map[*harness.Node]string{p: `"ready"`, busy: "in use by another process"} {
		out := process.Output()
		if !strings.Contains(out, want) {
			t.Errorf("node %d does not say %s:\n%s", process.ID, want, out)
		}
		for line := range strings.Lines(out) {
			if !json.Valid([]byte(line)) {
				t.Errorf("node %d prints a line that is not JSON: %s", process.ID, line)
			}
		}
	}
}

// TestNoStoppingBeforeRestart: systemd kills a service that keeps running after STOPPING=1.
func TestNoStoppingBeforeRestart(t *testing.T) {
	tier.E2E(t)
	t.Parallel()
	socket := listenAsSystemd(t)
	c := harness.NewFounders(t, "--self-heal")
	c[2].Env = append(c[2].Env, "NOTIFY_SOCKET="+socket.LocalAddr().String())
	c.Found(t)
	c.AwaitNewestVersion(t)
	awaitNotice := func(want string) {
		for notice := ""; notice != want; {
			notice = nextNotice(t, socket)
			if notice == "STOPPING=1" {
				t.Fatal("the node announces a stop, although it restarts")
			}
		}
	}
	awaitNotice("READY=1")
	c[0].MustDo("RAFT", "REMOVE", "3")
	c[2].AwaitOutput("restarts in order to ask whether it was added again")
	if _, err := socket.WriteTo([]byte("end"), socket.LocalAddr()); err != nil {
		t.Fatal(err)
	}
	awaitNotice("end")
}
