package handback

import (
	"errors"
	"net"
	"sync"

	"redoubt/server/internal/clientstate"
	"redoubt/server/internal/messaging/broker"
	"redoubt/server/internal/messaging/pubsub"
	"redoubt/server/internal/remote/relay"
	"redoubt/server/internal/socket/connection"
)

var errNotRelayed = errors.New("this node does not relay that client")

// relayed is a client of this node that another node serves.
type relayed struct {
	socket   *relay.Socket
	sentinel bool // it connected to the Sentinel port

	mu      sync.Mutex
	standIn *standIn // nil unless a subscriber is about to return
	ended   bool     // standIn is final
}

// standIn buffers the messages of a returning subscriber.
type standIn struct {
	*pubsub.StandIn
	intact func() bool // false if a real subscriber might have been disconnected in the meantime
}

func (in *standIn) close() {
	if in != nil {
		in.Close()
	}
}

func (r *relayed) replaceStandIn(in *standIn) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.ended {
		in, r.standIn = r.standIn, in
	}
	in.close()
}

// end returns the last stand-in, which the caller must close.
func (r *relayed) end() *standIn {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.ended = true
	return r.standIn
}

// Carry runs a relay, which relay.Open has returned as carry, until the client returns or disconnects. In the latter
// case it closes the connection and returns nil.
func (n *Node) Carry(socket *relay.Socket, sentinel bool, carry func(net.Conn)) *Returned {
	r := &relayed{socket: socket, sentinel: sentinel}
	n.relays.Store(socket.Ticket, r)
	defer n.relays.Delete(socket.Ticket)
	carry(socket)
	if state := socket.Returned(); state != nil && n.catchUp(state.Delivered) {
		return &Returned{Session: state, standIn: r.end(), broker: n.Broker}
	}
	r.end().close()
	connection.Linger(socket.Conn, make([]byte, connection.SmallBuffer))
	_ = socket.Conn.Close()
	return nil
}

// EndRelays stops forwarding input. The serving nodes still answer what they have received.
func (n *Node) EndRelays() {
	for _, r := range n.relays.Range {
		r.(*relayed).socket.EndInput()
	}
}

// Accept handles a connection on which the serving node requests a stand-in, or begins a handback.
func (n *Node) Accept(request *relay.Conn) error {
	found, _ := n.relays.Load(request.Ticket)
	switch r, _ := found.(*relayed); {
	case r != nil && request.StandIn:
		go n.setStandIn(r, request)
	case r == nil || !r.socket.Reclaim(request):
		return errNotRelayed
	}
	return nil
}

// setStandIn replaces or removes the stand-in of a relayed client.
func (n *Node) setStandIn(r *relayed, request *relay.Conn) {
	defer request.Close()
	r.replaceStandIn(nil)
	names := request.ReadNames()
	if names == nil {
		return
	}
	stillReceiving, err := n.Broker.Deliveries.Attend()
	if err != nil || n.Users.ReadLatest() != nil {
		return
	}
	users := n.Users.Current()
	losses := n.Losses()
	feed := n.Broker.Feed
	if r.sentinel {
		feed = nil
	}
	r.replaceStandIn(&standIn{
		StandIn: n.Broker.SubscriptionsFor(r.sentinel).NewStandIn(feed, *names, int(request.Proto)),
		intact:  func() bool { return stillReceiving() && n.Users.Current() == users && n.Losses() == losses },
	})
	var start pubsub.Position
	if n.Broker.Quiesce(func(now pubsub.Position) { start = now }) {
		request.Acknowledge(start)
	}
}

// Returned is a client that is back on its origin and needs a session.
type Returned struct {
	Session *relay.Session
	standIn *standIn
	broker  *broker.Broker
}

// Close releases the buffered messages.
func (r *Returned) Close() { r.standIn.close() }

// ResumeSubscriptions moves the stand-in's subscriptions to the new session. It returns false if the client may have
// missed a message.
func (r *Returned) ResumeSubscriptions(s *clientstate.State) bool {
	in := r.standIn
	s.Conn.Out.EnablePush()
	if in == nil || s.HasOtherShards() {
		return false
	}
	passed := false
	r.broker.Quiesce(func(pubsub.Position) { passed = in.PassTo(&s.Subs.Subscriber, r.Session.Delivered) })
	if !passed {
		return false
	}
	s.Subs.UpdateListening()
	if s.Backends.SpeaksCluster() {
		s.Subs.Subscriber.FollowSlots()
	}
	for kind, names := range s.Subs.All.Of(&s.Subs.Subscriber) {
		mirrored := s.MirroredNames(pubsub.Kind(kind), names)
		if len(mirrored) == 0 {
			continue
		}
		if refusal := s.OpenMirror(pubsub.Kind(kind), mirrored); refusal.IsError() {
			return false
		}
		s.Subs.Mirror.Load().Subscribe(pubsub.Kind(kind), mirrored) // for shards that join later
	}
	return !s.HasOtherShards() && in.intact()
}
