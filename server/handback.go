package server

import (
	"context"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tidwall/redcon"

	"redoubt/internal/redis/resp"
	"redoubt/internal/system/await"
	"redoubt/server/internal/commands"
	"redoubt/server/internal/commands/dump"
	"redoubt/server/internal/remote/relay"
	"redoubt/server/internal/socket/connection"
)

// A relayed client depends on two nodes, so the serving node hands it back as soon as its own node is ready. This file
// has the serving node's part, and resume.go that of the own node.

const (
	// probeInterval is how often a node is asked whether it takes its clients back.
	probeInterval = 100 * time.Millisecond
	// originTimeout is how long a call waits for the client's own node if it is better executed there.
	originTimeout = 2 * time.Second
)

// origins watches the nodes whose clients this node serves.
type origins struct {
	mu       sync.Mutex
	sessions map[uint64]map[*session]bool // by node; a goroutine watches each node
}

// add watches the own node of a relayed client until the session has ended.
func (o *origins) add(s *session) {
	s.handback = &handback{}
	s.conn.BeforeWait = s.handBackWhenIdle
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.sessions == nil {
		o.sessions = map[uint64]map[*session]bool{}
	}
	node := s.relayed.From
	if o.sessions[node] == nil {
		o.sessions[node] = map[*session]bool{}
		go o.watch(s.ctx, s.engine, node)
	}
	o.sessions[node][s] = true
}

// remaining returns the sessions of a node's clients. If there are none, the caller has to stop watching.
func (o *origins) remaining(node uint64) []*session {
	o.mu.Lock()
	defer o.mu.Unlock()
	maps.DeleteFunc(o.sessions[node], func(s *session, _ bool) bool { return s.life.gone() })
	if len(o.sessions[node]) == 0 {
		delete(o.sessions, node)
	}
	return slices.Collect(maps.Keys(o.sessions[node]))
}

func (o *origins) watch(ctx context.Context, engine relay.Engine, node uint64) {
	for range await.Every(ctx, probeInterval) {
		sessions := o.remaining(node)
		if len(sessions) == 0 {
			return
		}
		readiness := relay.Probe(engine, node)
		for _, s := range sessions {
			s.handback.ready.Store(readiness == relay.Ready)
			if readiness == relay.Draining || readiness == relay.Ready && s.isInRedirection() {
				s.conn.Drain(false)
			}
			if readiness != relay.Behind {
				s.handback.recall(&s.wait)
			}
		}
	}
}

// handback is the state of a relayed session whose own node can take it back.
type handback struct {
	ready     atomic.Bool // shared; the own node is ready
	redirects atomic.Bool // shared; the client has been at either end of a CLIENT TRACKING REDIRECT
	waited    bool        // a call has waited for the own node
	attempts  int         // to hand back a subscriber
	retryAt   time.Time
	// suspended is the blocking call that was interrupted, with the arguments that continue it.
	suspended [][]byte

	mu         await.Mutex // held while another shard interrupts the call
	recallable bool        // the session is in a blocking call that can continue elsewhere
	recalled   bool
}

// noteRedirection does nothing if h is nil. Any goroutine may call it.
func (h *handback) noteRedirection() {
	if h != nil {
		h.redirects.Store(true)
	}
}

// isInRedirection reports whether a relayed client sends or receives redirected invalidations. Those do not leave a
// node, so it cannot return alone. Nor can it stay, because the next connections of its program are served by its own
// node. It has to reconnect. Any goroutine may call isInRedirection.
func (s *session) isInRedirection() bool {
	return s.handback.redirects.Load() || s.subs.HasTrackingChannel()
}

// recall interrupts a blocking call that can continue elsewhere. Any goroutine may call it.
func (h *handback) recall(wait *waitState) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.recallable && !h.recalled {
		h.recalled = wait.interrupt(commands.ErrUnblocked)
	}
}

// setRecallable reports whether recall has interrupted a call since the last time.
func (h *handback) setRecallable(on bool) (recalled bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	recalled = h.recalled
	h.recallable = on
	h.recalled = false
	return recalled
}

// suspend reports whether a blocking call has ended only so that it continues at the client's own node, with the given
// arguments. The call is then dispatched again.
func (s *session) suspend(reply *resp.Reply, args [][]byte, deadline time.Time) bool {
	recalled := s.handback.setRecallable(false) && reply.Cause == resp.CauseUnblocked
	if !reply.IsError() || !recalled && (reply.Cause != resp.CauseClosing || !s.stop.isStopping()) {
		return false
	}
	s.handback.suspended = args
	if !deadline.IsZero() {
		s.restOfWait = max(time.Until(deadline), 1)
	}
	return true
}

// takeSuspended puts a suspended call back into its pipeline, and reports whether there was one. h may be nil.
func (h *handback) takeSuspended(c *redcon.Command) bool {
	if h == nil || h.suspended == nil {
		return false
	}
	c.Args = h.suspended
	h.suspended = nil
	return true
}

// isPortable reports whether relay.Session describes all state of the session.
func (s *session) isPortable() bool {
	o := &s.options
	if r := s.profile.Last.Load(); r != nil &&
		(r.Spec.Name == "FT.AGGREGATE" || strings.HasPrefix(r.Spec.Name, "FT.CURSOR")) {
		return false // cursors belong to a node
	}
	return !s.inTransaction() && s.arePushesPortable() && s.cache.Tracker.Redirection() <= 0 &&
		!s.cache.AppliesToNext() && !s.out.Muted() &&
		!s.login.joinOnly && s.life.onClose == nil && !o.debugs && !o.expectsSelect && !o.foreignSentinel &&
		o.replConf == dump.Options{}
}

// handBackWhenIdle returns when there is input, or the connection has ended.
func (s *session) handBackWhenIdle() {
	for s.isPortable() && !s.conn.Ending() && !s.conn.AwaitInput(probeInterval) {
		if s.handback.ready.Load() && s.conn.BeginExecuting() {
			s.handBack(nil)
			s.conn.EndExecuting()
		}
	}
}

// handBackBefore tries to have the client's own node execute commands, and reports whether the session here is over.
// If patient is set, it waits for that node, though only once for each session.
func (s *session) handBackBefore(commands []redcon.Command, patient bool) bool {
	h := s.handback
	if !s.isPortable() {
		return false
	}
	if patient && !h.waited {
		h.waited = true
		s.out.Flush()
		for begun := time.Now(); !h.ready.Load() && time.Since(begun) < originTimeout && !s.conn.Draining(); {
			time.Sleep(probeInterval / 4)
		}
		if s.life.hasGivenUp() {
			return true
		}
	}
	isRefusal := func(c redcon.Command) bool { return c.Args[0] == nil }
	if !h.ready.Load() || slices.ContainsFunc(commands, isRefusal) {
		return false
	}
	s.out.Flush()
	return s.handBack(commands)
}

// prefersOwnNode reports whether a call would tie the client to this node, or would be refused here.
func (s *session) prefersOwnNode(args [][]byte) bool {
	spec, _ := s.table.Resolve(args)
	if spec == nil {
		return false
	}
	r := s.entries.Of(spec)
	return r.Subscribes && s.hasOtherShards() || s.stop.isStopping() && r.MayWait(args)
}

// handBack passes the session and its unexecuted commands to the client's own node. It returns false if nothing has
// changed.
func (s *session) handBack(commands []redcon.Command) bool {
	if !s.conn.CanSurrender() || s.handback.redirects.Load() {
		return false
	}
	if s.subs.Subscribed() {
		return s.handBackSubscriber(func() bool { return s.transfer(commands) })
	}
	return s.transfer(commands)
}

func (s *session) transfer(commands []redcon.Command) bool {
	finish, err := s.relayed.BeginHandback(s.engine)
	if err != nil {
		s.handback.ready.Store(false)
		return false
	}
	state := s.export()
	s.leaving = true
	if state.Subscribed {
		state.Delivered = s.subs.EndAtCut()
	}
	s.subs.End()
	s.endTracking()
	rest, received, err := s.conn.Surrender(relay.HandbackTimeout)
	if err != nil || s.life.killed.Load() {
		s.life.kill()
		finish(nil)
		return true
	}
	for _, c := range commands {
		state.Input = connection.AppendRequest(state.Input, c.Args)
	}
	state.Input = append(state.Input, rest...)
	state.Received = received
	finish(state)
	return true
}

// export is the counterpart of session.resume.
func (s *session) export() *relay.Session {
	l := s.profile.Labels
	state := &relay.Session{
		ID:           s.id,
		Age:          s.clock.now() - s.profile.Opened,
		Login:        s.who.Login(),
		Proto:        s.out.Protocol(),
		DB:           s.options.db.Load(),
		Kind:         uint8(s.options.kind),
		ReadOnly:     s.options.readOnly.Load(),
		Wait:         s.restOfWait,
		Subscribed:   s.subs.Subscribed(),
		Name:         l.Name,
		LibName:      l.LibName,
		LibVersion:   l.LibVersion,
		NoEvict:      l.NoEvict,
		NoTouch:      l.NoTouch,
		CapaRedirect: l.CapaRedirect,
	}
	state.SecretProof = s.secretProof.Load()
	if s.cache.Tracker.On() {
		mode := s.cache.Tracker.Mode()
		state.Tracking = &mode
	}
	for _, prefix := range s.cache.Tracker.Prefixes() {
		state.Prefixes = append(state.Prefixes, []byte(prefix))
	}
	state.Scripts = s.backends.Scripts()
	return state
}
