package server

import (
	"cmp"
	"context"
	"sync"
	"time"

	"go.uber.org/zap"

	"redoubt"
	"redoubt/fsm"
	"redoubt/internal/cluster/metric"
	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/command"
	"redoubt/internal/shard/router"
	"redoubt/server/internal/admission/access"
	"redoubt/server/internal/admission/emulation"
	"redoubt/server/internal/admission/pause"
	"redoubt/server/internal/admission/protected"
	"redoubt/server/internal/backend"
	"redoubt/server/internal/clientstate"
	"redoubt/server/internal/commands"
	"redoubt/server/internal/commands/scripts"
	"redoubt/server/internal/execute"
	"redoubt/server/internal/keywatch/blocking"
	"redoubt/server/internal/keywatch/tracking"
	"redoubt/server/internal/memory/budget"
	"redoubt/server/internal/memory/cursors"
	"redoubt/server/internal/messaging/broker"
	"redoubt/server/internal/monitoring/recorder"
	"redoubt/server/internal/monitoring/stats"
	"redoubt/server/internal/remote/handback"
	"redoubt/server/internal/remote/proxied"
	"redoubt/server/internal/remote/replicas"
	"redoubt/server/internal/remote/source"
	"redoubt/server/internal/remote/topology"
	"redoubt/server/internal/socket/connection"
	"redoubt/wire"
)

// New returns a server that is not listening yet.
func New(cfg Config, table *command.Table, engine Engine) *Server {
	cfg = cfg.withDefaults()
	s := &Server{
		cfg:      cfg,
		engine:   engine,
		requests: execute.NewEngine(engine),
		log:      cfg.Logger.Named("server"),
		clock:    clock{started: time.Now()},
		table:    table,
		entries:  commands.NewTable(table),
		modes:    &emulation.Modes{},
		pause:    &pause.State{},
	}
	s.ctx, s.cancel = context.WithCancel(context.Background())
	s.settings = newSettings(&cfg, s.log)
	s.stop = newStopStages(s.ctx)

	status := engine.Status()
	s.assembleState(status)
	s.assemblePath(status)
	s.assembleConnections()

	s.watchSettings()
	s.params = s.newParameters()
	s.params.Load(cfg.Parameters, s.log)
	s.engine.OfferSettings(s.startupValues())
	s.sessionEnv.handlers = s.newHandlers(status)
	s.assembleCallbacks() // last, since the engine may call them at once
	return s
}

// assembleState builds the parts that describe the node, its cluster and its clients.
func (s *Server) assembleState(status nodeinfo.Status) {
	cfg, engine := &s.cfg, s.engine
	s.shards = s.engine.Shards()
	s.state = &nodeState{
		engine: engine,
		shards: s.shards,
	}
	s.clients = newRegistry(status.NodeID, s.shards.View, s.clock)
	s.waits = &waitSampler{clients: s.clients, pause: s.pause, clock: s.clock}
	s.users = access.New(access.Config{
		Table:       s.table,
		Password:    cmp.Or(cfg.RequirePass, cfg.Parameters["requirepass"]),
		File:        cfg.ACLFile,
		FileMissing: cfg.ACLFileMissing,
		Text:        cfg.Users,
		Reload:      cfg.ReloadUsers,
		Logger:      s.log,
		HasJoined:   s.state.hasJoined,
		Loading:     s.state.isLoading,
		Changed:     s.usersChanged,
		Done:        s.ctx.Done(),
	}, s.selfEngine())
	s.state.loadUsers = sync.OnceFunc(s.users.Refresh)
	s.state.refreshUsers = s.users.Refresh
	s.protection = protected.New(s.users, !cfg.Unprotected)

	counters := &stats.Server{}
	s.resources = newResources(cfg, counters, s.log)
	s.recorder = recorder.New(counters, s.entries, &s.resources.Limits, s.settings)
	s.recorder.Stalls = s.engine.Stalls
	s.recorder.Audit.Logger = cfg.Logger.Named("audit")
	s.users.Denials.Audit = &s.recorder.Audit
	s.users.Denials.Users = s.users.Current
	s.cursors = cursors.New(s.resources.Limits.Budget)
	s.broker = broker.New(status.NodeID, engine.Broadcast, s.engine.Deliveries(), &s.modes.Sentinel)
	s.contention = newContention(engine.Broadcast, s.isLeading)
	s.tracking = tracking.New(engine.Staleness, s.clients.trackingClient)
	s.topology = topology.New(topology.Config{
		ClusterID:    status.ClusterID,
		NodeID:       status.NodeID,
		Advertise:    cfg.Advertise,
		AdvertiseTLS: cfg.TLS.Advertise,
		MasterName:   cfg.SentinelMaster,
		Started:      s.clock.started,
		Publish:      s.broker.PublishEvent,
		Switch:       s.broker.PublishSwitch,
		Shards:       s.shards.View,
		Broadcast:    engine.Broadcast,
		Draining:     s.stop.isDraining,
		KeepsClients: s.keepsClients,
		Unreached:    func() []uint64 { return s.engine.BriefStatus().Unreached },
	}, engine)
	s.source = source.New(source.Config{
		Network:      cfg.env().Network,
		Engine:       s.selfEngine(),
		NodeID:       status.NodeID,
		Table:        s.table,
		Modes:        s.modes,
		Log:          s.log,
		Advertise:    cfg.Advertise,
		AdvertiseTLS: cfg.TLS.Advertise,
		TLS:          cfg.TLS.Source,
		Settings:     s.settings,
	})
	s.replicas = &replicas.Feed{
		Context:      s.ctx,
		Engine:       s.selfEngine(),
		Durable:      s.engine.Durable,
		BlockBytes:   cfg.Sizes.BacklogBlock,
		Settings:     s.settings,
		DefaultLimit: s.resources.Limits.Budget.Size(),
	}
}

// assemblePath builds the parts that admit and execute calls.
func (s *Server) assemblePath(status nodeinfo.Status) {
	failures := execute.Failures{
		Closing: s.stop.draining,
		Log:     s.log,
	}
	s.gateway = &gateway{
		table:    s.table,
		entries:  s.entries,
		state:    s.state,
		users:    s.users,
		failures: failures,

		mayRestrict: s.mayRestrict,
	}
	s.execution = &execute.Config{
		Engine:   s.requests,
		Table:    s.table,
		Users:    s.users,
		Recorder: s.recorder,
		Cursors:  s.cursors,
		Budget:   s.resources.Limits.Budget,
		Failures: failures,
		Clock:    s.clock.nanoseconds,
		Settings: s.settings,

		IsParameter: func(name string) bool { return s.params.Has(name) },
	}
	s.home = backend.NewHome(backend.HomeConfig{
		Context:    s.ctx,
		Execute:    s.execution,
		Shards:     s.shards,
		Node:       s.engine,
		Log:        s.log,
		Leading:    s.isLeading,
		HasStarted: s.state.hasStarted,
		HasJoined:  s.state.hasJoined,
	})
	s.backends = &backend.Config{
		Context:     s.ctx,
		Node:        s.engine,
		Engine:      s.requests,
		Failures:    failures,
		Entries:     s.entries,
		Shards:      s.shards,
		Topology:    s.topology,
		Home:        s.home,
		Fence:       s.broker.Fence,
		Proxies:     router.NewPool(s.ctx),
		Timeout:     s.cfg.RequestTimeout,
		ClusterMode: &s.modes.Cluster,
		SplitKeys:   &s.modes.SplitKeys,
		ValueMax:    &s.resources.Limits.BulkMax,
		Removed:     s.state.removed.Load,
	}
	s.queues = blocking.New(s.stop.stopping, queuesNode{
		queuesEngine: s.engine,
		requests:     s.requests,
		ctx:          s.stop.draining,
		users:        s.users,
		pause:        s.pause,
		failures:     failures,
	}, status.NodeID, s.log)
}

// assembleConnections builds the parts that accept and serve connections.
func (s *Server) assembleConnections() {
	s.clientEnv = &clientstate.Env{
		Log:          s.log,
		Now:          s.clock.now,
		Nanoseconds:  s.clock.nanoseconds,
		RouteTimeout: s.cfg.RequestTimeout,
		Blocked:      &s.recorder.Stats.Values[metric.BlockedClients],
		Engine:       s.engine,
		Shards:       s.shards,
		Modes:        s.modes,
		Users:        s.users,
		Broker:       s.broker,
		Spools:       &s.resources.Spools,
	}
	s.proxying = &proxied.Config{
		Node:   s.engine,
		Shards: s.shards,
		Broker: s.broker,
	}
	s.sessionEnv = &sessionEnv{
		ctx:        s.ctx,
		log:        s.log,
		clock:      s.clock,
		engine:     s.engine,
		requests:   s.requests,
		failures:   s.execution.Failures,
		node:       s.state,
		stop:       s.stop,
		table:      s.table,
		entries:    s.entries,
		gateway:    s.gateway,
		users:      s.users,
		protection: s.protection,
		pause:      s.pause,
		queues:     s.queues,
		broker:     s.broker,
		recorder:   s.recorder,
	}
	s.loops = &loopPool{
		newPoller:   s.cfg.env().Network.NewPoller,
		ctx:         s.ctx,
		attachAfter: attachAfterDefault,
	}
	s.acceptor = &acceptor{
		ctx:            s.ctx,
		engine:         s.engine,
		log:            s.log,
		state:          s.state,
		stop:           s.stop,
		shards:         s.shards,
		modes:          s.modes,
		clients:        s.clients,
		resources:      s.resources,
		users:          s.users,
		protection:     s.protection,
		stats:          s.recorder.Stats,
		newSession:     s.newSession,
		sendReport:     s.sendReport,
		handed:         make(chan arrival),
		joiningGate:    wire.NewGate(joiningMax),
		reserve:        newReserve(&s.cfg),
		loginGate:      s.clients.loginGate,
		loginTimeout:   loginTimeout,
		loadingTimeout: loadingTimeout,
		handbacks: &handback.Node{
			Context:  s.ctx,
			Engine:   s.engine,
			Entries:  s.entries,
			Users:    s.users,
			Broker:   s.broker,
			Stopping: s.stop.isStopping,
			Losses:   s.clients.losses.Load,
		},
	}
}

// assembleCallbacks registers the server's callbacks with scripts, the engine and the shard link.
func (s *Server) assembleCallbacks() {
	scripts.Connect(s.table, s.clock.now, s.log)
	s.table.Scripts().Census.SetSource(s.broker.SubscriberCounts(s.ctx, s.engine))
	s.engine.Observe(&effects{
		settings: s.engine.Settings,
		replicas: s.replicas,
		queues:   s.queues,
		tracking: s.tracking,
		broker:   s.broker,
		users:    s.users,
		clients:  s.clients,
		log:      s.log,
	})
	s.engine.Listen(&broadcasts{
		queues:  s.queues,
		watches: s.contention,
		claims:  s.topology,
		broker:  s.broker,
		clients: s.clients,
		log:     s.log,
	})
	s.engine.SetRelayed(s.acceptor.takeRelayed)
	s.engine.Time(s.recorder.Latency.Note)
	s.shards.AcceptProxied(s.acceptor.takeProxied)
	s.shards.SetCommands(func() uint64 { return uint64(s.recorder.Stats.Load(metric.Commands)) })
}

// newSession builds the session of a new connection.
func (s *Server) newSession(conn *connection.Conn, id int64) *session {
	c := &session{sessionEnv: s.sessionEnv}
	c.Init(s.stop.draining, s.clientEnv, conn, id)
	c.early = c.Class == clientstate.Direct && !s.state.started.Load()
	c.Cache = execute.Cache{
		Table:    s.tracking,
		Commands: s.table,
	}
	c.exec = execute.Client{
		Config:    s.execution,
		Front:     &c.State,
		Who:       &c.Who,
		Account:   &c.Account,
		Cache:     &c.Cache,
		Pipelines: true,
		Pacer:     c,
		IsPeer:    c.Class == clientstate.Peer,
		IsProxied: c.Class == clientstate.Proxied,
	}
	c.Backends = backend.NewClient(c.Life.Ctx, s.backends, &c.exec, c, backend.Traits{
		ID:      id,
		TLS:     conn.IsTLS(),
		Plain:   conn.Plain,
		Proxied: c.Class == clientstate.Proxied,
	})
	c.backend = c.Backends.Choose()
	c.Multi.Init(&s.resources.Limits, conn.Share(), c.Backends, s.contention)
	if c.Class == clientstate.Proxied {
		c.proxy = proxied.New(s.proxying, &c.State, &c.exec)
	}
	c.IdentityChanged()
	s.loops.adopt(c)
	return c
}

func (s *Server) isLeading() bool { return s.engine.View().Role == nodeinfo.RoleLeader }

// selfEngine is the engine as seen by components that make requests on the node's own behalf: the users, the
// replication source and the replica feed.
type selfEngine struct {
	*execute.Engine
	engineStatus
}

// engineStatus is the part of Engine that those parts read.
type engineStatus interface {
	Users() *fsm.Users
	Settings() fsm.Settings
	Status() nodeinfo.Status
	View() nodeinfo.View
	Staleness() time.Duration
	Loading() bool
	Current() bool
	TimeOfDay() time.Time
	Members() []nodeinfo.Member
	Opened() <-chan struct{}
}

func (s *Server) selfEngine() selfEngine {
	return selfEngine{
		Engine:       s.requests,
		engineStatus: s.engine,
	}
}

func newResources(cfg *Config, counters *stats.Server, log *zap.Logger) *budget.Resources {
	return budget.New(budget.Config{
		MaxMemoryClients: cfg.MaxMemoryClients,
		MaxMemoryReplies: cfg.MaxMemoryReplies,
		ProtoMaxBulkLen:  cfg.ProtoMaxBulkLen,
		ClientsPossible:  cmp.Or(cfg.ClientsPossible, redoubt.ClientsPossible()),
		DataDir:          cfg.DataDir,
		FreeBytes:        cfg.env().FreeBytes,
	}, counters, log)
}
