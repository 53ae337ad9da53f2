package server

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"redoubt/internal/cluster/metric"
	"redoubt/internal/command"
	"redoubt/internal/settings/dynamic"
	"redoubt/internal/shard/link"
	"redoubt/server/internal/admission/access"
	"redoubt/server/internal/admission/emulation"
	"redoubt/server/internal/admission/pause"
	"redoubt/server/internal/admission/protected"
	"redoubt/server/internal/backend"
	"redoubt/server/internal/clientstate"
	"redoubt/server/internal/commands"
	"redoubt/server/internal/execute"
	"redoubt/server/internal/keywatch/blocking"
	"redoubt/server/internal/keywatch/contention"
	"redoubt/server/internal/keywatch/tracking"
	"redoubt/server/internal/memory/budget"
	"redoubt/server/internal/memory/cursors"
	"redoubt/server/internal/messaging/broker"
	"redoubt/server/internal/monitoring/recorder"
	"redoubt/server/internal/params"
	"redoubt/server/internal/remote/proxied"
	"redoubt/server/internal/remote/replicas"
	"redoubt/server/internal/remote/source"
	"redoubt/server/internal/remote/topology"
	"redoubt/server/internal/socket/connection"
)

// Server serves Redis clients from an Engine. It builds, starts and stops its components, none of which refers back to
// it.
type Server struct {
	cfg      Config
	engine   Engine
	requests *execute.Engine
	log      *zap.Logger
	clock    clock
	ctx      context.Context // done when the server closes
	cancel   context.CancelFunc

	table   *command.Table
	entries *commands.Table
	modes   *emulation.Modes
	params  *params.Table
	shards  link.Cluster
	state   *nodeState
	stop    *stopStages

	settings dynamic.Values

	throttled atomic.Int64 // see alarm.Facts
	waits     *waitSampler

	// Connections.
	acceptor   *acceptor
	clients    *registry
	loops      *loopPool
	protection *protected.Mode
	resources  *budget.Resources
	sessionEnv *sessionEnv
	clientEnv  *clientstate.Env
	proxying   *proxied.Config

	// The path of a call.
	gateway   *gateway
	execution *execute.Config
	backends  *backend.Config
	home      *backend.Home
	users     *access.Users
	pause     *pause.State
	recorder  *recorder.Recorder

	// What clients wait for, or are told about.
	queues     *blocking.Queues
	broker     *broker.Broker
	tracking   *tracking.Table
	contention *contention.Table
	cursors    *cursors.Table
	topology   *topology.Tracker
	source     *source.Source
	replicas   *replicas.Feed
}

// clock measures the time since the server started, which is cheaper than time.Now.
type clock struct{ started time.Time }

func (c clock) now() time.Duration { return time.Since(c.started) }

func (c clock) nanoseconds() int64 { return int64(c.now()) }

// Serve accepts clients on all listeners until the server is closed, or a listener fails. It may be called once.
func (s *Server) Serve(listeners ...net.Listener) error {
	if !s.acceptor.register(listeners) {
		return errors.New("the server was started or closed before")
	}
	s.loops.start()
	go s.startWhenOpen()
	go s.logAlarms()
	go s.clients.closeIdle(s.ctx)
	go s.clients.watchRouted(s.ctx)
	return s.acceptor.serve(listeners)
}

// startWhenOpen starts the background work that needs the data of the node, once the node has opened it.
func (s *Server) startWhenOpen() {
	select {
	case <-s.engine.Opened():
	case <-s.ctx.Done():
		return
	}
	s.state.loadUsers()
	go s.recorder.Stats.Sample(s.ctx, func() int64 { return s.engine.Memory().DataBytes })
	go s.broker.Remote.Run(s.ctx)
	go s.topology.Run(s.ctx)
	go s.users.OfferInitial(s.ctx)
	if s.cfg.ResetPassword && s.cfg.RequirePass != "" {
		go s.resetPassword(s.cfg.RequirePass)
	}
	if s.cfg.BeforeRestrict != nil {
		go s.checkStoredRestriction()
	}
	go s.sampleThrottling()
	go s.waits.run(s.ctx, s.engine)
	go s.home.Run()
	go s.state.watchRemoval(s.ctx, s.clients, s.log)
	go s.source.Follower.Run(s.ctx)
	go s.replicas.Run()
	go s.tracking.Watch(s.ctx)
	go s.state.expectMirrors(s.ctx, s.broker)
	go s.clients.extendMirrors(s.ctx, s.shards, s.broker)
}

// Close ends all connections at once.
func (s *Server) Close() error {
	s.cancel()
	err := s.acceptor.closeListeners()
	s.clients.killAll()
	s.recorder.Audit.Flush()
	return err
}

// Secure returns a listener for Serve whose clients speak TLS. Connections that fail the TLS handshake are
// not counted as clients.
func (s *Server) Secure(ln net.Listener, cfg *tls.Config) net.Listener {
	rejected := &s.recorder.Stats.Values[metric.RejectedConnections]
	return connection.NewTLSListener(s.ctx, ln, cfg, s.resources.Limits.Budget, rejected, s.log)
}

// Sentinel wraps a listener for Serve so that its clients see a Redis Sentinel instead of a database. Passwords,
// protected mode and maxclients still apply.
func (s *Server) Sentinel(ln net.Listener) net.Listener { return sentinelListener{ln} }

// Plain returns a listener for Serve whose clients are never treated as Cluster clients, even with
// Config.ClusterFace. In a sharded cluster the node routes their calls.
func (s *Server) Plain(ln net.Listener) net.Listener { return plainListener{ln} }

// IsOpen reports whether this node has opened its data. Until then it can only report that it is alive.
func (s *Server) IsOpen() bool { return s.state.isOpen() }

// IsReady reports whether this node may serve a client that connects now: it has started, and is not behind.
func (s *Server) IsReady() bool { return s.state.isReady() }

// BodyMax returns the maximum size of a value in bytes, which is proto-max-bulk-len.
func (s *Server) BodyMax() int64 { return s.resources.Limits.BulkMax.Load() }

// AdmitConnection charges another front end's connection, which uses the given memory while idle, to the client budget.
// If ok is set, the caller must call leave when the connection closes. A few connections are admitted even when the
// budget is exhausted, so that health probes keep working.
func (s *Server) AdmitConnection(bytes int64) (leave func(), ok bool) {
	share := s.resources.Limits.Budget.NewShare(nil)
	return share.Close, share.Connect(connection.Footprint{Bytes: bytes, Files: 1, Reserved: true})
}

// ConnectionsPossible returns how many connections of the given size the memory and the file descriptors of the
// node allow, over all listeners.
func (s *Server) ConnectionsPossible(bytes int64) int {
	return s.resources.Limits.Budget.ConnectionsPossible(bytes)
}

// Reserve takes n bytes from the client budget for another front end's large request or reply, waiting briefly if
// necessary. If ok is set, the caller must call free once.
func (s *Server) Reserve(n int64) (free func(), ok bool) {
	share := s.resources.Limits.Budget.NewShare(nil)
	return share.Close, n <= connection.SmallBuffer || share.Take(connection.Requests, n)
}
