package mirror

import (
	"testing"
	"testing/synctest"
	"time"

	"redoubt/internal/cluster/gate"
	"redoubt/internal/shard"
	"redoubt/server/internal/messaging/pubsub"
)

// fenceAt names a fence of shard 1, where the client is, or of shard 2.
func fenceAt(id shard.ID, number uint64) pubsub.Fence {
	return pubsub.Fence{Shard: id, Stamp: pubsub.Stamp{Source: 5 + uint64(id), Number: number}}
}

func (n *node) hearFence(number uint64, awaited pubsub.Fence) {
	n.feed.HeardFence(1, fenceAt(2, number).Stamp, awaited)
	synctest.Wait()
}

func (s *scene) hearHere(text string) { s.Push([]byte(">" + encoded(text))) }

func TestFences(t *testing.T) {
	// A publisher sends 1 on shard 2, then 2 on shard 1, then 4 on shard 2.
	there := func(s *scene) {
		s.primary.hear(1)
		s.primary.hearFence(2, pubsub.Fence{})
		s.primary.hearFence(3, fenceAt(1, 2))
		s.primary.hear(4)
	}
	here := func(s *scene) {
		s.Fence(fenceAt(1, 1).Stamp, fenceAt(2, 2))
		s.hearHere("2")
		s.Fence(fenceAt(1, 2).Stamp, pubsub.Fence{})
	}
	play(t, "the other shard lags", gate.OrderedMessages, func(s *scene) {
		here(s)
		s.want("", false)
		there(s)
		s.want("1 2 4", false)
	})
	play(t, "the own shard lags", gate.OrderedMessages, func(s *scene) {
		there(s)
		s.want("1", false)
		here(s)
		s.want("2 4", false)
	})
	play(t, "the awaited fence is held itself", gate.OrderedMessages, func(s *scene) {
		s.primary.hearFence(1, fenceAt(3, 1))
		s.primary.hear(2)
		s.primary.hearFence(3, pubsub.Fence{})
		s.Fence(fenceAt(1, 1).Stamp, fenceAt(2, 3))
		s.hearHere("4")
		s.want("", false)
		s.merger.reach(3, fenceAt(3, 1).Stamp)
		s.want("2 4", false)
	})
	play(t, "the client came too late for the fence", gate.OrderedMessages, func(s *scene) {
		s.primary.feed.Passed(1, fenceAt(2, 2).Stamp)
		here(s)
		s.want("2", false)
	})
	play(t, "the fence never comes", gate.OrderedMessages, func(s *scene) {
		here(s)
		time.Sleep(timeout)
		s.want("", true)
	})
}

func TestUnsubscribeLeavesNoGap(t *testing.T) {
	// Shard 2 has cancelled the subscription when a publisher sends 2 there, and then 3 on shard 1, which has not.
	for name, cancelled := range map[string][][]byte{"by name": names("c"), "all": nil} {
		play(t, name, gate.OrderedMessages, func(s *scene) {
			s.primary.hear(1)
			s.Unsubscribe(pubsub.Channels, cancelled)
			s.primary.hear(2)
			s.primary.hearFence(3, pubsub.Fence{})
			s.Fence(fenceAt(1, 1).Stamp, fenceAt(2, 3))
			s.hearHere("3")
			s.want("1", false)
			s.Unmute()
			s.hearHere("4")
			s.want("4", false)
		})
	}
	play(t, "other subscriptions go on", gate.OrderedMessages, func(s *scene) {
		s.Unsubscribe(pubsub.Channels, names("d"))
		s.Fence(fenceAt(1, 1).Stamp, fenceAt(2, 2))
		s.hearHere("2")
		s.hearHere("3")
		s.primary.hear(1)
		s.primary.hearFence(2, pubsub.Fence{})
		s.want("1 2 3", false)
		s.Unsubscribe(pubsub.Patterns, nil)
		s.hearHere("4")
		s.want("4", false)
	})
}
