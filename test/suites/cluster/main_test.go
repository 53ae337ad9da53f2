// Package cluster_test checks client-visible behaviour while nodes are killed, paused and partitioned under load. It
// also covers startup, shutdown and status reporting.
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
