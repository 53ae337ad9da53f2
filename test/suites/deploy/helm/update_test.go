//go:build linux

package helm_test

import (
	"testing"
	"time"

	"redoubt/test/deploy/helm/kube"
)

// changed is a value that replaces all pods, and has no other effect.
const changed = "podAnnotations: {changed: 'yes'}\n"

// impatient is a value that shortens the wait of hooks for something that will not happen.
const impatient = "extraEnv: [{name: REDOUBT_PATIENCE, value: 10s}]\n"

// onEachVersion runs a test under the rules of several releases of Kubernetes.
func onEachVersion(t *testing.T, versions []kube.Version, test func(*site, kube.Version)) {
	t.Parallel()
	for _, version := range versions {
		t.Run(string(version), func(t *testing.T) {
			onKubernetes(t, setup{version: version}, func(s *site) { test(s, version) })
		})
	}
}

// The update begins as soon as the pods are ready, and no hook delays it.
func TestUpdatePausesBetweenPods(t *testing.T) {
	onEachVersion(t, []kube.Version{kube.V130, kube.V137}, func(s *site, _ kube.Version) {
		s.apply(s.template(noHooks + "minReadySeconds: 90")...)
		s.must(s.AwaitRollout())
		clients := s.startWriters()
		former1 := s.Pod(pod1).Addr
		former2 := s.Pod(pod2).Addr
		lastUnready := time.Now()
		s.RolloutRestart("redoubt")
		s.eventually("the first pod is replaced", func() bool {
			asked := time.Now()
			pod := s.Pod(pod2)
			isReplaced := pod.Ready && pod.Addr != former2
			if !isReplaced {
				lastUnready = asked
			}
			return isReplaced
		})
		s.eventually("the second pod stops", func() bool {
			pod := s.Pod(pod1)
			return !pod.Running || pod.Addr != former1
		})
		if pause := time.Since(lastUnready) * time.Duration(*speed); pause < 90*time.Second {
			s.t.Errorf("the second pod has stopped %v after the first was ready", pause)
		}
		s.must(s.AwaitRollout())
		clients.expectUndisturbed()
	})
}

// No pod is ready without a leader, although all still have their data.
func TestUpdateKeepsDataWithoutClaims(t *testing.T) {
	onKubernetes(t, setup{}, func(s *site) {
		const values = "storage: {enabled: false}\n"
		s.upgrade(values)
		keys := s.writeKeys()
		resume := s.Crash(pod0, pod1)
		s.eventually("no pod is ready", func() bool { return !s.Pod(pod2).Ready })
		s.expectError(s.tryUpgrade(values+impatient), "replicas=0")
		resume()
		s.upgrade(values + changed)
		s.expectKeys(keys)
	})
}

func TestUpdateRepairsEmptyPodsWithoutClaims(t *testing.T) {
	onKubernetes(t, setup{machines: 1}, func(s *site) {
		const values = "storage: {enabled: false}\n"
		s.must(s.tryUpgrade(values + impatient))
		s.awaitStatus(pod0, "that it waits", containing("has to answer"))
		s.upgrade(values + "podsPerMachine: 3")
	})
}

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

// Later releases of Kubernetes wait by themselves.
func TestUpdateWaitsForPodThatIsDown(t *testing.T) {
	onKubernetes(t, setup{version: kube.V134}, func(s *site) {
		s.upgrade("minReadySeconds: 0")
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

func TestNewVersionAndRollback(t *testing.T) {
	onKubernetes(t, setup{previous: true}, func(s *site) {
		// Without this value, the chart of 0.11.0 would let Kubernetes replace the young pods together in the rollback.
		s.complete(s.tryPrevious(toVolume + "minReadySeconds: 0"))
		clients := s.startWriters()
		s.upgrade(toVolume + "maxClusterVersion: 6")
		s.complete(s.helm.Rollback(1))
		clients.expectUndisturbed()
	})
}

// The release runs on fewer machines than the present chart requires of a new one.
func TestOlderReleaseStopsAllPods(t *testing.T) {
	onKubernetes(t, setup{released: true, machines: 2}, func(s *site) {
		s.complete(s.tryReleased(toVolume))
		s.awaitVoters(3)
		keys := s.writeKeys()
		expectNoRestart := s.watchRestarts()
		s.expectError(s.tryUpgrade(toVolume), "replicas=0")
		expectNoRestart()
		s.upgradeToNoPods(toVolume)
		s.upgrade(toVolume)
		s.awaitHealed(keys)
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
	onEachVersion(t, []kube.Version{kube.V134, kube.V135, kube.V137}, func(s *site, version kube.Version) {
		s.upgrade("")
		clients := s.startWriters()
		s.must(s.tryUpgrade("extraArgs: [--config=/absent]"))
		s.eventually("the updated pod fails again and again", func() bool { return s.Pod(pod2).Restarts > 1 })
		s.must(s.helm.Rollback(1))
		if version == kube.V135 {
			if pod := s.Pod(pod2); pod.Restarts < 2 || pod.Terminating {
				s.t.Errorf("the controller has replaced the broken pod: %+v", pod)
			}
			s.DeletePods(pod2)
		}
		s.must(s.AwaitRollout())
		s.must(s.helm.Test())
		clients.expectUndisturbed()
	})
}

func TestClusterVersionRisesWithoutLimit(t *testing.T) {
	onKubernetes(t, setup{}, func(s *site) {
		s.upgrade("maxClusterVersion: 6")
		isHeld := func() bool { return s.info(pod0, "raft_version") == "6" }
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
