//go:build linux

package helm_test

import (
	"fmt"
	"os"
	"testing"
)

// withFounders runs a test for a release with one founder, and for one with three.
func withFounders(t *testing.T, test func(s *site, values string)) {
	t.Parallel()
	for _, founders := range []int{1, 3} {
		t.Run(fmt.Sprint(founders), func(t *testing.T) {
			onKubernetes(t, setup{}, func(s *site) {
				values := fmt.Sprintln("founders:", founders)
				s.upgrade(values)
				s.awaitVoters(3)
				test(s, values)
			})
		})
	}
}

// expectWaiting checks empty pods that must wait for a reason. Kubernetes must neither restart them nor send them
// clients.
func (s *site) expectWaiting(reason string, pods ...string) {
	s.t.Helper()
	for _, pod := range pods {
		s.awaitStatus(pod, reason, containing(reason))
		s.eventually("the waiting pod is alive", func() bool { return s.Live(pod) })
		if s.Pod(pod).Ready {
			s.t.Errorf("the waiting pod %s is ready", pod)
		}
		files, err := os.ReadDir(s.ClaimDir("data-" + pod))
		s.must(err)
		for _, file := range files {
			// A pod stores its request for a place if it meets a leader that has yet to notice the loss of its
			// majority.
			if name := file.Name(); name != "LOCK" && name != "SUCCESSOR" {
				s.t.Errorf("the waiting pod %s has written %s", pod, name)
			}
		}
	}
}

// awaitHealed waits until three voters serve some keys.
func (s *site) awaitHealed(keys []string) {
	s.t.Helper()
	s.must(s.AwaitRollout())
	s.awaitVoters(3)
	s.expectKeys(keys)
}

// The first pod loses its volume while the others are down, so it could take the installation for a new one.
func TestLostVolumesHeal(t *testing.T) {
	withFounders(t, func(s *site, _ string) {
		keys := s.writeKeys()
		resume := s.Crash(pod1, pod2)
		s.LoseVolumes("data", pod0)
		s.expectWaiting("has to answer", pod0)
		resume()
		s.awaitHealed(keys)
		s.LoseVolumes("data", pod2)
		s.awaitHealed(keys)
	})
}

func TestInstallationsHaveDistinctIDs(t *testing.T) {
	onKubernetes(t, setup{}, func(s *site) {
		s.upgrade("")
		first := s.info(pod0, "raft_cluster_id")
		s.LoseVolumes("data", pod0, pod1, pod2)
		s.must(s.AwaitRollout())
		if s.info(pod0, "raft_cluster_id") == first {
			t.Errorf("two installations with the same settings have the id %s", first)
		}
	})
}

func TestRecoverFromLastPod(t *testing.T) {
	withFounders(t, func(s *site, values string) {
		keys := s.writeKeys()
		s.leadFrom(pod2) // the empty pods may then ask for places that nobody can grant
		s.upgrade(values + s.loseMajority())
		s.awaitHealed(keys)
	})
}
