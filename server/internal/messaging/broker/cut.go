package broker

import (
	"time"

	"redoubt/server/internal/messaging/pubsub"
)

// pollTimeout bounds Quiesce and AwaitPosition, during which a client is kept waiting.
const pollTimeout = 2 * time.Second

// pollInterval is the delay between their attempts.
const pollInterval = time.Millisecond

// poll retries attempt, and reports whether it succeeded within pollTimeout.
func poll(attempt func() bool) bool {
	for begun := time.Now(); !attempt(); time.Sleep(pollInterval) {
		if time.Since(begun) > pollTimeout {
			return false
		}
	}
	return true
}

// Quiesce calls do with the current position while no delivery is in progress. It returns false on timeout.
func (b *Broker) Quiesce(do func(pubsub.Position)) bool {
	return poll(func() bool {
		b.publishing.Lock() // of many publishers, one would always be under way
		defer b.publishing.Unlock()
		return b.Feed.TryQuiesce(do)
	})
}

// EndAtPosition cancels the client's subscriptions, and returns the position up to which it has been sent messages. It
// kills the connection if that position cannot be determined.
func (s *Client) EndAtPosition() (delivered pubsub.Position) {
	ended := s.broker.Quiesce(func(now pubsub.Position) {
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
func (b *Broker) AwaitPosition(others []uint64, position pubsub.Position) bool {
	return poll(func() bool { return b.Feed.HasHeard(others, position) })
}
