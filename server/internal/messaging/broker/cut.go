package broker

import (
	"time"

	"redoubt/server/internal/messaging/pubsub"
)

// pollTimeout bounds Quiesce and AwaitPosition, during which a client is kept waiting.
const cutTimeout = 2 * time.Second

// pollInterval is the delay between their attempts.
const cutInterval = time.Millisecond

// poll retries attempt, and reports whether it succeeded within pollTimeout.
func pollCut(attempt func() bool) bool {
	for begun := time.Now(); !attempt(); time.Sleep(cutInterval) {
		if time.Since(begun) > cutTimeout {
			return false
		}
	}
	return true
}

// Quiesce calls do with the current position while no delivery is in progress. It returns false on timeout.
func (b *Broker) AtCut(do func(pubsub.Cut)) bool {
	return pollCut(func() bool {
		b.publishing.Lock() // of many publishers, one would always be under way
		defer b.publishing.Unlock()
		return b.Feed.TryCut(do)
	})
}

// EndAtPosition cancels the client's subscriptions, and returns the position up to which it has been sent messages. It
// kills the connection if that position cannot be determined.
func (s *Client) EndAtCut() (delivered pubsub.Cut) {
	ended := s.broker.AtCut(func(now pubsub.Cut) {
		s.All.UnsubscribeAll(&s.Subscriber)
		delivered = now
	})
	if !ended {
		s.kill()
	}
	return delivered
}

// AwaitPosition waits until this node has delivered the other nodes' messages up to a position. It returns false on
// timeout.
func (b *Broker) AwaitCut(others []uint64, cut pubsub.Cut) bool {
	return pollCut(func() bool { return b.Feed.HasHeard(others, cut) })
}
