//go:build e2e && linux

package rollout

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"redoubt/test/nodetest"
	"redoubt/test/tier"
)

const held = "REDOUBT_MAX_CLUSTER_VERSION=3"

func TestReplicasReturnOnKeptVolumes(t *testing.T) { inNamespaces(t, false, shrinkAndGrow) }

func TestReplicasReturnWhileTheVersionIsHeld(t *testing.T) {
	tier.Long(t)
	inNamespaces(t, false, func(r *release) {
		r.env = []string{held}
		shrinkAndGrow(r)
	})
}

func shrinkAndGrow(r *release) {
	r.upgrade(3, 1)
	r.upgrade(5, 1)
	verify := r.write(place{1, 0}, place{1, 2}, place{1, 4})
	r.upgrade(1, 1)
	removed := r.pods[place{1, 4}]
	removed.Launch()
	if code := removed.AwaitExit(nodetest.Patience); code != 3 || !strings.Contains(removed.LastOutput(), "RAFT ADD") {
		r.Fatalf("a removed pod that nobody has added exits with %d", code)
	}
	r.must(os.RemoveAll(r.pods[place{1, 1}].Dir))
	r.upgrade(5, 1)
	verify()
	_, err := os.Stat(filepath.Join(removed.Dir, "set-aside"))
	r.must(err)
}

func TestShardReturnsOnKeptVolumes(t *testing.T) {
	tier.Long(t)
	inNamespaces(t, false, func(r *release) {
		r.env = []string{held, "REDOUBT_ARCHIVE=" + r.TempDir()}
		awaitHalf := func() {
			nodetest.Eventually(r.T, "the second shard has half of the slots", func() bool {
				return strings.Contains(r.call(place{2, 0}, "INFO", "sharding"), "shard_slots:8192") &&
					strings.Contains(r.call(place{1, 0}, "INFO", "sharding"), "shard_balanced:1")
			})
		}
		r.install(1, 1)
		verify := r.write(place{1, 0})
		r.upgrade(2, 2)
		awaitHalf()
		r.comesToFail("two upgrades", "prepare", 2, 1, "--password=other")
		r.comesToFail("would leave with its slots", "prepare", 0, 1)
		r.succeeds("prepare", 0, 2)
		r.upgrade(2, 1)
		r.start(2, 2)
		r.comesToFail("redoubt-shard2 is not a shard", "check", 2, 2)
		r.upgrade(2, 2)
		awaitHalf()
		verify()
	})
}

func TestRefusals(t *testing.T) {
	inNamespaces(t, false, func(r *release) {
		r.succeeds("finish", 3, 1, "--patience=1s") // the pods wait for something
		r.install(3, 1)
		r.comesToFail("two upgrades", "prepare", 1, 1, "--password=other")
		r.succeeds("prepare", 3, 1, "--password=other")

		r.succeeds("prepare", 1, 1) // and Helm is interrupted
		r.comesToFail("still members: redoubt-1, redoubt-2", "finish", 1, 1)
		r.comesToFail("do not vote", "check", 3, 1)
		r.succeeds("prepare", 3, 1)
		r.succeeds("check", 3, 1)

		r.pods[place{1, 0}].Stop()
		r.comesToFail("healthy voters: redoubt-0", "prepare", 3, 1)
		r.comesToFail("healthy voters: redoubt-0", "prepare", 3, 1, "--password=other")
		r.comesToFail("down or corrupt: redoubt-0", "check", 3, 1)
		r.pods[place{1, 1}].Freeze() // like a pod behind a network policy
		r.pods[place{1, 2}].Kill()
		r.comesToFail("two upgrades", "prepare", 1, 1, "--timeout=1s")
		r.pods[place{1, 1}].Thaw()
		r.succeeds("prepare", 3, 1) // the upgrade may be the repair
	})
}

func TestCheckFindsFaults(t *testing.T) {
	inNamespaces(t, false, func(r *release) {
		r.install(1, 1)
		secret := filepath.Join(r.TempDir(), "secret")
		r.must(os.WriteFile(secret, []byte(clusterSecret), 0o600))
		r.comesToFail("refuses the password", "check", 1, 1, "--password=other", "--cluster-secret-file", secret)
		r.pods[place{1, 0}].Stop()
		r.env = []string{"REDOUBT_ARCHIVE=" + filepath.Join(program, "archive")}
		r.start(1, 1)
		r.comesToFail("ships the archive", "check", 1, 1)
	})
}

func TestApplyStopsSurplusContainers(t *testing.T) {
	inNamespaces(t, true, func(r *release) {
		r.comesToFail("refused, and no pod was changed", "apply", 3, 1)
		r.install(3, 1)
		verify := r.write(place{1, 0}, place{1, 1}, place{1, 2})
		r.succeeds("apply", 1, 1)
		for _, at := range []place{{1, 1}, {1, 2}} {
			if code := r.pods[at].AwaitExit(nodetest.Patience); code != 0 {
				r.Errorf("node %v exits with %d", at, code)
			}
		}
		verify()
		r.comesToFail("do not vote yet: node2, node3", "apply", 3, 1)
		r.start(3, 1)
		r.succeeds("apply", 3, 1)
	})
}
