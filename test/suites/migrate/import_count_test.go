//go:build e2e

package migrate_test

import (
	"fmt"
	"net"
	"strings"
	"sync/atomic"
	"testing"

	"redoubt/test/internal/harness"
	"redoubt/test/nodetest"
)

// TestImportAtFollower: a follower with --cluster-face redirects writes, so the import goes to the master that it
// names.
func TestImportAtFollower(t *testing.T) {
	t.Parallel()
	var restored atomic.Int64
	host, port, _ := net.SplitHostPort(nodetest.Serve(t, func(args []any) string {
		if args[0] == "RESTORE" {
			restored.Add(1)
		}
		return "+OK\r\n"
	}))
	follower := nodetest.Serve(t, func(args []any) string {
		if args[0] == "CLUSTER" && args[1] == "SLOTS" {
			return fmt.Sprintf("*1\r\n*3\r\n:0\r\n:16383\r\n*2\r\n+%s\r\n:%s\r\n", host, port)
		}
		return "-MOVED 1 " + net.JoinHostPort(host, port) + "\r\n"
	})
	if out := harness.MustRun(t, "import", "--addr", follower, stringsDump); restored.Load() < 903 {
		t.Errorf("%d keys arrived: %s", restored.Load(), out)
	}
}

// TestImportCountsKeys: an import that fails tells how many keys were written, and of how many that is unknown.
func TestImportCountsKeys(t *testing.T) {
	t.Parallel()
	for want, replies := range map[string]map[int64]string{
		"(0 keys were written;":                           nil,
		"(2 keys were written;":                           {1: "+OK", 7: "+OK"},
		"(1 keys were written, and 1 more may have been,": {2: "-UNCERTAIN outcome", 3: "+OK"},
	} {
		var restores atomic.Int64
		addr := nodetest.Serve(t, func(args []any) string {
			if args[0] != "RESTORE" {
				return "+OK\r\n"
			}
			if reply, ok := replies[restores.Add(1)]; ok {
				return reply + "\r\n"
			}
			return "-CLUSTERDOWN no leader\r\n"
		})
		if out, err := harness.Run("import", "--addr", addr, stringsDump); err == nil || !strings.Contains(out, want) {
			t.Errorf("%v: %s, want %s", err, out, want)
		}
	}
}
