//go:build linux

package helm_test

import (
	"testing"
)

// changed is a value that replaces all pods, and has no other effect.
const changed = "podAnnotations: {changed: 'yes'}\n"

// impatient is a value that shortens the wait of hooks for something that will not happen.
const impatient = "extraEnv: [{name: REDOUBT_PATIENCE, value: 10s}]\n"

// Without minReadySeconds and with names that stay stale, only the nodes themselves can keep the majority.
func TestUpdateWithStaleNames(t *testing.T) {
	onKubernetes(t, setup{}, func(s *site) {
		s.upgrade("minReadySeconds: 0")
		s.leadFrom(pod0)
		clients := s.startWriters()
		s.FreezeDNS()
		s.restart()
		s.restart()
		clients.expectUndisturbed()
	})
}

func TestUpdateWaitsForPodThatIsDown(t *testing.T) {
	onKubernetes(t, setup{}, func(s *site) {
		s.upgrade("")
		resume := s.Crash(pod0)
		s.call(pod1, "SET", "k", "there is a leader")
		clients := s.startWriters()
		s.RolloutRestart("redoubt")
		clients.awaitWrites(200) // for longer than the preStop hook
		if pod := s.Pod(pod2); !pod.Terminating || !pod.Running {
			t.Errorf("the pod that the cluster cannot spare is %+v", pod)
		}
		resume()
		s.must(s.AwaitRollout())
		clients.expectUndisturbed()
	})
}

// Kubernetes applies no budget to kubectl delete.
func TestTwoPodsAreDeletedAtOnce(t *testing.T) {
	onKubernetes(t, setup{}, func(s *site) {
		s.upgrade("")
		s.leadFrom(pod0)
		clients := s.startWriters()
		s.DeletePods(pod0, pod1)
		s.must(s.AwaitRollout())
		clients.expectUndisturbed()
	})
}

func TestDrainsKeepVotersApart(t *testing.T) {
	onKubernetes(t, setup{}, func(s *site) {
		s.upgrade("")
		clients := s.startWriters()
		for _, pod := range []string{pod0, pod1, pod2} {
			former := s.Pod(pod)
			uncordon := s.Cordon(former.Machine)
			s.must(s.Evict(pod))
			s.eventually("the pod is replaced", func() bool {
				return s.Pod(pod).Addr != former.Addr && s.Pod(pod).Exists
			})
			uncordon()
			s.must(s.AwaitRollout())
			if machine := s.Pod(pod).Machine; machine != former.Machine {
				t.Errorf("%s has moved to %s, which has another voter", pod, machine)
			}
		}
		clients.expectUndisturbed()
	})
}

// The release runs on fewer machines than the present chart requires of a new one.
func TestNewVersionAndRollback(t *testing.T) {
	onKubernetes(t, setup{released: true, machines: 2}, func(s *site) {
		s.complete(s.tryReleased(toVolume))
		s.awaitVoters(3)
		clients := s.startWriters()
		s.upgrade(toVolume + "maxClusterVersion: 3")
		clients.expectUndisturbed()

		during := s.startWriters()
		s.complete(s.helm.Rollback(1))
		during.stop() // the chart and the nodes of 0.8.0 do not protect an update
		s.awaitVoters(3)
		s.expectKeys(clients.soFar().keys)
	})
}

func TestImageThatIsTooOldIsRefused(t *testing.T) {
	onKubernetes(t, setup{released: true}, func(s *site) {
		s.upgrade("")
		expectNoRestart := s.watchRestarts()
		s.expectError(s.tryUpgrade("image: {tag: v0.8.0}"), "unexpected argument rollout")
		s.expectError(s.helm.Test(), "unexpected argument rollout") // Helm tests the failed revision
		s.complete(s.helm.Rollback(1))
		expectNoRestart()
	})
}

func TestRollbackRepairsStalledUpdate(t *testing.T) {
	onKubernetes(t, setup{}, func(s *site) {
		s.upgrade("")
		clients := s.startWriters()
		s.must(s.tryUpgrade("extraArgs: [--config=/absent]"))
		s.eventually("the updated pod fails again and again", func() bool { return s.Pod(pod2).Restarts > 1 })
		s.complete(s.helm.Rollback(1))
		clients.expectUndisturbed()
	})
}

func TestClusterVersionRisesWithoutLimit(t *testing.T) {
	onKubernetes(t, setup{}, func(s *site) {
		s.upgrade("maxClusterVersion: 3")
		isHeld := func() bool { return s.info(pod0, "raft_version") == "3" }
		s.eventually("the version is held", isHeld)
		clients := s.startWriters()
		s.upgrade("")
		s.eventually("the version rises", func() bool { return !isHeld() })
		clients.expectUndisturbed()
	})
}

func TestHelmTestNoticesUnwritableArchive(t *testing.T) {
	onKubernetes(t, setup{}, func(s *site) {
		s.CreateSharedClaim("roots", 0o755)
		s.upgrade("")
		s.helm.Wait = true
		s.must(s.tryUpgrade(impatient + "archive: {existingClaim: roots}"))
		s.expectError(s.helm.Test(), "archive")
	})
}
