package shards_test

import (
	"path/filepath"
	"strings"
	"testing"
	"time"

	"redoubt/test/internal/harness"
	"redoubt/test/internal/scenario"
	"redoubt/test/nodetest"
)

// awaitOnlyUser waits until a user is the only one beside the default user at each node.
func awaitOnlyUser(t *testing.T, name string, nodes ...*nodetest.Process) {
	t.Helper()
	for _, p := range nodes {
		nodetest.Eventually(t, "the node has the user "+name, func() bool {
			reply, _ := p.Do("ACL", "USERS")
			users, _ := reply.([]any)
			return len(users) == 2 && users[1] == name
		})
	}
}

func replaceUser(t *testing.T, old, name string, nodes ...*nodetest.Process) {
	t.Helper()
	nodes[0].MustDo("ACL", "DELUSER", old)
	nodes[0].MustDo("ACL", "SETUSER", name, "on", ">secret")
	awaitOnlyUser(t, name, nodes...)
}

func TestRewindOfShardsKeepsNewestLogins(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		c := startFilled(t, "--self-heal", "--archive", t.TempDir())
		home, second := c.Home().Nodes[0], c.Shard(2).Nodes[0]
		replaceUser(t, "nobody", "former", home, second)
		awaitAllShipped(t, home)
		awaitAllShipped(t, second)
		time.Sleep(time.Second)
		at := time.Now().Format(time.RFC3339Nano)
		time.Sleep(time.Second)
		replaceUser(t, "former", "present", home, second)
		harness.Recover(harness.Token(t, second, `"former": deleted.*"present": added`, "--at", at), home, second)
		awaitRepaired(t, home, second)
		wantKeys(t, []*nodetest.Process{home, second})
		awaitOnlyUser(t, "present", home, second)
		if !strings.Contains(second.LastOutput(), "are not rewound") {
			t.Error("shard 2 has started with the former users")
		}
	})
}

func TestLostHomeTakesLoginsOfOtherShard(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		c := startFilled(t)
		home, second := c.Home().Nodes[0], c.Shard(2).Nodes[0]
		replaceUser(t, "nobody", "former", home, second)
		backup := filepath.Join(t.TempDir(), "backup")
		harness.MustRun(t, "backup", "--addr", home.Addr, "--out", backup)
		replaceUser(t, "former", "present", home, second)
		home.Kill()
		home.DropVolume()
		home.Start()
		home.MustDo("SET", "unrelated", "1") // it has bootstrapped an empty cluster
		time.Sleep(5 * time.Second)          // and reports the epoch of its election
		harness.Recover(harness.Token(t, home, "Keep the backup", "--from", backup+".shard1"), home)
		awaitLogged(t, home, "the restored cluster serves keys")
		wantRepair(t, home, "")
		awaitOnlyUser(t, "present", home, second)
	})
}
