package clientstate

import (
	"cmp"
	"time"

	"redoubt/fsm"
	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/shard/router"
	"redoubt/server/internal/memory/budget"
	"redoubt/server/internal/messaging/pubsub"
	"redoubt/server/internal/monitoring/clientlist"
	"redoubt/server/internal/remote/relay"
)

// Describe copies the client's options into a request.
func (s *State) Describe(req *fsm.Request) {
	req.Local = s.ReadsLocally()
	req.NoTouch = s.Profile.Labels.NoTouch
	req.Client = s.AuthorID()
	req.Abandoned = s.Life.abandoned
	req.Origin = s
	req.Clock = s.env.Nanoseconds
	req.Clustered = s.Backends.SpeaksCluster()
}

// AuthorID identifies the client in the effects of its writes.
func (s *State) AuthorID() uint64 { return uint64(cmp.Or(s.Author, s.ID)) }

// ReadsLocally reports whether the client accepts stale reads from this node. READONLY has no effect on the leader.
func (s *State) ReadsLocally() bool {
	return s.Options.ReadOnly.Load() && s.env.Engine.View().Role != nodeinfo.RoleLeader
}

// HasLeft is part of backend.Conn.
func (s *State) HasLeft() bool { return s.Life.HasLeft() }

// IsReadOnly is part of backend.Conn.
func (s *State) IsReadOnly() bool { return s.Options.ReadOnly.Load() }

// InMulti is part of backend.Conn.
func (s *State) InMulti() bool { return s.Multi.Open }

// Introduce is part of backend.Conn.
func (s *State) Introduce() relay.Client {
	client := relay.Describe(s.Conn)
	client.TLS = s.Conn.IsTLS()
	client.Proto = int32(s.Out.Protocol())
	client.Proxied = &relay.Proxied{
		User:       s.Who.Name(),
		Generation: s.Who.Generation(),
		Name:       s.Profile.Get().Name,
		Farewell:   true,
		Trusted:    s.Who.IsAdministrator(),
	}
	return client
}

// RouterMode is part of backend.Conn.
func (s *State) RouterMode() (mode router.Mode) {
	add := func(on bool, bit router.Mode) {
		if on {
			mode |= bit
		}
	}
	tracks := s.Cache.Tracker.Mode()
	add(s.Out.Protocol() == 3, router.RESP3)
	add(s.Profile.Labels.NoTouch, router.NoTouch)
	add(s.Cache.Tracker.On() && !tracks.Broadcast, router.Tracking)
	add(tracks.NoLoop, router.NoLoop)
	add(s.Conn.Silent.Load() || s.Life.left.Load() && !s.hasWaited(), router.Silent)
	return mode
}

// FillEntry describes the session for CLIENT LIST. Any goroutine may call it.
func (s *State) FillEntry(e *clientlist.Entry, now time.Duration) {
	labels, sub := s.Profile.Describe(e, s.Conn, now), &s.Subs.Subscriber
	e.ID = s.ID
	e.User = s.Who.Name()
	e.DB = int(s.Options.DB.Load())
	e.Protocol = s.Out.Protocol()
	e.Queued, e.MultiBytes = s.Multi.Size()
	e.Channels = sub.Count(pubsub.Channels)
	e.Patterns = sub.Count(pubsub.Patterns)
	e.ShardChannels = sub.Count(pubsub.ShardChannels)
	e.BaseBytes = budget.SessionBytes
	flag := func(on bool, letters string) {
		if on {
			e.Flags += letters
		}
	}
	flag(s.Subs.Monitoring.Load(), "O")
	flag(labels.Replica, "S")
	flag(sub.Subscribed(), "P")
	flag(e.Queued >= 0, "x")
	flag(s.Wait.Blocked(), "b")
	tracks, redirect := s.Cache.Table.Flags(s.ID)
	e.Flags += tracks
	e.Redirect = redirect
	flag(s.Conn.Ending(), "A")
	flag(s.Options.ReadOnly.Load(), "r")
	flag(labels.NoEvict, "e")
	flag(labels.NoTouch, "T")
	flag(e.Flags == "", "N")
}

// ShownAs is part of recorder.Origin. Any goroutine may call it.
func (s *State) ShownAs() (addr, name string) {
	if s.addr.Load() == nil {
		s.addr.CompareAndSwap(nil, new(s.Conn.RemoteAddr().String()))
	}
	return *s.addr.Load(), s.Profile.Get().Name
}

// ShowAs replaces the address of a proxied connection by that of the client that it now represents.
func (s *State) ShowAs(addr string) { s.addr.Store(&addr) }

// ClientInfo is part of recorder.Origin.
func (s *State) ClientInfo() string {
	var entry clientlist.Entry
	s.FillEntry(&entry, s.env.Now())
	if s.Class == Proxied {
		entry.Addr, _ = s.ShownAs()
	}
	return string(entry.Append(nil))
}
