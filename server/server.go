package server

import (
	"cmp"
	"context"
	"errors"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tidwall/redcon"
	"go.uber.org/zap"

	"redoubt"
	"redoubt/fsm"
	"redoubt/internal/command"
	"redoubt/internal/follow"
	"redoubt/server/internal/absentkeys"
	"redoubt/server/internal/blocking"
	"redoubt/server/internal/connection"
	"redoubt/server/internal/latency"
	"redoubt/server/internal/pubsub"
	"redoubt/server/internal/slowlog"
	"redoubt/server/internal/tracking"
	"redoubt/wire"
)

// Config is what a server is started with. Zero values stand for the defaults.
type Config struct {
	Listen    string // host:port, for CONFIG GET and INFO; empty if there is only a TLS listener
	Advertise string // host:port that clients can connect to; Listen if empty, or TLS.Listen
	TLS       TLSConfig

	MaxClients int // connections at once, 10000 if 0
	// ClientsPossible is for how many the process may open files: see redoubt.ClientsPossible. 0: there is no limit.
	ClientsPossible int
	// ProtoMaxBulkLen is the largest size of an argument in bytes: 64 MiB if 0, at least 1 MiB. A whole
	// request may have 1 MiB more.
	ProtoMaxBulkLen int64
	// MaxMemoryClients bounds the bytes of all large requests that are received or executed at the same time:
	// 512 MiB if 0.
	MaxMemoryClients int64
	// MaxMemoryReplies bounds the bytes of replies that wait for all clients together, beyond 4 MiB each. Commands then wait for
	// their clients, and one that reads nothing for a minute is disconnected. 0 is no bound.
	MaxMemoryReplies int64

	ClusterFace bool // speak Redis Cluster; changed by CONFIG SET cluster-face
	// MasterFace makes ROLE and INFO call this node a master whoever leads; changed by CONFIG SET master-face.
	MasterFace bool
	// NoSentinelFace leaves clients of Redis Sentinel to the listeners of Server.Sentinel; changed by CONFIG SET sentinel-face.
	NoSentinelFace bool
	SentinelMaster string // name of the leader in SENTINEL commands, mymaster if empty

	// TrackingMaxLag is the age of this node's state from which on clients must empty their caches (CLIENT
	// TRACKING): 1.2 s if 0. CONFIG SET tracking-max-lag changes it.
	TrackingMaxLag time.Duration

	// RequirePass is the password of the default user of a cluster that has no users yet; empty: none. See
	// Users.
	RequirePass string
	// UnixSocket and UnixSocketPerm are what CONFIG GET shows of a socket that the program listens on.
	UnixSocket, UnixSocketPerm string
	ACLFile                    string // of ACL LOAD and ACL SAVE, and the users of a cluster that has none; empty: there is none
	// Unprotected accepts connections from other machines although the default user has no password.
	Unprotected bool

	// MasterUser and MasterAuth log this node in at a server that the cluster follows; changed by CONFIG SET.
	MasterUser, MasterAuth string

	// Parameters are those of CONFIG SET that the server starts with: see CheckParameter. Those of the whole cluster
	// count while it has their defaults.
	Parameters map[string]string
	File       string // that CONFIG REWRITE changes; empty: there is none

	LogLevel zap.AtomicLevel // changed by CONFIG SET loglevel
	Logger   *zap.Logger
	DataDir  string
	Version  string // of Redoubt

	// Handlers execute commands of the program that have no function on the keyspace (redoubt.AtNode), by
	// their names in the table. They run on the node that serves the client, and may block.
	Handlers map[string]func(c *Client, args [][]byte) redoubt.Reply

	// Shutdown is called by SHUTDOWN, in a goroutine of its own. It should stop the process.
	Shutdown func()
}

const (
	maxClientsDefault = 10000
	bulkMaxDefault    = 64 << 20
	keepAliveDefault  = 300 // seconds
	acceptRetryMin    = 5 * time.Millisecond
	acceptRetryMax    = time.Second

	percentilesDefault = "50 99 99.9" // as in Redis
)

// Server serves clients.
type Server struct {
	cfg     Config
	table   *command.Table
	engine  Engine
	routes  map[*command.Spec]*route
	log     *zap.Logger
	started time.Time
	// nanoseconds is clock for the engine.
	nanoseconds func() int64
	runID       string
	// clusterID and nodeID never change while the process runs.
	clusterID, nodeID uint64

	limits     connection.Limits
	maxClients atomic.Int64
	keepAlive  atomic.Int64 // seconds, 0 is off
	idleMax    atomic.Int64 // seconds that a client may be idle: timeout; 0 is for ever
	config     *parameters
	busyAfter  atomic.Int64 // milliseconds, busy-reply-threshold
	stats      stats
	slowLog    slowlog.Log
	latency    latency.Monitor
	monitors   monitors
	// attention is the time in nanoseconds from which on executed calls are reported to SLOWLOG, LATENCY or
	// MONITOR: see setAttention.
	attention atomic.Int64
	// latencyTracking: the latency of commands is measured. INFO shows these percentiles of it, from 0 to 100.
	latencyTracking atomic.Bool
	percentiles     atomic.Pointer[[]float64]
	pause           pause
	saving          atomic.Bool // BGSAVE or SAVE is running

	clusterFace, masterFace, sentinelFace atomic.Bool

	subscriptions *pubsub.Subscriptions
	events        *pubsub.Subscriptions // see session.subscriptions
	remote        *pubsub.Remote        // those at other nodes
	queues        *blocking.Queues      // of clients that wait for keys
	absentKeys    absentkeys.Table
	tracking      *tracking.Table
	topology      topology
	follower      *follow.Follower
	sourceLogin   sourceLogin
	users         *users
	loadUsers     func()       // takes over the users of a node that was not open yet when New was called
	protected     atomic.Bool  // protected-mode
	handed        chan arrival // see serveHere
	joiningGate   *wire.Gate
	loginGate     *wire.Gate
	loginTimeout  time.Duration // tests change it
	// loadingPatience is its constant; tests change it.
	loadingPatience time.Duration

	ctx    context.Context // ends when the server closes
	cancel context.CancelFunc

	mu        sync.Mutex
	listeners []net.Listener
	sessions  map[int64]*session
	unplaced  map[net.Conn]struct{} // clients without a session: see place
	joining   int                   // how many sessions may only join the cluster: they do not count as clients
	// lastConnected is the time of the last connection: see nextClientID.
	lastConnected int64
	loops         []*eventLoop  // set by Serve
	loopsGiven    atomic.Uint32 // see nextLoop
	attachAfter   int           // quick pipelines in a row until an event loop serves a session
	idle          chan struct{} // closed when the last session has ended; nil until Shutdown waits for that
}

// New returns a server that is not listening yet.
func New(cfg Config, table *command.Table, engine Engine) *Server {
	if cfg.MaxClients == 0 {
		cfg.MaxClients = maxClientsDefault
	}
	if cfg.ProtoMaxBulkLen == 0 {
		cfg.ProtoMaxBulkLen = bulkMaxDefault
	}
	cfg.ProtoMaxBulkLen = max(cfg.ProtoMaxBulkLen, BulkMaxMin)
	cfg.TLS.Advertise = cmp.Or(cfg.TLS.Advertise, cfg.TLS.Listen)
	cfg.Advertise = cmp.Or(cfg.Advertise, cfg.Listen, cfg.TLS.Advertise)
	cfg.SentinelMaster = cmp.Or(cfg.SentinelMaster, sentinelMasterDefault)
	if cfg.Logger == nil {
		cfg.Logger = zap.NewNop()
	}
	if cfg.LogLevel == (zap.AtomicLevel{}) {
		cfg.LogLevel = zap.NewAtomicLevel()
	}
	s := &Server{cfg: cfg, table: table, engine: engine, log: cfg.Logger.Named("server"),
		started: time.Now(), runID: newRunID(), sessions: map[int64]*session{}, unplaced: map[net.Conn]struct{}{},
		handed: make(chan arrival), subscriptions: pubsub.New(), events: pubsub.New(),
		joiningGate: wire.NewGate(joiningMax), loginGate: wire.NewGate(1), loginTimeout: loginTimeout, loadingPatience: loadingPatience, attachAfter: attachAfterDefault}
	s.nanoseconds = func() int64 { return int64(s.clock()) }
	st := engine.Status()
	s.clusterID, s.nodeID = st.ClusterID, st.NodeID
	s.clusterFace.Store(cfg.ClusterFace)
	s.masterFace.Store(cfg.MasterFace)
	s.sentinelFace.Store(!cfg.NoSentinelFace)
	s.ctx, s.cancel = context.WithCancel(context.Background())
	context.AfterFunc(s.ctx, s.pause.wake)
	s.stats.traffic.QueuedMost = cfg.MaxMemoryReplies
	s.limits.Budget = connection.NewBudget(cmp.Or(cfg.MaxMemoryClients, connection.BudgetDefault))
	s.limits.BulkMax.Store(cfg.ProtoMaxBulkLen)
	s.setMaxClients(int64(s.clientsFor(cfg.MaxClients)))
	s.keepAlive.Store(keepAliveDefault)
	setPushLimit(&s.limits.Pushed, pushLimitDefault)
	s.stats.reset(&fsm.Stats{})
	s.latencyTracking.Store(true)
	s.setPercentiles(percentilesDefault)
	s.slowLog.SetThreshold(slowlog.ThresholdDefault)
	s.slowLog.SetMax(slowlog.MaxDefault)
	s.setAttention()
	s.tracking = tracking.New(cmp.Or(cfg.TrackingMaxLag, tracking.MaxLagDefault), engine.Staleness, s.trackingClient)
	s.users = newUsers(s)
	s.loadUsers = sync.OnceFunc(s.users.refresh)
	s.protected.Store(!cfg.Unprotected)
	s.follower = s.newFollower()
	s.config = newParameters(s)
	s.routes = newRoutes(table, cfg.Handlers)
	s.remote = pubsub.NewRemote(s.subscriptions, func(message []byte) {
		engine.Broadcast(append([]byte{command.MessageAboutSubscriptions}, message...))
	})
	s.queues = blocking.New(s.ctx, queuesNode{engine, s}, s.nodeID, s.log)
	s.useParameters()
	s.connectScripts()
	engine.Observe(effects{s})
	engine.Listen(broadcasts{s})
	engine.SetRelayed(s.takeRelayed)
	engine.Time(s.latency.Note)
	return s
}

// Serve accepts clients on all listeners until Close or Shutdown, or until a listener fails. It may be called
// once.
func (s *Server) Serve(listeners ...net.Listener) error {
	s.mu.Lock()
	if s.listeners != nil || s.ctx.Err() != nil {
		s.mu.Unlock()
		return errors.New("the server was started or closed before")
	}
	s.listeners, s.loops = listeners, newEventLoops(s)
	s.mu.Unlock()
	go s.begin()
	go s.endIdle()
	ended := make(chan error, len(listeners)+1)
	serve := func(ln net.Listener) { ended <- redcon.Serve(ln, serveCommands, s.accept, s.closed) }
	go serve(handedListener{s})
	for _, ln := range listeners {
		_, sentinel := ln.(sentinelListener)
		go serve(&clientListener{Listener: ln, server: s, sentinel: sentinel})
	}
	return <-ended
}

// begin starts what needs the data of the node, once they are open.
func (s *Server) begin() {
	select {
	case <-s.engine.Opened():
	case <-s.ctx.Done():
		return
	}
	s.loadUsers()
	go s.stats.sampleUntil(s.ctx, func() int64 { return s.engine.Memory().DataBytes })
	go s.remote.Run(s.ctx)
	go s.watchLeader()
	go s.users.offerFirst()
	go s.offerSettings()
	go s.watchMembers()
	go s.follower.Run(s.ctx)
	go s.tracking.Watch(s.ctx)
}

// Close ends all connections at once.
func (s *Server) Close() error {
	err := s.stopListening()
	s.endUnplaced(true)
	for _, c := range s.all() {
		c.kill()
	}
	return err
}

// Shutdown stops accepting clients and ends the connections. Commands that are being executed are answered
// first. If the context ends before that, Shutdown ends all connections at once and returns the error of the
// context.
func (s *Server) Shutdown(ctx context.Context) error {
	idle := make(chan struct{})
	s.mu.Lock()
	s.idle = idle
	s.noteIdle()
	s.mu.Unlock()
	err := s.stopListening()
	s.endUnplaced(false)
	for _, c := range s.all() {
		_ = c.conn.Close()
	}
	select {
	case <-idle:
		return err
	case <-ctx.Done():
		return errors.Join(ctx.Err(), s.Close())
	}
}

func (s *Server) stopListening() error {
	s.cancel()
	s.mu.Lock()
	listeners := s.listeners
	s.mu.Unlock()
	var errs []error
	for _, ln := range listeners {
		if err := ln.Close(); err != nil && !errors.Is(err, net.ErrClosed) {
			errs = append(errs, err)
		}
	}
	return errors.Join(errs...)
}

// accept gives a new connection its session, or refuses it.
func (s *Server) accept(conn redcon.Conn) bool {
	client := conn.NetConn().(*connection.Conn)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.stats.connections.Add(1)
	about, _ := client.Conn.(*relayedConn)
	if s.isFull() && !about.isCall() {
		s.stats.rejected.Add(1)
		client.Refuse([]byte("-ERR max number of clients reached\r\n"))
		return false
	}
	joinOnly := s.keepsOut(client.Conn)
	if joinOnly && !s.engine.HasSecret() {
		s.stats.rejected.Add(1)
		client.Refuse(errDenied.Append(nil, 2))
		return false
	}
	c := newSession(s, client, s.nextClientID())
	if joinOnly {
		s.restrictToJoining(c)
	} else if c.conn.Unauthenticated {
		c.expireAfter(s.loginTimeout, s.loginGate)
	}
	s.sessions[c.id] = c
	conn.SetContext(c)
	return true
}

// closed removes a session. redcon calls it when the goroutine of the connection ends.
func (s *Server) closed(conn redcon.Conn, _ error) {
	c, ok := conn.Context().(*session)
	if !ok {
		return
	}
	c.end()
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.sessions, c.id)
	if c.joinOnly {
		s.joining--
	}
	s.noteIdle()
}

// noteIdle tells Shutdown that the last client has gone. The server's lock is held.
func (s *Server) noteIdle() {
	if len(s.sessions)+len(s.unplaced) == 0 && s.idle != nil {
		close(s.idle)
		s.idle = nil
	}
}

// isFull says whether there are as many clients as there may be. The server's lock is held.
func (s *Server) isFull() bool {
	return int64(len(s.sessions)-s.joining+len(s.unplaced)) >= s.maxClients.Load()
}

// clock returns the time since the start of the server. It is cheaper than time.Now.
func (s *Server) clock() time.Duration { return time.Since(s.started) }

// all returns the present sessions, in no order.
func (s *Server) all() []*session {
	s.mu.Lock()
	defer s.mu.Unlock()
	all := make([]*session, 0, len(s.sessions))
	for _, c := range s.sessions {
		all = append(all, c)
	}
	return all
}

// find returns the session with this id, or nil.
func (s *Server) find(id int64) *session {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.sessions[id]
}

// count returns the number of clients.
func (s *Server) count() (n int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, c := range s.sessions {
		if !c.gone() && !c.relayed.isCall() {
			n++
		}
	}
	return n
}

// newConn returns the connection from which redcon reads.
func (s *Server) newConn(a arrival) *connection.Conn {
	c := connection.New(a.Conn, &s.limits, &s.stats.traffic)
	c.Sentinel = a.sentinel
	c.OnViolation = func(string) { s.stats.countError("ERR") }
	return c
}

// clientListener makes a connection.Conn of each connection that this node can serve.
type clientListener struct {
	net.Listener
	server   *Server
	sentinel bool // see Server.Sentinel
}

// Accept waits a little after errors such as "too many open files", since redcon tries again at once.
func (l *clientListener) Accept() (net.Conn, error) {
	for wait := acceptRetryMin; ; wait = min(max(2*wait, acceptRetryMin), acceptRetryMax) {
		conn, err := l.Listener.Accept()
		if err == nil {
			connection.SetKeepAlive(conn, l.server.keepAlive.Load())
			if l.server.IsReady() {
				return l.server.newConn(arrival{conn, l.sentinel}), nil
			}
			go l.server.place(arrival{conn, l.sentinel})
			wait = 0
			continue
		}
		if errors.Is(err, net.ErrClosed) || l.server.ctx.Err() != nil {
			return nil, net.ErrClosed
		}
		l.server.log.Warn("a client could not be accepted", zap.Error(err))
		select {
		case <-time.After(wait):
		case <-l.server.ctx.Done():
		}
	}
}
