package clientstate

import (
	"slices"
	"time"

	"redoubt/fsm"
	"redoubt/internal/redis/acl"
	"redoubt/internal/redis/resp"
	"redoubt/internal/system/await"
	"redoubt/server/internal/keywatch/tracking"
	"redoubt/server/internal/messaging/mirror"
	"redoubt/server/internal/messaging/pubsub"
	"redoubt/server/internal/remote/relay"
)

// subscribeRetry is the delay between two attempts to subscribe.
const subscribeRetry = 50 * time.Millisecond

// AwaitRetry pauses between two attempts. It returns false if the deadline has passed or the client has left.
func (s *State) AwaitRetry(deadline time.Time) bool {
	s.Out.Flush()
	return time.Now().Before(deadline) && await.Sleep(s.Life.Ctx, subscribeRetry) && !s.Life.HasLeft()
}

// HasOtherShards reports whether the client may receive messages from other shards, which a pubsub.Position omits.
func (s *State) HasOtherShards() bool {
	return !s.Conn.Sentinel && len(mirror.Others(s.env.Shards.View())) > 0
}

// MirroredNames returns the subset of names that must also be subscribed on the other shards. A Cluster client connects
// to a shard channel's owner, and to each shard for keyspace events, so neither is mirrored. A standalone client's
// shard channels are mirrored everywhere, so that slot moves do not affect it.
func (s *State) MirroredNames(kind pubsub.Kind, names [][]byte) [][]byte {
	cluster := s.Backends.SpeaksCluster()
	if s.Class == Proxied || s.Conn.Sentinel || cluster && kind == pubsub.ShardChannels {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(names), func(name []byte) bool {
		return pubsub.IsSentinelEvent(kind, string(name)) || string(name) == tracking.Channel ||
			cluster && mirror.IsKeyspaceEvent(name)
	})
}

// OpenMirror waits until the client has a proxied session on each shard that the new subscriptions need.
func (s *State) OpenMirror(kind pubsub.Kind, names [][]byte) resp.Reply {
	deadline := time.Now().Add(s.env.RouteTimeout)
	err := s.tryMirror(kind, names)
	for err != nil && s.AwaitRetry(deadline) {
		err = s.tryMirror(kind, names)
	}
	if err != nil {
		return resp.NewFailure(resp.CauseClusterDown, "CLUSTERDOWN the subscription needs "+err.Error())
	}
	return resp.Reply{}
}

func (s *State) tryMirror(kind pubsub.Kind, names [][]byte) error {
	if m := s.Subs.Mirror.Load(); m != nil {
		return m.Admit(kind, names)
	}
	about := relay.Describe(s.Conn)
	about.TLS = s.Conn.IsTLS()
	about.Proxied = &relay.Proxied{User: acl.DefaultName, Trusted: true}
	var events mirror.Events
	if !s.Backends.SpeaksCluster() {
		events = func() fsm.EventClass { return s.env.Engine.Settings().Events }
	}
	m, err := mirror.Open(s.Life.Ctx, s.env.Shards, about, &s.Subs, events)
	if err != nil {
		return err
	}
	s.Subs.Mirror.Store(m)
	m.Extend() // extendMirrors may have missed this client
	return m.Admit(kind, names)
}
