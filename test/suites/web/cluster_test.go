// Package web_test tests the status page of real nodes in Chromium. It is a separate module to keep the library that
// controls the browser out of the product's go.mod.
package web_test

import (
	"fmt"
	"net/http"
	"testing"
	"time"

	"redoubt/test/nodetest"
	"redoubt/test/ports"
)

// member is a node of the cluster.
type member struct {
	*nodetest.Process
	web string // host:port
}

// startCluster starts a cluster and waits until every node is ready.
func startCluster(t *testing.T, count int, flags ...string) []*member {
	t.Helper()
	c := nodetest.NewCluster(t, nodetest.Build(t.TempDir(), ""), ports.Web, count, flags...)
	var members []*member
	for _, p := range c.Nodes {
		m := &member{
			Process: p,
			web:     ports.Web.Free(t),
		}
		m.Args = append(m.Args, "--http-listen", m.web)
		members = append(members, m)
	}
	c.Launch()
	for _, m := range members {
		nodetest.Eventually(t, "the node is ready", func() bool {
			answer, err := http.Get("http://" + m.web + "/readyz")
			if err != nil {
				return false
			}
			_ = answer.Body.Close()
			return answer.StatusCode == http.StatusOK
		})
	}
	return members
}

// call sends inline commands on one connection and fails the test unless each gets a status or an integer as its reply.
func (m *member) call(t *testing.T, lines ...string) {
	t.Helper()
	for i, reply := range m.ask(t, lines...) {
		if reply[0] != '+' && reply[0] != ':' {
			t.Fatalf("%s: %q", lines[i], reply)
		}
	}
}

// ask sends inline commands on one connection and returns the first line of each reply.
func (m *member) ask(t *testing.T, lines ...string) (answers []string) {
	t.Helper()
	conn, err := nodetest.Dial(m.Addr)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(nodetest.Patience))
	for _, line := range lines {
		if _, err := fmt.Fprintf(conn, "%s\r\n", line); err != nil {
			t.Fatal(err)
		}
		reply, err := conn.Line()
		if err != nil {
			t.Fatalf("%s: %q, %v", line, reply, err)
		}
		answers = append(answers, reply)
	}
	return answers
}
