// Package clientstate holds the state of one client connection: its user, options, transaction, subscriptions and reply
// buffer. It executes no commands.
//
// The state is a layer of its own so that the protocols that manipulate it need not know the dispatcher. Package server
// executes commands on a State, package handback moves one to another node, and package proxied lets the router of
// another shard control one.
package clientstate

import (
	"context"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"redoubt/fsm"
	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/redis/resp"
	"redoubt/internal/shard/link"
	"redoubt/internal/shard/router"
	"redoubt/server/internal/admission/access"
	"redoubt/server/internal/admission/emulation"
	"redoubt/server/internal/backend"
	"redoubt/server/internal/commands/dump"
	"redoubt/server/internal/execute"
	"redoubt/server/internal/keywatch/tracking"
	"redoubt/server/internal/memory/quota"
	"redoubt/server/internal/messaging/broker"
	"redoubt/server/internal/monitoring/clientlist"
	"redoubt/server/internal/remote/relay"
	"redoubt/server/internal/socket/connection"
	"redoubt/server/internal/socket/output"
	"redoubt/server/internal/transaction"
)

// Engine is the part of server.Engine that a State needs.
type Engine interface {
	relay.Engine
	View() nodeinfo.View
	Settings() fsm.Settings
	Raft(ctx context.Context, args [][]byte) resp.Reply
}

// Env holds the dependencies of a State. All clients share one copy, which keeps idle connections small.
type Env struct {
	Log          *zap.Logger
	Now          func() time.Duration // the server's monotonic clock
	Nanoseconds  func() int64         // Now, for fsm.Request.Clock
	RouteTimeout time.Duration        // how long a subscription waits for another shard
	Blocked      *atomic.Int64        // the number of blocked clients
	Engine       Engine
	Shards       link.Cluster
	Modes        *emulation.Modes
	Users        *access.Users
	Broker       *broker.Broker
	Spools       *output.SpoolSpace

	departed atomic.Int64 // a load.Portion: see State.CountDeparted
}

// State is everything that a connection remembers between commands. It belongs to the connection's goroutine, or to the
// event loop that serves it. Other goroutines may use only the fields and methods that are marked as shared.
type State struct {
	env     *Env
	Conn    *connection.Conn
	ID      int64
	Class   Class
	Relayed *relay.Conn // nil for Direct

	Life     Lifetime
	Profile  clientlist.Profile // what CLIENT LIST shows
	Options  Options
	Who      access.Identity
	Login    LoginDeadline
	Out      output.Writer
	Account  quota.Account // memory for replies
	Multi    transaction.State
	Subs     broker.Client   // subscriptions and MONITOR
	Cache    execute.Cache   // CLIENT TRACKING
	Backends *backend.Client // connections to other shards
	Wait     Wait

	// RemainingWait, if not 0, replaces the timeout of the next blocking call, which continues an interrupted one.
	RemainingWait time.Duration
	// Author, if not 0, replaces ID as the author of writes: see router.Begin.
	Author int64
	// addr caches the client's address. On a proxied connection it changes with each request. It is shared.
	addr  atomic.Pointer[string]
	marks waitMarks
	// secretProof is nil unless the client has logged in with the cluster secret: see watchSecret. It is shared.
	secretProof atomic.Pointer[[][]byte]

	JobStreak JobStreak
	Leaving   bool // close the connection after the current reply
}

// Init prepares the state of a new connection, which is no longer wanted once ctx is done. The caller sets up Backends,
// Cache and Multi.
func (s *State) Init(ctx context.Context, env *Env, conn *connection.Conn, id int64) {
	s.env = env
	s.Conn = conn
	s.ID = id
	s.Relayed, _ = conn.Conn.(*relay.Conn)
	s.Class = classOf(s.Relayed)
	s.Life.init(ctx, conn)
	conn.OnDrained = s.drained
	s.Profile.Init(conn, env.Now())
	s.Account.Init(conn.Share())
	s.Out.Init(&conn.Out, &s.Account, s.abortReply)
	s.Subs.Init(env.Broker, conn, &s.Out, s.Life.Kill, s.Life.Gone)
	s.Wait.total = env.Blocked
	s.Options.Kind = emulation.InitialKind(conn.Sentinel, env.Modes)
	s.Who.BeDefault(env.Users.Current())
	switch s.Class {
	case Direct:
		s.Who.PresentCertificate(s.Who.Users(), env.Users.CertificateNames(connection.VerifiedCertificate(conn.Conn)))
	case Relayed:
		s.Who.PresentCertificate(s.Who.Users(), s.Relayed.CertificateNames)
	case Peer:
		s.Who.Trust()
		s.Out.SetProtocol(int(s.Relayed.Proto))
		s.Options.DB.Store(min(max(s.Relayed.DB, 0), fsm.Databases-1))
	}
}

// Class says how a connection has reached this node.
type Class uint8

// The values of Class.
const (
	Direct  Class = iota // through a listener
	Relayed              // through a node of this shard that is behind: see package handback
	Proxied              // through the router of another shard: see package proxied
	Peer                 // another node has opened it for one call about this node
)

func classOf(relayed *relay.Conn) Class {
	switch {
	case relayed == nil:
		return Direct
	case relayed.IsCall():
		return Peer
	case relayed.IsProxied():
		return Proxied
	}
	return Relayed
}

// Options holds the per-connection options that a client can set.
type Options struct {
	DB        atomic.Int32 // shared
	ReadOnly  atomic.Bool  // shared; READONLY lets a follower answer reads from its own state
	Kind      emulation.Kind
	ReplConf  dump.Options
	Debugging bool // the client has asked for the script debugger
	// ExpectsSelect is set while writes are rejected: see command.ExpectSelect.
	ExpectsSelect bool
	// ForeignSentinel is set if the client is a real Redis Sentinel that monitors another server.
	ForeignSentinel bool
}

// End releases everything after the connection has ended.
func (s *State) End() {
	s.Life.cancel()
	if s.Class == Relayed && (s.IsKilled() || s.Conn.Out.HasFailed()) {
		go s.Relayed.NotifyEnded(s.env.Engine)
	}
	s.Login.stop()
	for _, f := range s.Life.OnClose {
		f()
	}
	s.Subs.End()
	s.Multi.End()
	s.StopTracking()
	s.Backends.Close()
	s.Account.Release()
	s.Conn.Free()
}

// Reset restores the connection's initial state.
func (s *State) Reset() {
	s.Subs.End()
	s.Out.Flush()
	s.Conn.Out.PassPushes() // the client would mistake messages that follow the reply for other replies
	s.Out.SetProtocol(2)
	s.Out.Mute(false)
	s.Conn.Silent.Store(false)
	s.Options.DB.Store(0)
	s.Options.ExpectsSelect = false
	s.Options.ReadOnly.Store(false)
	s.Options.Debugging = false
	s.Options.Kind = emulation.InitialKind(s.Conn.Sentinel, s.env.Modes)
	s.Multi.End()
	s.StopTracking()
	s.Profile.Update(func(l *clientlist.Labels) {
		l.Name = ""
		l.NoEvict = false
		l.NoTouch = false
	})
	s.Who.BeDefault(s.env.Users.Current())
	s.IdentityChanged()
}

// StartTracking implements CLIENT TRACKING ON.
func (s *State) StartTracking(mode tracking.Mode, prefixes []string) {
	s.Conn.Out.EnablePush()
	s.Cache.Enable(s.ID, &s.Subs, mode, prefixes)
	s.Out.Cache = &s.Cache
	if mode.Broadcast {
		s.Backends.TrackPrefixes(s.Cache.Tracker.Prefixes())
	}
}

// StopTracking implements CLIENT TRACKING OFF.
func (s *State) StopTracking() {
	s.Cache.Disable()
	s.Backends.EndTracking()
}

// SelectedDB is part of execute.Frontend.
func (s *State) SelectedDB() int { return int(s.Options.DB.Load()) }

// NextDB returns the database in which the next call will be executed.
func (s *State) NextDB() int {
	if s.Multi.Open {
		return s.Multi.DB
	}
	return s.SelectedDB()
}

// InTransaction reports whether the client is between WATCH or MULTI and EXEC.
func (s *State) InTransaction() bool {
	return s.Multi.Open || s.Multi.Watched != nil || s.Backends.Watches()
}

// drained stops pushes to a session that has answered its last call.
func (s *State) drained() {
	s.Subs.End()
	s.StopTracking()
	if s.Class == Proxied && s.Relayed.Proxied.Farewell && !s.IsKilled() {
		s.Conn.Out.Queue(router.Farewell())
	}
}

// IsExecutingSince reports whether the session is still executing calls that it started before t. A blocked session
// does not count, because it checks CLIENT PAUSE again when it wakes. Any goroutine may call this method.
func (s *State) IsExecutingSince(t time.Duration) bool {
	if !s.Conn.Executing() || s.Wait.Blocked() || time.Duration(s.Profile.LastUse.Load()) > t {
		return false
	}
	if e := s.Profile.Last.Load(); e != nil && e.Slow && e.Handled && !e.Write && e.Spec.Name != "EXEC" {
		return false // commands such as SAVE take long, and do not write to the keyspace
	}
	return !s.Conn.Out.AwaitsClient()
}
