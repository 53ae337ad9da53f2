//go:build e2e

package security_test

import (
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"math/rand"
	"net"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"redoubt/test/certs"
	"redoubt/test/internal/harness"
	"redoubt/test/nodetest"
	"redoubt/test/ports"
)

// grownMax is how many bytes a node's memory may grow during TestIntruder.
const grownMax = 128 << 20

// target is a node with the addresses of all its ports.
type target struct {
	*harness.Node
	peers, secure, http string
}

func (n *target) ports() []string { return []string{n.Addr, n.secure, n.peers, n.http} }

// newTargets starts a cluster that is protected as one on an open network: with a password, TLS for clients
// and a cluster secret. It records what the other nodes send to the last node.
func newTargets(t *testing.T) (nodes []*target, c harness.Nodes, heard *recorder) {
	t.Helper()
	ca := certs.NewCA(t, "clients")
	pair := ca.Issue("server", time.Now().Add(time.Hour))
	var peers []string
	for id := 1; id <= 3; id++ {
		n := &target{peers: ports.Cluster.Free(t), secure: ports.Cluster.Free(t), http: ports.Cluster.Free(t)}
		n.Node = harness.NewNode(t, id, "--tls-listen", n.secure, "--tls-cert-file", pair.Cert,
			"--tls-key-file", pair.Key, "--tls-auth-clients", "no", "--http-listen", n.http, "--requirepass", "sesame",
			"--cluster-secret-file", secretFile(t, clusterSecret), "--cache-bytes", "16mb")
		addr := n.peers
		if id == 3 {
			heard = record(t, ports.Cluster.Free(t), n.peers)
			addr = heard.addr
		}
		nodes = append(nodes, n)
		c = append(c, n.Node)
		peers = append(peers, addr)
	}
	for _, n := range nodes {
		n.Found(n.peers, peers...)
		n.Launch()
	}
	for _, n := range nodes {
		n.awaitWrite()
		admin := login(t, n.Node, "default", "sesame")
		nodetest.Eventually(t, "the node knows the commands of the newest version", func() bool {
			_, err := admin.Do("HTTL", "none", "FIELDS", "1", "field")
			return err == nil
		})
	}
	return nodes, c, heard
}

// awaitWrite waits until the node takes a write from an authenticated client.
func (n *target) awaitWrite() {
	n.T.Helper()
	nodetest.Eventually(n.T, fmt.Sprintf("node %d takes a write", n.ID), func() bool {
		c, err := nodetest.Dial(n.Addr)
		if err != nil {
			return false
		}
		defer c.Close()
		if _, err := c.Do("AUTH", "sesame"); err != nil {
			return false
		}
		reply, err := c.Do("SET", "key", fmt.Sprint(n.ID))
		return err == nil && reply == "OK"
	})
}

// memory returns the resident memory of the process in bytes.
func (n *target) memory() int {
	n.T.Helper()
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/statm", n.Cmd.Process.Pid))
	if err != nil {
		n.T.Skip(err)
	}
	pages, err := strconv.Atoi(strings.Fields(string(text))[1])
	if err != nil {
		n.T.Fatal(err)
	}
	return pages * os.Getpagesize()
}

// TestIntruder sends requests to all ports of a cluster as a client without any credentials. Afterwards every
// node must still run and answer, and its memory must not have grown much.
func TestIntruder(t *testing.T) {
	t.Parallel()
	nodes, c, heard := newTargets(t)
	before := make([]int, len(nodes))
	for i, n := range nodes {
		before[i] = n.memory()
	}
	t.Run("replay", func(t *testing.T) { replay(t, nodes[2], heard) }) // first, while the node still logs every refusal
	endSlow := slowHandshakes(t, nodes)
	t.Run("commands", func(t *testing.T) { everyCommand(t, nodes) })
	t.Run("sizes", func(t *testing.T) { hugeRequests(t, nodes) })
	t.Run("old TLS", func(t *testing.T) { oldTLS(t, nodes) })
	t.Run("noise", func(t *testing.T) { noise(t, nodes) })
	t.Run("headers", func(t *testing.T) { hugeHeaders(t, nodes) })
	endSlow()
	for i, n := range nodes {
		if !n.Running() {
			t.Fatalf("node %d has ended", n.ID)
		}
		n.awaitWrite()
		now := n.memory()
		t.Logf("node %d: %d MB before, %d MB after", n.ID, before[i]>>20, now>>20)
		if now-before[i] > grownMax {
			t.Errorf("node %d has grown from %d to %d bytes", n.ID, before[i], now)
		}
	}
	for _, p := range c {
		admin := login(t, p, "default", "sesame")
		if keys, err := admin.Do("DBSIZE"); err != nil || keys != 1 {
			t.Errorf("node %d has %v keys, %v", p.ID, keys, err)
		}
	}
}

// awaitEnd waits until the node closes the connection and returns what it received before.
func awaitEnd(t *testing.T, conn net.Conn, what string) string {
	t.Helper()
	defer conn.Close()
	_ = conn.SetReadDeadline(time.Now().Add(nodetest.Patience))
	said, err := io.ReadAll(conn)
	if errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("%s: the connection stays open", what)
	}
	return string(said)
}

func open(t *testing.T, addr string) net.Conn {
	t.Helper()
	conn, err := net.DialTimeout("tcp", addr, nodetest.Patience)
	if err != nil {
		t.Fatal(err)
	}
	return conn
}

// slowHandshakes opens connections to the TLS and Raft ports and sends at most the start of a handshake. The
// returned function waits until the nodes have closed all of them.
func slowHandshakes(t *testing.T, nodes []*target) (end func()) {
	t.Helper()
	var all sync.WaitGroup
	for _, n := range nodes {
		for _, addr := range []string{n.secure, n.peers} {
			for _, start := range []string{"", "\x16", "\x16\x03\x01\x02\x00\x01", "\x00\x00"} {
				conn := open(t, addr)
				all.Go(func() {
					_, _ = io.WriteString(conn, start)
					awaitEnd(t, conn, fmt.Sprintf("%q to %s", start, addr))
				})
			}
		}
	}
	return all.Wait
}

// everyCommand sends every command of the command table without authentication: all must be refused.
func everyCommand(t *testing.T, nodes []*target) {
	table, err := login(t, nodes[0].Node, "default", "sesame").Do("COMMAND")
	if err != nil {
		t.Fatal(err)
	}
	calls := callsOf(table.([]any))
	if len(calls) < 300 {
		t.Fatalf("%d commands", len(calls))
	}
	for _, n := range nodes {
		stranger := dialNode(t, n.Addr)
		for _, call := range calls {
			if reply, err := stranger.Do(call...); err == nil || !strings.Contains(err.Error(), "NOAUTH") {
				// The error of EXEC has a prefix.
				t.Errorf("node %d answers %q with %v, %v", n.ID, call, reply, err)
			}
		}
		stranger.Close()
	}
}

// callsOf returns a call with the minimum number of arguments for each command and subcommand that requires
// authentication.
func callsOf(table []any) (calls [][]string) {
	for _, entry := range table {
		spec := entry.([]any)
		if slices.Contains(spec[2].([]any), any("no_auth")) {
			continue
		}
		if subs := spec[9].([]any); len(subs) > 0 {
			calls = append(calls, callsOf(subs)...)
			continue
		}
		name := strings.Split(fmt.Sprint(spec[0]), "|")
		switch strings.Join(name, " ") {
		case "raft challenge": // part of the authentication by cluster secret
			continue
		case "once": // its arguments contain another command
			name = []string{"once", "session", "1", "0", "set", "key", "1"}
		}
		arity := spec[1].(int)
		for need := max(arity, -arity); len(name) < need; {
			name = append(name, "1")
		}
		calls = append(calls, name)
	}
	return calls
}

// hugeRequests sends requests that are malformed, endless, or larger than unauthenticated clients may send.
func hugeRequests(t *testing.T, nodes []*target) {
	endless := strings.Repeat("x", 1<<20)
	for _, n := range nodes {
		for _, text := range []string{
			endless, endless + "\r\n", "*1000000000\r\n", "*2\r\n$3\r\nGET\r\n$1000000000\r\n",
			"*2\r\n$3\r\nGET\r\n$16385\r\n",
			"*11\r\n", "*2\r\n$999999999999999999999\r\n", "*99999999999999999999\r\n", "*2\r\n$-5\r\n",
			"*1\r\n:1\r\n",
		} {
			conn := open(t, n.Addr)
			_, _ = io.WriteString(conn, text)
			if said := awaitEnd(t, conn, fmt.Sprintf("%.40q", text)); said != "" &&
				!strings.HasPrefix(said, "-ERR Protocol error") {
				t.Errorf("%.40q is answered with %.100q", text, said)
			}
		}
	}
	conn := open(t, nodes[0].Addr)
	_ = conn.SetWriteDeadline(time.Now().Add(nodetest.Patience))
	for {
		if _, err := io.WriteString(conn, endless); errors.Is(err, os.ErrDeadlineExceeded) {
			t.Error("the node reads an endless line forever")
		} else if err == nil {
			continue
		}
		break
	}
	conn.Close()
}

// oldTLS checks that nodes refuse TLS 1.0 and 1.1 and accept TLS 1.2.
func oldTLS(t *testing.T, nodes []*target) {
	for _, n := range nodes {
		for _, version := range []uint16{tls.VersionTLS10, tls.VersionTLS11} {
			for _, addr := range []string{n.secure, n.peers} {
				conn, err := tls.DialWithDialer(&net.Dialer{Timeout: nodetest.Patience}, "tcp", addr,
					&tls.Config{InsecureSkipVerify: true, MinVersion: tls.VersionTLS10, MaxVersion: version})
				if err == nil {
					t.Errorf("%s speaks %s", addr, tls.VersionName(version))
					conn.Close()
				}
			}
		}
		conn, err := tls.Dial("tcp", n.secure, &tls.Config{InsecureSkipVerify: true, MaxVersion: tls.VersionTLS12})
		if err != nil {
			t.Errorf("node %d does not speak TLS 1.2: %v", n.ID, err)
			continue
		}
		conn.Close()
	}
}

// noise sends random bytes, and the start of other protocols, to every port.
func noise(t *testing.T, nodes []*target) {
	seed := time.Now().UnixNano()
	t.Logf("seed %d", seed)
	rnd := rand.New(rand.NewSource(seed))
	for _, n := range nodes {
		texts := []string{
			"PING\r\n", "GET / HTTP/1.1\r\n\r\n", string(nodetest.Command("RAFT", "NODES")),
			"\x16\x03\x01\x00\x05hello", "\xff\xff\xff\xff\xff\xff\xff\xff",
			"\x00\x00\x0f\xff" + strings.Repeat("{", 5000),
		}
		for range 40 {
			b := make([]byte, 1+rnd.Intn(20_000))
			rnd.Read(b)
			texts = append(texts, string(b))
		}
		for _, addr := range n.ports() {
			for _, text := range texts {
				conn := open(t, addr)
				_, _ = io.WriteString(conn, text)
				_ = conn.(*net.TCPConn).CloseWrite()
				if said := awaitEnd(t, conn, fmt.Sprintf("%.40q to %s", text, addr)); strings.Contains(said,
					clusterSecret) {
					t.Errorf("%s reveals the secret", addr)
				}
			}
		}
	}
}

// replay sends to a node again what its peers sent before: the node must refuse the old proofs of the secret.
func replay(t *testing.T, n *target, heard *recorder) {
	replayed := 0
	for _, text := range heard.recordings() {
		if len(text) == 0 {
			continue
		}
		for range 20 {
			conn := open(t, n.peers)
			_, _ = conn.Write(text)
			awaitEnd(t, conn, fmt.Sprintf("%d bytes that were recorded", len(text)))
			replayed++
		}
	}
	if replayed == 0 {
		t.Fatal("nothing was recorded")
	}
	nodetest.Eventually(t, "the node logs that it refused a proof of the secret", func() bool {
		return strings.Contains(n.Output(), "the cluster secret of node")
	})
}

// hugeHeaders sends HTTP requests with headers above the limit.
func hugeHeaders(t *testing.T, nodes []*target) {
	for _, n := range nodes {
		for _, text := range []string{"GET /health HTTP/1.1\r\nHost: localhost\r\nX: " + strings.Repeat("x", 4<<20),
			"GET /" + strings.Repeat("x", 4<<20) + " HTTP/1.1\r\n\r\n",
			"GET / HTTP/1.1\r\n" + strings.Repeat("X: y\r\n", 500_000)} {
			conn := open(t, n.http)
			_, _ = io.WriteString(conn, text)
			if said := awaitEnd(t, conn, fmt.Sprintf("%.40q", text)); said != "" &&
				!strings.HasPrefix(said, "HTTP/1.1 431") {
				t.Errorf("%.40q is answered with %.100q", text, said)
			}
		}
	}
}
