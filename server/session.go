package server

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/tidwall/redcon"
	"go.uber.org/zap"

	"redoubt/fsm"
	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/command"
	"redoubt/internal/redis/resp"
	"redoubt/internal/shard/link"
	"redoubt/server/internal/admission/access"
	"redoubt/server/internal/admission/faces"
	"redoubt/server/internal/admission/pause"
	"redoubt/server/internal/admission/protected"
	"redoubt/server/internal/backend"
	"redoubt/server/internal/commands"
	"redoubt/server/internal/commands/dump"
	"redoubt/server/internal/execute"
	"redoubt/server/internal/keywatch/blocking"
	"redoubt/server/internal/keywatch/tracking"
	"redoubt/server/internal/memory/budget"
	"redoubt/server/internal/memory/quota"
	"redoubt/server/internal/messaging/broker"
	"redoubt/server/internal/monitoring/auditlog"
	"redoubt/server/internal/monitoring/clientlist"
	"redoubt/server/internal/monitoring/recorder"
	"redoubt/server/internal/remote/relay"
	"redoubt/server/internal/socket/connection"
	"redoubt/server/internal/socket/output"
)

// pipelineMax bounds the commands that a session collects before it executes them.
const pipelineMax = 8192

// session is one client's connection. It admits and dispatches the calls of the client, and keeps the state of
// the connection in parts. A session belongs to the goroutine of its connection, or to the event loop that serves
// it. Other goroutines use only what its parts mark as shared, for commands such as CLIENT LIST.
type session struct {
	*sessionEnv
	conn    *connection.Conn
	id      int64
	class   clientClass
	relayed *relay.Conn // nil for classDirect

	exec     execute.Client
	backends *backend.Client
	backend  backend.Backend // chosen by admit

	life     lifetime
	profile  clientlist.Profile
	options  options
	who      access.Identity
	login    loginDeadline
	reserved *reservation // nil unless the node was full when the client connected
	out      output.Writer
	account  quota.Account
	multi    transaction
	subs     broker.Client
	cache    execute.Cache
	wait     waitState
	pauses   blocking.Pipeline
	loop     loopState
	handback *handback // nil unless the client is relayed, and its own node can take it back
	work     *pipeline // nil while the session is idle

	// restOfWait replaces the timeout of the next blocking call, which continues an earlier one, unless it is 0.
	restOfWait time.Duration
	// author replaces id as the author of writes, unless it is 0: see router.Begin.
	author int64
	// routerID is router.Begin.Router of the current request.
	routerID uint64
	// addr caches the address of the client. It changes with each request of a proxied session.
	addr string
	// secretProof is nil unless the client has logged in by the cluster secret: see watchSecret. It is shared.
	secretProof atomic.Pointer[[][]byte]

	jobStreak jobStreak
	taking    bool // an event loop attempts a blocking call: see beginTaking
	leaving   bool // the connection ends after the current reply
	early     bool // the session has not seen the node start yet: see loading.go
	misplaced bool // this node could not answer a call because it is behind
}

// clientClass says how a connection has reached this node.
type clientClass uint8

const (
	classDirect  clientClass = iota // through a listener
	classRelayed                    // through a node of this shard that is behind: see relay.go
	classProxied                    // through the router of another shard: see proxied.go
	classPeer                       // another node has opened it for one call about this node
)

func classOf(relayed *relay.Conn) clientClass {
	switch {
	case relayed == nil:
		return classDirect
	case relayed.IsCall():
		return classPeer
	case relayed.IsProxied():
		return classProxied
	}
	return classRelayed
}

// sessionEngine is the part of Engine that sessions need. Their requests go through package execute.
type sessionEngine interface {
	relay.Engine
	View() nodeinfo.View
	Members() []nodeinfo.Member
	Version() uint32
	Memory() fsm.Memory
	Settings() fsm.Settings
	Loading() bool
	Behind() bool
	CanRelay() bool
	HasSecret() bool
	Raft(ctx context.Context, args [][]byte) resp.Reply
}

// sessionEnv lists the dependencies of sessions. They share one copy, which keeps idle connections small.
type sessionEnv struct {
	ctx          context.Context // done when the server closes
	log          *zap.Logger
	clock        clock
	nanoseconds  func() int64  // clock.now for fsm.Request.Clock
	routeTimeout time.Duration // Config.RequestTimeout

	engine   sessionEngine
	requests *execute.Engine
	failures execute.Failures
	shards   link.Cluster
	modes    *faces.Modes
	state    *nodeState
	stop     *stopStages

	table      *command.Table
	entries    *commands.Table
	handlers   *commands.Handlers[handlerClient]
	gateway    *gateway
	users      *access.Users
	protection *protected.Mode
	pause      *pause.State
	queues     *blocking.Queues
	broker     *broker.Broker
	resources  *budget.Resources
	recorder   *recorder.Recorder
}

// options has what a client has chosen for its connection.
type options struct {
	db       atomic.Int32 // shared
	readOnly atomic.Bool  // shared; READONLY lets a follower answer reads from its own state
	kind     faces.Kind
	replConf dump.Options
	debugs   bool // the client has asked for the script debugger
	// expectsSelect is set while writes are refused: see command.ExpectSelect.
	expectsSelect bool
	// foreignSentinel is set if the client is a Sentinel of another server: see refuseSentinel.
	foreignSentinel bool
}

// lifetime tells whether a connection is still wanted, and ends it. All its methods are shared.
type lifetime struct {
	conn   *connection.Conn
	ctx    context.Context // done when the connection ends, or the server drains
	cancel context.CancelFunc
	killed atomic.Bool
	// abandoned is the method value of hasGivenUp. It is created once, to spare each request an allocation.
	abandoned func() bool
	onClose   []func() // see Client.OnClose
	afterKill atomic.Pointer[func()]
}

func (l *lifetime) init(ctx context.Context, conn *connection.Conn) {
	l.conn = conn
	l.abandoned = l.hasGivenUp
	l.ctx, l.cancel = context.WithCancel(ctx)
}

// gone reports whether the connection has ended or was killed. Its session may exist for another moment, but does
// not count as a client.
func (l *lifetime) gone() bool { return l.killed.Load() || l.conn.Ended() }

// hasGivenUp reports whether the client has disconnected while a call waited. Nothing else that the client has sent
// is executed then, because it may send all of it again.
func (l *lifetime) hasGivenUp() bool {
	if l.conn.HasLeft() {
		l.killed.Store(true)
	}
	return l.killed.Load()
}

// kill ends the connection at once, whatever its session is doing.
func (l *lifetime) kill() {
	l.killed.Store(true)
	l.conn.Kill() // before the context is cancelled: the client must not get the reply of a cancelled command
	l.cancel()
	l.closeProxies()
}

// closeProxies calls the function that the router of the client has passed to onKill.
func (l *lifetime) closeProxies() {
	if f := l.afterKill.Load(); f != nil {
		(*f)()
	}
}

// onKill sets the function that kill calls. The context cannot report a kill, because a stop may have cancelled it
// already. f must not block, and may be called more than once.
func (l *lifetime) onKill(f func()) {
	l.afterKill.Store(&f)
	if l.killed.Load() {
		f()
	}
}

// serveCommands is the handler for redcon, which delivers a few KiB at a time. Commands are collected while the
// connection knows of more, so that a whole pipeline is executed together.
func serveCommands(conn redcon.Conn, first redcon.Command) {
	s := conn.Context().(*session)
	rest := conn.ReadPipeline()
	if s.work == nil {
		s.acquirePipeline()
	}
	s.work.collect(&s.conn.In, first)
	s.work.collect(&s.conn.In, rest...)
	s.profile.Received += 1 + len(rest)
	if (s.conn.In.More() || s.profile.Received < s.conn.In.Requests()) && len(s.work.commands) < pipelineMax {
		return
	}
	s.executePipeline(s.work.commands)
	s.loop.notePipeline(!s.early && s.profile.Last.Load().IsQuick())
	s.releasePipeline()
}

// executePipeline executes commands and sends their replies.
func (s *session) executePipeline(calls []redcon.Command) {
	defer s.survivePanic()
	s.beginPipeline(calls)
	if s.early {
		s.noteStart()
	}
	if s.who.IsProvisional() && !s.early {
		s.users.SettleCertificate(&s.who, s.isLoading() || s.state.mayLackUsers(s.users), s.ClientInfo)
		s.identityChanged()
	}
	if s.isStopping() {
		s.refusePipeline(calls)
	}
	for len(calls) > 0 && !s.leaving && !s.life.killed.Load() {
		if s.handback != nil && s.handBackBefore(calls, s.prefersOwnNode(calls[0].Args)) {
			break
		}
		if s.class == classProxied && s.interceptProxied(calls[0].Args) {
			calls = calls[1:]
			continue
		}
		if s.reserved.isPending() {
			calls = calls[s.dispatchCandidate(calls[:1]):]
			continue
		}
		calls = calls[s.dispatch(calls):]
	}
	s.exec.EndAudit(auditlog.Failed) // the connection has ended before a call was attempted again

	if s.misplaced { // disconnect the client, so that its next connection is relayed
		s.misplaced = false
		s.leaving = s.leaving || s.engine.CanRelay()
	}
	s.leaving = s.leaving || s.conn.FinishRequests(s.inTransaction())
	if s.leaving && s.stop.isStopping() {
		s.conn.EndGracefully()
	} else if s.leaving { // once the client has its last reply, CLIENT LIST must not show it any more
		s.conn.EndAfterReply()
	}
	s.out.Flush()
	if s.leaving {
		_ = s.conn.Close()
	}
}

// survivePanic is deferred where commands are parsed and answered. A bug there ends the connection but not the
// process, because the client would send the same call to the next node and bring that down too.
func (s *session) survivePanic() {
	if cause := recover(); cause != nil {
		s.table.NotePanic("the session of a client", cause)
		s.work = newPipeline() // the old one and its buffer may be in any state
		s.out.Buffer = nil
		s.life.kill()
		s.out.EndSpool()
	}
}

// acquirePipeline takes the memory for executing commands from the pool.
func (s *session) acquirePipeline() {
	s.work = pipelinePool.Get().(*pipeline)
	s.out.Buffer = s.work.buffer
}

// beginPipeline records the start time and the size of a pipeline.
func (s *session) beginPipeline(calls []redcon.Command) {
	s.work.Begun = s.clock.now()
	s.pauses = blocking.Pipeline{}
	s.backends.BeginPipeline()
	s.profile.NotePipeline(calls, s.work.Begun)
}

// releasePipeline makes the session idle. It keeps nothing of what the client has sent.
func (s *session) releasePipeline() {
	s.conn.In.Executed()
	s.account.Release()
	s.work.recycle(s.out.Buffer)
	s.work = nil
	s.out.Buffer = nil
}

// abortReply ends a connection whose reply broke off in the middle.
func (s *session) abortReply(err error) {
	s.log.Error("a client is disconnected: its reply could not be completed",
		zap.Stringer("client", s.conn.RemoteAddr()), zap.Error(err))
	s.life.kill()
}

// releasePushes ends output.Writer.HoldPushes, unless the last reply has been written, which nothing may follow.
func (s *session) releasePushes() {
	if !s.leaving {
		s.out.End()
	}
}

// end releases everything after the connection has ended.
func (s *session) end() {
	s.life.cancel()
	if s.class == classRelayed && (s.life.killed.Load() || s.conn.Out.HasFailed()) {
		go s.relayed.NotifyEnded(s.engine)
	}
	s.login.stop()
	if s.reserved != nil {
		s.reserved.leave()
	}
	for _, f := range s.life.onClose {
		f()
	}
	s.subs.End()
	s.multi.end()
	s.endTracking()
	s.backends.Close()
	s.account.Release()
	s.conn.Free()
}

// reset gives the connection the state of a new one.
func (s *session) reset() {
	s.subs.End()
	s.out.Flush()
	s.conn.Out.PassPushes() // the client would mistake messages that follow the reply for other replies
	s.out.SetProtocol(2)
	s.out.Mute(false)
	s.conn.Silent = false
	s.options.db.Store(0)
	s.options.expectsSelect = false
	s.options.readOnly.Store(false)
	s.options.debugs = false
	s.options.kind = faces.InitialKind(s.conn.Sentinel, s.modes)
	s.multi.end()
	s.endTracking()
	s.profile.Update(func(l *clientlist.Labels) {
		l.Name = ""
		l.NoEvict = false
		l.NoTouch = false
	})
	s.who.BeDefault(s.users.Current())
	s.identityChanged()
}

func (s *session) startTracking(mode tracking.Mode, prefixes []string) {
	s.conn.Out.EnablePush()
	s.cache.Enable(s.id, &s.subs, mode, prefixes)
	s.out.Cache = &s.cache
	if mode.Broadcast {
		s.backends.TrackPrefixes(s.cache.Tracker.Prefixes())
	}
}

func (s *session) endTracking() {
	s.cache.Disable()
	s.backends.EndTracking()
}
