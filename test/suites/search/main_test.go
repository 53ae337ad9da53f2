//go:build e2e

// Package search_test tests search indexes on real processes.
package search_test

import (
	"os"
	"testing"

	"redoubt/test/nodetest"
	"redoubt/test/ports"
)

// program is the path of the binary.
var program string

func TestMain(m *testing.M) {
	nodetest.MostlyWaiting()
	dir, err := os.MkdirTemp("", "search")
	if err != nil {
		panic(err)
	}
	defer os.RemoveAll(dir)
	program = nodetest.Build(dir, "")
	m.Run()
}

// start starts a cluster of so many nodes.
func start(t *testing.T, size int, flags ...string) (nodes []*nodetest.Process) {
	t.Helper()
	nodetest.ReadSources(t, "../../../internal/operator/cli")
	c := nodetest.NewCluster(t, program, ports.Search, size, flags...)
	c.Start()
	for _, p := range c.Nodes {
		p.MustDo("DEL", "ready")
	}
	return c.Nodes
}

func dial(t *testing.T, p *nodetest.Process) *nodetest.Conn {
	t.Helper()
	c, err := nodetest.Dial(p.Addr)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	return c
}

func mustDo(t *testing.T, c *nodetest.Conn, call ...string) any {
	t.Helper()
	reply, err := c.Do(call...)
	if err != nil {
		t.Fatalf("%.200q: %v", call, err)
	}
	return reply
}
