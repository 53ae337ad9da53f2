package clientstate

import (
	"bytes"
	"errors"
	"os"
	"strings"

	"redoubt/internal/redis/resp"
	"redoubt/server/internal/admission/emulation"
	"redoubt/server/internal/commands"
	"redoubt/server/internal/commands/dump"
	"redoubt/server/internal/monitoring/clientlist"
	"redoubt/server/internal/remote/relay"
	"redoubt/server/internal/syntax"
)

// AskOrigin executes a call on a relayed client's origin, the node that the client connected to.
func (s *State) AskOrigin(args [][]byte) resp.Reply {
	client := relay.Describe(s.Conn)
	client.TLS = s.Relayed.TLS
	client.Sentinel = s.Relayed.Sentinel
	client.Proto = int32(s.Out.Protocol())
	client.DB = s.Options.DB.Load()
	client.Plain = s.Conn.Plain
	switch reply, err := relay.Call(s.env.Engine, s.Relayed.From, client, args...); {
	case errors.Is(err, os.ErrDeadlineExceeded): // that node is still opening its data
		return commands.ErrLoading
	case err != nil:
		return syntax.Errorf("the node that this client has connected to does not answer: %s", err).
			WithCause(resp.CauseUncertain)
	case len(reply) == 0: // SHUTDOWN has no reply, or the relay has broken
		s.Leaving = true
		return resp.Reply{}
	case reply[0] == '-':
		return resp.NewError(string(bytes.TrimSuffix(reply[1:], []byte("\r\n"))))
	default:
		return resp.NewEncoded(reply)
	}
}

// IsPortable reports whether a relay.Session can capture the session's entire state.
func (s *State) IsPortable() bool {
	o := &s.Options
	if r := s.Profile.Last.Load(); r != nil &&
		(r.Spec.Name == "FT.AGGREGATE" || strings.HasPrefix(r.Spec.Name, "FT.CURSOR")) {
		return false // cursors belong to a node
	}
	return !s.InTransaction() && s.arePushesPortable() && s.Cache.Tracker.Redirection() <= 0 &&
		!s.Cache.AppliesToNext() && !s.Out.Muted() &&
		!s.Login.JoinOnly && s.Life.OnClose == nil && !o.Debugging && !o.ExpectsSelect && !o.ForeignSentinel &&
		o.ReplConf == dump.Options{}
}

// Export captures the state for Resume on another node.
func (s *State) Export() *relay.Session {
	l := s.Profile.Labels
	state := &relay.Session{
		ID:           s.ID,
		Age:          s.env.Now() - s.Profile.Opened,
		Login:        s.Who.Login(),
		Proto:        s.Out.Protocol(),
		DB:           s.Options.DB.Load(),
		Kind:         uint8(s.Options.Kind),
		ReadOnly:     s.Options.ReadOnly.Load(),
		Wait:         s.RemainingWait,
		Subscribed:   s.Subs.Subscribed(),
		Name:         l.Name,
		LibName:      l.LibName,
		LibVersion:   l.LibVersion,
		NoEvict:      l.NoEvict,
		NoTouch:      l.NoTouch,
		CapaRedirect: l.CapaRedirect,
	}
	state.SecretProof = s.secretProof.Load()
	if s.Cache.Tracker.On() {
		mode := s.Cache.Tracker.Mode()
		state.Tracking = &mode
	}
	for _, prefix := range s.Cache.Tracker.Prefixes() {
		state.Prefixes = append(state.Prefixes, []byte(prefix))
	}
	state.Scripts = s.Backends.Scripts()
	return state
}

// arePushesPortable performs the subscription checks for IsPortable.
func (s *State) arePushesPortable() bool {
	if !s.Subs.Subscribed() {
		return !s.Subs.Active()
	}
	return !s.Subs.Monitoring.Load() && !s.HasOtherShards()
}

// Resume gives a new session the state that it had at another node. The session ends if its user was deleted.
func (s *State) Resume(state *relay.Session) {
	if !s.Who.Resume(s.env.Users.Current(), state.Login) {
		s.Life.Kill()
		return
	}
	s.IdentityChanged()
	if state.SecretProof != nil {
		s.watchSecret(*state.SecretProof)
	}
	s.RemainingWait = state.Wait
	s.Out.SetProtocol(state.Proto)
	s.Options.DB.Store(state.DB)
	s.Options.ReadOnly.Store(state.ReadOnly)
	s.Options.Kind = emulation.Kind(state.Kind)
	if s.Options.Kind == emulation.Sentinel {
		s.Subs.Subscriber.TakeEvents()
	}
	s.Profile.Opened = s.env.Now() - state.Age
	s.Profile.Labels = clientlist.Labels{
		Name:         state.Name,
		LibName:      state.LibName,
		LibVersion:   state.LibVersion,
		NoEvict:      state.NoEvict,
		NoTouch:      state.NoTouch,
		CapaRedirect: state.CapaRedirect,
	}
	s.Subs.Subscriber.FollowLeader(s.Profile.Labels.FollowsLeader())
	for _, text := range state.Scripts {
		s.Backends.AddScript(text)
	}
	s.Backends.AssumeAllOutlets()
	s.Conn.In.Unread(state.Input)
}

// ResumeTracking restores CLIENT TRACKING after Resume. It must not be called with the registry's lock held.
func (s *State) ResumeTracking(state *relay.Session) {
	if state.Tracking == nil {
		return
	}
	var prefixes []string
	for _, prefix := range state.Prefixes {
		prefixes = append(prefixes, string(prefix))
	}
	s.StartTracking(*state.Tracking, prefixes)
	s.Cache.Table.Forward(s.ID, 0, nil) // this node does not know what the client has cached
}
