//go:build e2e

package recovery_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"filippo.io/age"

	"redoubt/test/internal/harness"
	"redoubt/test/internal/scenario"
	"redoubt/test/nodetest"
	"redoubt/test/ports"
)

func mustRefusePlan(t *testing.T, plan, why string) {
	t.Helper()
	harness.MustContain(t, plan, "which would build the cluster, cannot read it", why)
	if strings.Contains(plan, "--recovery") {
		t.Errorf("the plan has a token:\n%s", plan)
	}
}

func TestPlanAsksBuilderForKeys(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		key, err := age.GenerateHybridIdentity()
		if err != nil {
			t.Fatal(err)
		}
		dir, recipient := t.TempDir(), key.Recipient().String()
		backup, keyFile := filepath.Join(dir, "backup"), harness.WriteFile(t, dir, "key", key.String())
		p := nodetest.NewCluster(t, "", ports.Cluster, 1, "--archive", filepath.Join(dir, "archive"),
			"--archive-recipient", recipient).Nodes[0]
		p.Start()
		harness.SetArchived(t, p, "early")
		harness.MustRun(t, "backup", "--addr", p.Addr, "--out", backup, "--recipient", recipient)
		sources := [][]string{{"--from", backup}, {"--at", "now"}}
		for _, source := range sources {
			mustRefusePlan(t, harness.Plan(p, append(source, "--restore-identity", keyFile)...), "--restore-identity")
		}
		p.Args = append(p.Args, "--restore-identity", keyFile)
		p.Restart()
		for _, source := range sources {
			harness.Token(t, p, "Keep", source...)
			if plan := harness.Plan(p, source...); strings.Contains(plan, "has not confirmed") {
				t.Errorf("the node was not asked:\n%s", plan)
			}
		}

		moved := keyFile + ".moved" // the node would not find its key when it restarts
		if err := os.Rename(keyFile, moved); err != nil {
			t.Fatal(err)
		}
		plan, _ := harness.Run("recover", "--plan", "--addr", p.Addr, "--archive", filepath.Join(dir, "archive"),
			"--restore-identity", moved, "--from", backup)
		mustRefusePlan(t, plan, keyFile)
	})
}

// The operator reads a copy of the archive, and the node has lost its own.
func TestPlanAsksBuilderForArchive(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		archive, copied := filepath.Join(t.TempDir(), "archive"), filepath.Join(t.TempDir(), "copy")
		p := nodetest.NewCluster(t, "", ports.Cluster, 1, "--archive", archive).Nodes[0]
		p.Start()
		harness.SetArchived(t, p, "early")
		if err := os.Rename(archive, copied); err != nil {
			t.Fatal(err)
		}
		plan, _ := harness.Run("recover", "--plan", "--addr", p.Addr, "--archive", copied, "--at", "now")
		mustRefusePlan(t, plan, archive)
	})
}
