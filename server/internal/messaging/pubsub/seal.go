package pubsub

import (
	"math"
	"time"
)

// sealInterval limits how often all mirrors get a seal.
const sealInterval = 500 * time.Millisecond

// IsSeal reports whether a stamp comes from Feed.Seal.
func (s Stamp) IsSeal() bool { return s.Number == math.MaxUint64 }

// Seal tells all mirrors, whatever their channels are, that the log's messages up to an index have been delivered. They
// get it as a message that matches no subscription.
func (f *Feed) Seal(index uint64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if index > f.seal.Index {
		f.seal = Stamp{Index: index, Number: math.MaxUint64}
		f.pushSeal()
	}
}

func (f *Feed) pushSeal() {
	if f.sealThrottled {
		return
	}
	pushed := f.seal
	f.Mirrors.pushToAll(appendStamped(nil, pushed, nil, nil, nil))
	f.sealThrottled = true
	time.AfterFunc(sealInterval, func() {
		f.mu.Lock()
		defer f.mu.Unlock()
		f.sealThrottled = false
		if f.seal != pushed {
			f.pushSeal()
		}
	})
}

func (s *Subscriptions) pushToAll(message []byte) {
	s.mu.Lock()
	defer s.mu.Unlock()
	all := map[*Subscriber]bool{}
	for kind := range kinds {
		for _, subscribers := range s.clients[kind] {
			for sub := range subscribers.all {
				all[sub] = true
			}
		}
	}
	for sub := range all {
		sub.client.Push(message)
	}
}
