package pubsub

// Names has the subscriptions of a client by kind, in the order in which they were made.
type Names [kinds][][]byte

// Of returns the subscriptions of a client.
func (s *Subscriptions) Of(sub *Subscriber) (names Names) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for kind := range kinds {
		names[kind] = sub.inOrder(kind)
	}
	return names
}

// standInMax bounds the bytes that a StandIn keeps.
const standInMax = 1 << 20

// StandIn collects the messages for a client whose session is about to arrive from another node.
type StandIn struct {
	all        *Subscriptions // its lock guards the messages
	subscriber Subscriber
	protocol   int
	messages   []byte
	overflowed bool
}

// NewStandIn subscribes on behalf of a client that speaks the given version of RESP.
func (s *Subscriptions) NewStandIn(names Names, protocol int) *StandIn {
	in := &StandIn{all: s, protocol: min(max(protocol, 2), 3)}
	in.subscriber.Init(in)
	for kind := range kinds {
		s.Subscribe(&in.subscriber, kind, names[kind], func([]byte, int) {})
	}
	return in
}

// Protocol is part of Client.
func (in *StandIn) Protocol() int { return in.protocol }

// Push is part of Client.
func (in *StandIn) Push(message []byte) {
	in.overflowed = in.overflowed || len(in.messages) > standInMax
	if !in.overflowed {
		in.messages = append(in.messages, message...)
	}
}

// PassTo gives the subscriptions and the messages to the client. It returns false if messages were dropped.
func (in *StandIn) PassTo(sub *Subscriber) bool {
	in.all.mu.Lock()
	defer in.all.mu.Unlock()
	if in.overflowed {
		return false
	}
	for kind := range kinds {
		for _, name := range in.subscriber.inOrder(kind) {
			in.all.add(sub, kind, string(name))
			in.all.remove(&in.subscriber, kind, string(name))
		}
	}
	if len(in.messages) > 0 {
		sub.client.Push(in.messages)
	}
	return true
}

// Close ends the subscriptions that were not passed on.
func (in *StandIn) Close() { in.all.UnsubscribeAll(&in.subscriber) }

// Barrier returns the number of other nodes whose earlier broadcasts have all arrived. It has them acknowledge a report that
// changes nothing, and each acknowledgement travels behind the messages of its node.
func (r *Remote) Barrier() (nodes int) {
	r.mu.RLock()
	before := r.number
	r.mu.RUnlock()
	r.own.mu.Lock()
	r.note(Channels, "", r.own.clients[Channels][""].count())
	r.own.mu.Unlock()
	r.Await()
	r.mu.RLock()
	defer r.mu.RUnlock()
	for _, n := range r.nodes {
		if n.acknowledged > before {
			nodes++
		}
	}
	return nodes
}
