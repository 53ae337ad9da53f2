package pubsub

// Names lists a client's subscriptions by kind, oldest first.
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

// standInMax bounds the bytes that a StandIn keeps. All stand-ins share the bytes of a message.
const standInMax = 32 << 20

// StandIn collects the messages for a client whose session is about to arrive from another node.
type StandIn struct {
	all         *Subscriptions
	placeholder Subscriber // registered in all, so that the client is counted
	source      *Subscriptions
	collector   Subscriber // in source, whose lock guards the messages
	current     *messageID // of the message that source is delivering

	protocol int
	messages []collected
	bytes    int
}

type collected struct {
	messageID
	encoded []byte
}

// discardClient is a Client that drops its messages.
type discardClient struct{}

// Protocol is part of Client.
func (discardClient) Protocol() int { return 2 }

// Push is part of Client.
func (discardClient) Push([]byte) {}

// NewStandIn subscribes on behalf of a client that speaks the given version of RESP. feed is nil if s gets only
// Sentinel events.
func (s *Subscriptions) NewStandIn(feed *Feed, names Names, protocol int) *StandIn {
	in := &StandIn{all: s, source: s, current: &messageID{}, protocol: min(max(protocol, 2), 3)}
	if feed != nil {
		in.source = feed.standIns
		in.current = &feed.current
	}
	in.placeholder.Init(discardClient{})
	in.collector.Init(in)
	for kind := range kinds {
		s.Subscribe(&in.placeholder, kind, names[kind], func([]byte, int) {})
		in.source.Subscribe(&in.collector, kind, names[kind], func([]byte, int) {})
	}
	return in
}

// Protocol is part of Client.
func (in *StandIn) Protocol() int { return in.protocol }

// Push is part of Client.
func (in *StandIn) Push(message []byte) {
	in.bytes += len(message)
	if in.bytes <= standInMax {
		in.messages = append(in.messages, collected{*in.current, message})
	}
}

// PassTo transfers the subscriptions to sub, and delivers the buffered messages that follow received. It must be called
// within Feed.TryQuiesce. It returns false if messages were dropped.
func (in *StandIn) PassTo(sub *Subscriber, received Position) bool {
	in.source.UnsubscribeAll(&in.collector)
	if in.bytes > standInMax {
		return false
	}
	in.all.mu.Lock()
	defer in.all.mu.Unlock()
	for kind := range kinds {
		for _, name := range in.placeholder.inOrder(kind) {
			in.all.add(sub, kind, string(name))
			in.all.remove(&in.placeholder, kind, string(name))
		}
	}
	for _, m := range in.messages {
		if !received.has(m.messageID) {
			sub.client.Push(m.encoded)
		}
	}
	return true
}

// Close ends the subscriptions that were not passed on.
func (in *StandIn) Close() {
	in.source.UnsubscribeAll(&in.collector)
	in.all.UnsubscribeAll(&in.placeholder)
}

// Barrier sends a no-op report, and returns the number of nodes that acknowledge it.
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
