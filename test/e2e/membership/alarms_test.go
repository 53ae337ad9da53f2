package membership_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"redoubt/test/internal/harness"
	"redoubt/test/internal/scenario"
)

func TestAlarmIsRaisedAndCleared(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		c := harness.StartCluster(t)
		c[0].AwaitReply("alarms:0", "INFO")
		c[0].MustDo("SET", "key", strings.Repeat("x", 2000))
		c[0].MustDo("CONFIG", "SET", "db0-maxmemory", "1000")
		c[1].AwaitReply("alarm0:name=database-full,level=warning,node=0,peer=0,shard=0,", "INFO", "alarms")
		c[1].AwaitOutput("Database 0 exceeds its limit")
		if out := harness.MustRun(t, "status", "--addr", c[2].Addr); strings.Count(out, "database-full") != 1 {
			t.Errorf("status does not show the alarm once:\n%s", out)
		}
		c[0].MustDo("DEL", "key")
		c[1].AwaitOutput("alarm cleared")
	})
}

func TestSupportReportWithoutMajority(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		c := harness.StartCluster(t)
		c[0].MustDo("CONFIG", "SET", "slowlog-log-slower-than", "0", "masterauth", "hunter2")
		c[0].MustDo("SET", "private-key", "private-value")
		c[1].Kill()
		c[2].Kill()
		c[0].AwaitReply("no-leader", "INFO", "alarms")
		file := filepath.Join(t.TempDir(), "report")
		for flag, shown := range map[string]bool{"--json": false, "--report-arguments": true} {
			if out, err := harness.Run("status", "--addr", c[0].Addr, "--report", file, flag); err == nil {
				t.Errorf("status succeeds without a leader:\n%s", out)
			}
			text, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			report := string(text)
			harness.MustContain(t, report, "critical no-leader, node 1", "raft_node_id:1", `masterauth "(redacted)"`,
				`["SET"`, "node 3, "+c[2].Addr+"\nno answer")
			if strings.Contains(report, "hunter2") || strings.Contains(report, "private-") != shown {
				t.Errorf("with %s, the report is:\n%s", flag, report)
			}
		}
	})
}
