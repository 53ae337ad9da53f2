package handback

import (
	"slices"
	"sync/atomic"
	"time"

	"github.com/tidwall/redcon"

	"redoubt/internal/redis/resp"
	"redoubt/internal/system/await"
	"redoubt/server/internal/clientstate"
	"redoubt/server/internal/commands"
	"redoubt/server/internal/remote/relay"
)

const (
	// probeInterval is how often a serving node asks an origin whether it is ready.
	probeInterval = 100 * time.Millisecond
	// originTimeout is how long a call that is better executed on the origin waits for it.
	originTimeout = 2 * time.Second
	// retryMax caps the delay between attempts to move a subscriber, each of which briefly counts it twice. The delay
	// grows linearly rather than exponentially, so that the subscriber returns soon after a member's long outage.
	retryMax = 30 * time.Second
)

// Sender is the serving node's side of the handback of one client.
type Sender struct {
	node   *Node
	client *clientstate.State

	ready     atomic.Bool // shared; the origin is ready
	redirects atomic.Bool // shared; the client has been at either end of a CLIENT TRACKING REDIRECT
	waited    bool        // a call has already waited for the origin
	attempts  int         // to move a subscriber
	retryAt   time.Time
	suspended [][]byte // the arguments that continue an interrupted blocking call

	mu         await.Mutex // held while another shard interrupts the call
	recallable bool        // the client is in a blocking call that can continue elsewhere
	recalled   bool
}

// NewSender probes the origin of a relayed client until the client has returned or disconnected.
func (n *Node) NewSender(client *clientstate.State) *Sender {
	s := &Sender{node: n, client: client}
	client.Conn.BeforeWait = s.whileIdle
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.senders == nil {
		n.senders = map[uint64][]*Sender{}
	}
	origin := client.Relayed.From
	if n.senders[origin] == nil {
		go n.probe(origin)
	}
	n.senders[origin] = append(n.senders[origin], s)
	return s
}

// remaining returns the senders of an origin's live clients. If there are none, the caller must stop probing.
func (n *Node) remaining(origin uint64) []*Sender {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.senders[origin] = slices.DeleteFunc(n.senders[origin], func(s *Sender) bool { return s.client.Life.Gone() })
	if len(n.senders[origin]) == 0 {
		delete(n.senders, origin)
	}
	return slices.Clone(n.senders[origin])
}

func (n *Node) probe(origin uint64) {
	for range await.Every(n.Context, probeInterval) {
		senders := n.remaining(origin)
		if len(senders) == 0 {
			return
		}
		readiness := relay.Probe(n.Engine, origin)
		for _, s := range senders {
			s.ready.Store(readiness == relay.Ready)
			if readiness == relay.Draining || readiness == relay.Ready && s.mustReconnect() {
				s.client.Conn.Drain(false)
			}
			if readiness != relay.Behind {
				s.recall()
			}
		}
	}
}

// NoteRedirection records a CLIENT TRACKING REDIRECT from or to the client. Any goroutine may call it; s may be nil.
func (s *Sender) NoteRedirection() {
	if s != nil {
		s.redirects.Store(true)
	}
}

// mustReconnect reports whether the client sends or receives redirected invalidations. Redirection works only within a
// node, so the client cannot move without its partner. Nor can it stay, because the origin will serve the application's
// next connections. Any goroutine may call mustReconnect.
func (s *Sender) mustReconnect() bool {
	return s.redirects.Load() || s.client.Subs.HasTrackingChannel()
}

// recall interrupts a blocking call that can continue elsewhere.
func (s *Sender) recall() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.recallable && !s.recalled {
		s.recalled = s.client.Wait.Interrupt(commands.ErrUnblocked)
	}
}

// setRecallable reports whether recall has interrupted a call since the previous setRecallable.
func (s *Sender) setRecallable(on bool) (recalled bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	recalled = s.recalled
	s.recallable = on
	s.recalled = false
	return recalled
}

// BeginBlocking allows the next blocking call to be interrupted. The caller must pass its reply to Suspend.
func (s *Sender) BeginBlocking() { s.setRecallable(s.client.IsPortable() && !s.client.Subs.Active()) }

// Suspend reports whether a blocking call was interrupted in order to continue on the origin, with the given
// arguments. If so, the caller must discard the reply and call Requeue.
func (s *Sender) Suspend(reply *resp.Reply, args [][]byte, deadline time.Time) bool {
	recalled := s.setRecallable(false) && reply.Cause == resp.CauseUnblocked
	if !reply.IsError() || !recalled && (reply.Cause != resp.CauseClosing || !s.node.Stopping()) {
		return false
	}
	s.suspended = args
	if !deadline.IsZero() {
		s.client.RemainingWait = max(time.Until(deadline), 1)
	}
	return true
}

// Requeue puts a suspended call back into its pipeline, and reports whether there was one. s may be nil.
func (s *Sender) Requeue(c *redcon.Command) bool {
	if s == nil || s.suspended == nil {
		return false
	}
	c.Args = s.suspended
	s.suspended = nil
	return true
}

// whileIdle attempts the handback until input arrives or the connection ends.
func (s *Sender) whileIdle() {
	conn := s.client.Conn
	for s.client.IsPortable() && !conn.Ending() && !conn.AwaitInput(probeInterval) {
		if s.ready.Load() && conn.BeginExecuting() {
			s.attempt(nil)
			conn.EndExecuting()
		}
	}
}

// Before tries to leave calls to the origin, and reports whether the session on this node is over. It waits for the
// origin, once per session, if urgent is set or if the first call is better executed there.
func (s *Sender) Before(calls []redcon.Command, urgent bool) bool {
	c := s.client
	if !c.IsPortable() {
		return false
	}
	if !s.waited && (urgent || s.prefersOrigin(calls[0].Args)) {
		s.waited = true
		c.Out.Flush()
		for begun := time.Now(); !s.ready.Load() && time.Since(begun) < originTimeout && !c.Conn.Draining(); {
			time.Sleep(probeInterval / 4)
		}
		if c.Life.HasLeft() {
			c.Desert()
			return c.IsKilled()
		}
	}
	isRejected := func(c redcon.Command) bool { return c.Args[0] == nil } // its input is gone, so it cannot be resent
	if !s.ready.Load() || slices.ContainsFunc(calls, isRejected) {
		return false
	}
	c.Out.Flush()
	return s.attempt(calls)
}

// prefersOrigin reports whether a call would tie the client to this node, or would be rejected here.
func (s *Sender) prefersOrigin(args [][]byte) bool {
	spec, _ := s.node.Entries.Specs.Resolve(args)
	if spec == nil {
		return false
	}
	e := s.node.Entries.Of(spec)
	return e.Subscribes && s.client.HasOtherShards() || s.node.Stopping() && e.MayWait(args)
}

// attempt passes the session and its unexecuted calls to the origin. It returns false if nothing has changed.
func (s *Sender) attempt(calls []redcon.Command) bool {
	c, n := s.client, s.node
	switch {
	case !c.Conn.CanHandOff() || s.redirects.Load():
		return false
	case !c.Subs.Subscribed():
		return s.send(calls)
	case time.Now().Before(s.retryAt) || s.mustReconnect():
		return false
	}
	s.attempts++
	s.retryAt = time.Now().Add(min(time.Duration(s.attempts)*probeInterval, retryMax))
	if n.Broker.Remote.Barrier() < len(n.Engine.Members())-1 {
		return false // the origin may never get the last messages of a member that is down
	}
	names := c.Subs.All.Of(&c.Subs.Subscriber)
	start := c.Relayed.SetStandIn(n.Engine, &names, c.Out.Protocol())
	if start != nil && n.catchUp(start) && s.send(calls) {
		return true
	}
	c.Relayed.SetStandIn(n.Engine, nil, 0)
	return false
}

// send performs steps 2 and 3. It returns false if the origin declines.
func (s *Sender) send(calls []redcon.Command) bool {
	c := s.client
	finish, err := c.Relayed.BeginHandback(s.node.Engine)
	if err != nil {
		s.ready.Store(false)
		return false
	}
	state := c.Export()
	c.Leaving = true
	if state.Subscribed {
		state.Delivered = c.Subs.EndAtPosition()
	}
	c.Subs.End()
	c.StopTracking()
	rest, received, err := c.Conn.HandOff(relay.HandbackTimeout)
	if err != nil || c.IsKilled() {
		c.Life.Kill()
		finish(nil)
		return true
	}
	for _, call := range calls {
		state.Input = resp.AppendCommand(state.Input, call.Args[0], call.Args[1:]...)
	}
	state.Input = append(state.Input, rest...)
	state.Received = received
	finish(state)
	return true
}
