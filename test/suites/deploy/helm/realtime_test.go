//go:build linux

package helm_test

import (
	"testing"
	"time"
)

// The tests in this file check that no acknowledged write is lost with the real delays of Kubernetes and the default
// values. They log the pauses that clients of the Service notice:
//
//	make helm HELM='-v -timeout 1h -run InRealTime -realtime'

func skipUnlessRealTime(t *testing.T) {
	if !*realTime {
		t.Skip("takes minutes: -realtime")
	}
}

// compareWithReleased runs a scenario for 0.8.0 and for this version.
func compareWithReleased(t *testing.T, scenario func(s *site, upgrade func(values string) error)) {
	skipUnlessRealTime(t)
	t.Parallel()
	for name, upgrade := range map[string]func(*site, string) error{
		"released": (*site).tryReleased, "present": (*site).tryUpgrade,
	} {
		t.Run(name, func(t *testing.T) {
			onKubernetes(t, setup{speed: 1, released: true}, func(s *site) {
				s.complete(upgrade(s, ""))
				s.awaitVoters(3)
				scenario(s, func(values string) error { return upgrade(s, values) })
			})
		})
	}
}

func TestWritesSurviveRollingUpdatesInRealTime(t *testing.T) {
	compareWithReleased(t, func(s *site, _ func(string) error) {
		clients := s.startWriters()
		for i := range *updates {
			s.restart()
			s.Logf("after %d updates: %v", i+1, clients.soFar())
		}
		clients.stop()
	})
}

func TestWritesSurviveUpdateWhilePodIsDownInRealTime(t *testing.T) {
	compareWithReleased(t, func(s *site, upgrade func(string) error) {
		for _, update := range []func(){s.restart, func() { s.complete(upgrade(changed)) }} {
			time.AfterFunc(20*time.Second, s.Crash(pod0))
			s.call(pod1, "SET", "k", "there is a leader")
			clients := s.startWriters()
			update()
			clients.stop()
			s.awaitVoters(3)
		}
	})
}

func TestWritesSurviveFiveReplicasAndBackInRealTime(t *testing.T) {
	skipUnlessRealTime(t)
	onKubernetes(t, setup{speed: 1, machines: 5}, func(s *site) {
		s.upgrade("")
		clients := s.startWriters()
		s.upgrade("replicas: 5")
		s.awaitVoters(5)
		s.upgrade("replicas: 3")
		s.awaitVoters(3)
		clients.stop()
	})
}
