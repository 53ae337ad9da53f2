//go:build e2e

package security_test

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os/exec"
	"strings"
	"testing"
	"time"

	"redoubt/test/internal/harness"
	"redoubt/test/nodetest"
	"redoubt/test/partition"
)

// lastJoin returns the last RAFT JOIN request in the recordings.
func (r *recorder) lastJoin() []byte {
	all := r.recordings()
	for i := len(all) - 1; i >= 0; i-- {
		if at := bytes.Index(all[i], []byte("$4\r\nRAFT\r\n$4\r\nJOIN")); at >= 0 {
			return all[i][bytes.LastIndexByte(all[i][:at], '*'):]
		}
	}
	return nil
}

// awaitActive waits until a node has count members, all of them active. It asks from the node's own machine.
func awaitActive(t *testing.T, id, count int) {
	t.Helper()
	words := append(partition.Command(id), harness.Binary, "status", "--json", "--addr", "127.0.0.1:7000")
	nodetest.Eventually(t, fmt.Sprintf("%d nodes are active", count), func() bool {
		out, _ := exec.Command(words[0], words[1:]...).Output()
		var status struct{ Nodes []struct{ Active bool } }
		if json.Unmarshal(out, &status) != nil || len(status.Nodes) != count {
			return false
		}
		for _, n := range status.Nodes {
			if !n.Active {
				return false
			}
		}
		return true
	})
}

// TestJoinInProtectedMode forms a cluster of three machines that have a cluster secret but no passwords, so
// that protected mode is on. Other clients on other machines must be refused.
func TestJoinInProtectedMode(t *testing.T) {
	t.Parallel()
	if !partition.Inside(t) {
		return
	}
	partition.New(t, 3)
	file := secretFile(t, clusterSecret)
	node := func(id int, args ...string) *harness.Node {
		host := partition.Host(id)
		p := harness.NewNodeAt(t, id, "0.0.0.0:7000",
			append(args, "--advertise", host+":7000", "--raft-listen", host+":8000",
				"--cluster-secret-file", file)...)
		p.Prefix = partition.Command(id)
		p.Launch()
		return p
	}
	target := partition.Host(1) + ":7000"
	first := node(1)
	awaitActive(t, 1, 1)
	relay := record(t, partition.Host(partition.Clients)+":9000", target)
	node(2, "--join", relay.addr)
	awaitActive(t, 1, 2)
	intrude(t, target, relay)
	var last *nodetest.Conn
	for range 200 { // idle connections that stay open until the node closes them
		last = dialNode(t, target)
		t.Cleanup(last.Close)
	}
	node(3, "--join", partition.Host(2)+":7000,"+target)
	awaitActive(t, 1, 3)
	go func() {
		for _, err := last.Write([]byte("*")); err == nil; _, err = last.Write([]byte("1")) {
			// A request that never ends.
			time.Sleep(100 * time.Millisecond)
		}
	}()
	if said := awaitEnd(t, last.Conn, "a slow outsider"); said != "" {
		t.Errorf("a slow outsider is told %q", said)
	}
	if !first.Running() {
		t.Error("node 1 has ended")
	}
}

func dialNode(t *testing.T, addr string) *nodetest.Conn {
	t.Helper()
	c, err := nodetest.Dial(addr)
	if err != nil {
		t.Fatal(err)
	}
	return c
}

// intrude sends requests from another machine without the secret: none may read data, change anything or join.
func intrude(t *testing.T, target string, relay *recorder) {
	t.Helper()
	ask := func(c *nodetest.Conn, want string, words ...string) {
		t.Helper()
		if reply, err := c.Do(words...); err == nil || !strings.HasPrefix(err.Error(), want) {
			t.Errorf("%q is answered: %v %v", words, reply, err)
		}
	}
	for _, words := range [][]string{
		{"PING"}, {"GET", "x"}, {"AUTH", "x"}, {"HELLO", "3"}, {"RAFT", "NODES"},
		{"RAFT", "JOIN", "10.77.0.100:1", "10.77.0.100:2", "5", "1"},
		{"CONFIG", "SET", "protected-mode", "no"}, {"EVAL", "return 1", "0"}, {"MULTI"}, {"SHUTDOWN"},
	} {
		c := dialNode(t, target)
		ask(c, "DENIED", words...)
		if reply, err := c.Do("PING"); err == nil {
			t.Errorf("the connection goes on after %q: %v", words, reply)
		}
		c.Close()
	}
	nonce, zeros := strings.Repeat("0", 64), strings.Repeat("0", 64)
	c := dialNode(t, target)
	challenge, err := c.Do("RAFT", "CHALLENGE", nonce)
	if err != nil {
		t.Fatal(err)
	}
	ask(c, "ERR the cluster secret", "RAFT", "JOIN", "10.77.0.100:1", "10.77.0.100:2", "5", "1", nonce,
		fmt.Sprint(challenge), zeros)
	ask(c, "DENIED", "RAFT", "CHALLENGE", nonce)
	c.Close()
	join := relay.lastJoin()
	if join == nil {
		t.Fatal("nothing was recorded of the node that has joined")
	}
	c = dialNode(t, target)
	if _, err := c.Write(join); err != nil {
		t.Fatal(err)
	}
	if reply, err := c.Receive(); err == nil || !strings.HasPrefix(err.Error(), "ERR the challenge") {
		t.Errorf("a proof that was used is answered: %v %v", reply, err)
	}
	c.Close()
	for range 1500 {
		c := dialNode(t, target)
		for range 2 {
			if _, err := c.Do("RAFT", "CHALLENGE", nonce); err != nil {
				t.Fatal(err)
			}
		}
		c.Close()
	}
	awaitActive(t, 1, 2)
}
