//go:build linux

package helm_test

import (
	"strings"
	"testing"
)

// The second scale-up finds the claims of the removed members.
func TestMoreAndFewerReplicas(t *testing.T) {
	onKubernetes(t, setup{machines: 5}, func(s *site) {
		s.upgrade("")
		clients := s.startWriters()
		expectNoRestart := s.watchRestarts()
		s.upgrade("replicas: 5")
		s.awaitVoters(5)
		s.upgrade("replicas: 3")
		s.awaitVoters(3)
		s.helm.Wait = true
		s.complete(s.helm.Rollback(2))
		s.awaitVoters(5)
		s.complete(s.helm.Rollback(1))
		s.awaitVoters(3)
		expectNoRestart()
		clients.expectUndisturbed()
	})
}

// The first attempt lacks podsPerMachine, and leaves two pods Pending.
func TestFiveReplicasOnThreeMachines(t *testing.T) {
	onKubernetes(t, setup{}, func(s *site) {
		s.upgrade("")
		clients := s.startWriters()
		s.must(s.tryUpgrade("replicas: 5\nextraEnv: [{name: REDOUBT_PATIENCE, value: 20s}]"))
		s.upgrade("replicas: 5\npodsPerMachine: 2")
		s.awaitVoters(5)
		s.upgrade("replicas: 3\npodsPerMachine: 1")
		s.awaitVoters(3)
		clients.expectUndisturbed()
	})
}

func TestFewerReplicasThanFounders(t *testing.T) {
	onKubernetes(t, setup{}, func(s *site) {
		s.upgrade("")
		clients := s.startWriters()
		s.upgrade("replicas: 1")
		s.awaitVoters(1)
		s.upgrade("replicas: 3")
		s.awaitVoters(3)
		clients.expectUndisturbed()
	})
}

func TestResizeDuringUpgradeOfPreviousRelease(t *testing.T) {
	onKubernetes(t, setup{previous: true, machines: 5}, func(s *site) {
		s.complete(s.tryPrevious("replicas: 5"))
		s.awaitVoters(5)
		clients := s.startWriters()
		s.upgrade("maxClusterVersion: 6")
		s.awaitVoters(3)
		s.upgrade("maxClusterVersion: 6\nreplicas: 5")
		s.awaitVoters(5)
		clients.expectUndisturbed()
	})
}

func TestMoreAndFewerShards(t *testing.T) {
	onKubernetes(t, setup{}, func(s *site) {
		halves := func(out string) bool { return strings.Count(out, `"slot_count": 8192`) == 2 }
		s.access = s.encrypted(6379)
		s.upgrade(withTLS)
		clients := s.startWriters()
		expectNoRestart := s.watchRestarts()
		s.upgrade(withTLS + "shards: 2")
		s.awaitStatus(pod0, "two equal shards", halves, "--json")
		s.complete(s.helm.Rollback(1))
		s.eventually("the second shard is gone", func() bool { return !s.Pod("redoubt-shard2-0").Exists })
		s.expectKeys(clients.soFar().keys)
		s.helm.Wait = true
		s.upgrade(withTLS + "shards: 2")
		s.awaitStatus(pod0, "two equal shards again", halves, "--json")
		expectNoRestart()
		clients.expectUndisturbed()
	})
}
