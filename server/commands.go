package server

import (
	"cmp"

	"redoubt"
	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/redis/resp"
	"redoubt/internal/shard/admin"
	"redoubt/server/internal/admission/emulation"
	"redoubt/server/internal/commands"
	"redoubt/server/internal/commands/caching"
	"redoubt/server/internal/commands/channels"
	"redoubt/server/internal/commands/clients"
	"redoubt/server/internal/commands/config"
	"redoubt/server/internal/commands/diagnostics"
	"redoubt/server/internal/commands/dump"
	"redoubt/server/internal/commands/hello"
	"redoubt/server/internal/commands/info"
	"redoubt/server/internal/commands/node"
	"redoubt/server/internal/commands/roles"
	"redoubt/server/internal/commands/scripts"
	"redoubt/server/internal/commands/search"
	"redoubt/server/internal/commands/shards"
	"redoubt/server/internal/commands/snapshots"
	"redoubt/server/internal/commands/users"
	"redoubt/server/internal/commands/wait"
)

// newHandlers registers the commands that the server executes itself. It gives each family the parts that its
// handlers may use.
func (s *Server) newHandlers(status nodeinfo.Status) *commands.Handlers[handlerClient] {
	cfg := &s.cfg
	cluster := s.engine.Shards()
	others := otherClients{registry: s.clients}
	peers := commands.Peers{
		Engine:  s.engine,
		Nodes:   s.broker.Remote.Nodes,
		Members: s.engine.Members,
		Shards:  cluster,
	}
	features := &emulation.Features{
		Version: s.state.appliedVersion,
		Shards:  cluster,
	}
	saver := &snapshots.Family{
		Ctx:     s.ctx,
		Engine:  s.engine,
		Log:     s.log,
		Started: s.clock.started,
		Files:   s.saver(),
	}

	h := commands.NewHandlers[handlerClient](s.entries)
	caching.Register(h, &caching.Family{
		Table:         s.tracking,
		Exists:        others.exists,
		PrepareTarget: others.prepareForInvalidations,
	})
	channels.Register(h, &channels.Family{
		Broker: s.broker,
		Peers:  peers,
		Shards: cluster,
		Users:  s.users,
	})
	clients.Register(h, &clients.Family{
		Clients: others,
		Peers:   peers,
		Users:   s.users,
		Pause:   s.pause,
		Queues:  s.queues,
		Now:     s.clock.now,
	})
	config.Register(h, &config.Family{
		Engine:   s.engine,
		Params:   s.params,
		Recorder: s.recorder,
		File:     cfg.File,
		Level:    cfg.LogLevel,
		Log:      s.log,
		Reaches:  s.state.reaches,
	})
	diagnostics.Register(h, &diagnostics.Family{
		Recorder: s.recorder,
		Peers:    peers,
		Shards:   cluster,
	})
	dump.Register(h, &dump.Family{
		Engine:     s.engine,
		NodeID:     status.NodeID,
		Barrier:    s.requests.Barrier,
		Replicas:   s.replicas,
		Table:      s.table,
		Denials:    &s.users.Denials,
		Shards:     cluster,
		Source:     s.source,
		MigrateTLS: cfg.TLS.Migrate,
		Network:    cfg.env().Network,
		Log:        s.log,
	})
	hello.Register(h, &hello.Family{
		View:     s.engine.View,
		Features: features,
		Modes:    s.modes,
		Shards:   cluster,
		Source:   s.source,
		Users:    s.users,
	})
	info.Register(h, &info.Family{
		Engine:         s.engine,
		Denials:        &s.users.Denials,
		Features:       features,
		Modes:          s.modes,
		Queues:         s.queues,
		Recorder:       s.recorder,
		Resources:      s.resources,
		Saver:          saver,
		Files:          s.saver(),
		Shards:         cluster,
		Source:         s.source,
		Topology:       s.topology,
		Tracking:       s.tracking,
		Figures:        s.cheapFigures,
		Alarms:         s.alarms,
		Replication:    s.replicas.Status,
		OpeningAlarms:  s.openingAlarms,
		Clients:        others.totals,
		CountPrograms:  s.requests.CountPrograms,
		CountCursors:   s.execution.Cursors.Len,
		IndexTotals:    s.requests.IndexTotals,
		IsJoining:      s.state.isJoining,
		Uptime:         s.clock.now,
		Version:        cfg.Version,
		Listen:         cmp.Or(cfg.Listen, cfg.TLS.Listen),
		File:           cfg.File,
		SentinelMaster: cfg.SentinelMaster,
	})
	node.Register(h, &node.Family{
		Engine:   s.engine,
		Features: features,
		Table:    s.table,
		Stop:     cfg.Shutdown,
		Files:    s.saver(),
		Log:      s.log,
	})
	roles.Register(h, &roles.Family{
		Network:    cfg.env().Network,
		Engine:     s.engine,
		Tracker:    s.topology,
		Source:     s.source,
		Modes:      s.modes,
		Shards:     cluster,
		Log:        s.log,
		ClusterID:  status.ClusterID,
		NodeID:     status.NodeID,
		MasterName: cfg.SentinelMaster,
		Listeners:  []string{cfg.Listen, cfg.TLS.Listen},
	})
	scripts.Register(h, &scripts.Family{
		Peers:         peers,
		Table:         s.table,
		CountPrograms: s.requests.CountPrograms,
	})
	search.Register(h, &search.Family{Cursors: s.cursors})
	shards.Register(h, &shards.Family{Operator: admin.Operator{Cluster: cluster}})
	snapshots.Register(h, saver)
	users.Register(h, &users.Family{
		Users:   s.users,
		Table:   s.table,
		File:    cfg.ACLFile,
		Version: s.state.Version,
		Log:     s.log,
	})
	wait.Register(h, &wait.Family{
		WaitReplicas: s.engine.WaitReplicas,
		Synced:       s.engine.Synced,
	})
	registerTransactions(h)
	for _, e := range s.entries.All() {
		if own := cfg.Handlers[e.Spec.Name]; own != nil && e.Handled {
			h.Set(e, applicationHandler(own), commands.Slow)
		}
	}
	return h
}

// Client identifies the connection that invoked an application's handler: see Config.Handlers.
type Client struct{ session *session }

// ID returns the number of the connection, as CLIENT ID does. It is unique on this node while the process
// runs.
func (c *Client) ID() int64 { return c.session.ID }

// DB returns the database that the client has selected.
func (c *Client) DB() int { return int(c.session.Options.DB.Load()) }

// OnClose registers a function that is called when the connection has ended, for whatever reason. Functions
// are called in the order of their registration, concurrently with those of other connections, and Shutdown waits for
// them. They are not called if the process dies.
func (c *Client) OnClose(f func()) { c.session.Life.OnClose = append(c.session.Life.OnClose, f) }

// applicationHandler adapts a handler from Config.Handlers.
func applicationHandler(run func(*Client, [][]byte) redoubt.Reply) commands.Handler[handlerClient] {
	return func(c handlerClient, args [][]byte) resp.Reply { return run(&Client{session: c.session}, args).Reply() }
}

// registerTransactions adds the only handlers that see the whole session, because they are part of dispatch.
func registerTransactions(handlers *commands.Handlers[handlerClient]) {
	r := commands.Narrow(handlers, func(c handlerClient) *session { return c.session })
	r.Add("MULTI", cmdMulti, commands.NeverQueued)
	r.Add("EXEC", (*session).cmdExec, commands.NeverQueued)
	r.Add("DISCARD", cmdDiscard, commands.NeverQueued)
	r.Add("WATCH", (*session).watchKeys, commands.NeverQueued|commands.Routed)
	r.Add("UNWATCH", cmdUnwatch, commands.Plain)
}
