// Package cluster_test checks what clients see of a cluster whose nodes are killed, paused and cut off under load, and
// how a node starts, stops and reports its state.
package cluster_test

import (
	"os"
	"strings"
	"testing"

	"redoubt/test/internal/harness"
)

func TestMain(m *testing.M) {
	if addrs := os.Getenv(holderVariable); addrs != "" {
		holdLocks(strings.Split(addrs, ","), os.Args[len(os.Args)-1])
		return
	}
	harness.Main(m)
}
