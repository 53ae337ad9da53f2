//go:build linux

package helm_test

import (
	"errors"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"

	"redoubt/test/deploy/helm/kube"
)

// The tests in this file check the stand-in itself: the chart and the image of 0.8.0 must fare there as they do on
// Kubernetes 1.34.

func TestStandInNetwork(t *testing.T) {
	onKubernetes(t, setup{released: true, version: kube.V134}, func(s *site) {
		const headless = "redoubt-peers." + namespace + ".svc.cluster.local."
		s.complete(s.tryReleased(""))
		s.eventually("the headless name has all pods", func() bool { return len(s.Resolve(headless)) == 3 })
		former := s.Pod(pod2).Addr
		thaw := s.FreezeDNS()
		s.must(s.Evict(pod2))
		if err := s.Evict(pod1); !errors.Is(err, kube.ErrBudget) {
			t.Errorf("the second eviction: %v", err)
		}
		s.must(s.AwaitRollout())
		if s.Pod(pod2).Addr == former || !slices.Contains(s.Resolve(pod2+"."+headless), former) {
			t.Error("the pod must have a new address, and its name the former one")
		}
		if _, err := s.access.do(former, "PING"); !os.IsTimeout(err) {
			t.Errorf("the former address: %v, want a timeout", err)
		}
		thaw()

		conn, err := s.access.dial(s.ServiceAddr("redoubt"))
		s.must(err)
		defer conn.Close()
		reply, err := conn.Do("INFO", "raft")
		s.must(err)
		resume := s.Crash(slices.DeleteFunc([]string{pod0, pod1, pod2}, func(pod string) bool {
			return strings.Contains(reply.(string), "raft_node_id:"+s.info(pod, "raft_node_id"))
		})...)
		s.eventually("the Service refuses connections", func() bool {
			_, err := s.access.do(s.ServiceAddr("redoubt"), "PING")
			return errors.Is(err, syscall.ECONNREFUSED)
		})
		resume()
		s.must(s.AwaitRollout())
		if _, err := conn.Do("PING"); err != nil {
			t.Errorf("the connection to the pod that was not ready: %v", err)
		}
	})
}

func TestStandInObjects(t *testing.T) {
	onKubernetes(t, setup{released: true, version: kube.V134}, func(s *site) {
		const values = "replicas: 1\nfounders: 1\narchive: {existingClaim: roots}\n"
		s.CreateSharedClaim("roots", 0o755)
		s.complete(s.tryReleased(values + auth(password, clusterSecret)))
		keys := s.writeKeys()
		s.eventually("the archive fails on root's volume", func() bool {
			return s.info(pod0, "archive_state") == "failing"
		})
		_, err := s.Exec(pod0, nil, "sh")
		s.expectError(err, "no such file")
		s.expectError(s.tryReleased(values+"storage: {size: 1Ti}"), "Forbidden")
		s.expectError(s.tryReleased(values+"extraEnv: [{name: POD, value: a}]"), "duplicate entries")

		s.complete(s.tryReleased(values + auth("new", clusterSecret)))
		s.awaitStatus(pod0, "the leader, with the former password", containing("leader"))
		s.Crash(pod0)()
		s.awaitStatus(pod0, "that the pod has the new password", containing("WRONGPASS"))

		s.must(s.helm.Uninstall())
		s.eventually("the pod is gone", func() bool { return !s.Pod(pod0).Exists })
		if s.hasSecret() {
			t.Error("the Secret has outlived the release")
		}
		s.complete(s.tryReleased(values + auth("new", clusterSecret)))
		s.expectKeys(keys)
	})
}

// awaitOutage waits until the clients get an error reply.
func (w *writers) awaitOutage() {
	w.site.t.Helper()
	w.site.eventually("a client gets an error reply", func() bool { return len(w.soFar().replies) > 0 })
}

// Pods 2 and 1 reach the leader in pod 0, so both are ready, although they do not reach each other.
func TestReleasedUpdateLosesMajorityToStaleNames(t *testing.T) {
	onKubernetes(t, setup{released: true, version: kube.V134}, func(s *site) {
		s.complete(s.tryReleased(""))
		s.leadFrom(pod0)
		clients := s.startWriters()
		thaw := s.FreezeDNS()
		s.RolloutRestart("redoubt")
		former := s.Pod(pod0).Addr
		s.eventually("the update reaches the leader", func() bool { return s.Pod(pod0).Addr != former })
		clients.awaitOutage()
		thaw()
		s.must(s.AwaitRollout())
		clients.stop()
	})
}

func TestReleasedUpdateIgnoresPodThatIsDown(t *testing.T) {
	onKubernetes(t, setup{released: true, version: kube.V134}, func(s *site) {
		s.complete(s.tryReleased(""))
		resume := s.Crash(pod0)
		clients := s.startWriters()
		former := s.Pod(pod2)
		s.RolloutRestart("redoubt")
		s.eventually("a second pod has stopped", func() bool {
			return !s.Pod(pod2).Running || s.Pod(pod2).Addr != former.Addr
		})
		// Whether the pause ends in error replies depends on how long the pod takes to start.
		start := s.Crash(pod2)
		clients.awaitOutage()
		start()
		resume()
		s.must(s.AwaitRollout())
		clients.stop()
	})
}
