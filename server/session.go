package server

import (
	"context"

	"github.com/tidwall/redcon"
	"go.uber.org/zap"

	"redoubt/fsm"
	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/command"
	"redoubt/server/internal/admission/access"
	"redoubt/server/internal/admission/pause"
	"redoubt/server/internal/admission/protected"
	"redoubt/server/internal/backend"
	"redoubt/server/internal/clientstate"
	"redoubt/server/internal/commands"
	"redoubt/server/internal/execute"
	"redoubt/server/internal/keywatch/blocking"
	"redoubt/server/internal/messaging/broker"
	"redoubt/server/internal/monitoring/auditlog"
	"redoubt/server/internal/monitoring/recorder"
	"redoubt/server/internal/remote/handback"
	"redoubt/server/internal/remote/proxied"
)

// pipelineMax bounds the commands that a session collects before it executes them.
const pipelineMax = 8192

// session admits and dispatches the commands of one connection. Like its State, it belongs to the connection's
// goroutine, or to the event loop that serves it.
type session struct {
	*sessionEnv
	clientstate.State

	exec    execute.Client
	backend backend.Backend // chosen by admit
	work    *pipeline       // nil while the session is idle
	pauses  blocking.Pipeline
	loop    loopState

	reserved *reservation     // nil unless the node was full when the client connected
	handback *handback.Sender // nil unless the client is relayed, and its origin can take it back
	proxy    *proxied.Control // nil unless another shard has opened the connection

	early     bool // the session has not seen the node start yet: see loading.go
	misplaced bool // this node could not answer a call because it is behind
	inspects  bool // see isInspection
}

// sessionEngine is the part of Engine that sessions need. Their requests go through package execute.
type sessionEngine interface {
	View() nodeinfo.View
	Version() uint32
	Members() []nodeinfo.Member
	Memory() fsm.Memory
	Loading() bool
	Behind() bool
	CanRelay() bool
	HasSecret() bool
}

// sessionEnv lists the dependencies of sessions. They share one copy, which keeps idle connections small.
type sessionEnv struct {
	ctx   context.Context // done when the server closes
	log   *zap.Logger
	clock clock

	engine   sessionEngine
	requests *execute.Engine
	failures execute.Failures
	node     *nodeState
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
	recorder   *recorder.Recorder
}

// serveCommands is the handler for redcon, which delivers a few KiB at a time. Commands are collected while the
// connection knows of more, so that a whole pipeline is executed together.
func serveCommands(conn redcon.Conn, first redcon.Command) {
	s := conn.Context().(*session)
	rest := conn.ReadPipeline()
	if s.work == nil {
		s.acquirePipeline()
	}
	s.work.collect(&s.Conn.In, first)
	s.work.collect(&s.Conn.In, rest...)
	s.Profile.Received += 1 + len(rest)
	if (s.Conn.In.More() || s.Profile.Received < s.Conn.In.Requests()) && len(s.work.commands) < pipelineMax {
		return
	}
	if s.proxy != nil {
		s.proxy.UnwrapPops(s.work.commands)
	}
	s.executePipeline(s.work.commands)
	s.loop.notePipeline(!s.early && s.Profile.Last.Load().IsQuick())
	s.releasePipeline()
}

// executePipeline executes commands and sends their replies.
func (s *session) executePipeline(calls []redcon.Command) {
	defer s.survivePanic()
	s.beginPipeline(calls)
	if s.early {
		s.noteStart()
	}
	if s.Who.IsProvisional() && !s.early {
		s.users.SettleCertificate(&s.Who, s.isLoading(), s.ClientInfo)
		s.IdentityChanged()
	}
	if s.isStopping() {
		s.refusePipeline(calls)
	}
	for len(calls) > 0 && !s.Leaving && !s.IsKilled() {
		if s.handback != nil && s.handback.Before(calls, false) {
			break
		}
		if s.proxy != nil && s.interceptProxied(calls[0].Args) {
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
		s.Leaving = s.Leaving || s.engine.CanRelay()
	}
	s.Leaving = s.Leaving || s.Conn.FinishRequests(s.InTransaction())
	if s.Leaving && (s.stop.isStopping() || s.Conn.HasLeft()) { // unread input must not cause a reset
		s.Conn.EndGracefully()
	} else if s.Leaving { // once the client has its last reply, CLIENT LIST must not show it any more
		s.Conn.EndAfterReply()
	}
	s.Out.Flush()
	if s.Leaving {
		_ = s.Conn.Close()
	}
}

// interceptProxied reports whether it has handled a call on behalf of the router, bypassing admission.
func (s *session) interceptProxied(args [][]byte) bool {
	switch s.proxy.Intercept(args) {
	case proxied.Dispatch:
		return false
	case proxied.Exec:
		call := [][]byte{[]byte("EXEC")}
		s.runHandler(s.entries.Find(call), &call)
		s.record()
	case proxied.Unblock:
		call := append([][]byte{[]byte("CLIENT"), []byte("UNBLOCK")}, args[2:]...)
		s.Out.Emit(new(s.handle(s.entries.Find(call), call)))
	}
	return true
}

// survivePanic is deferred where commands are parsed and answered. A bug there ends the connection but not the
// process, because the client would send the same call to the next node and bring that down too.
func (s *session) survivePanic() {
	if cause := recover(); cause != nil {
		s.table.NotePanic("the session of a client", cause)
		s.work = newPipeline() // the old one and its buffer may be in any state
		s.Out.Buffer = nil
		s.Life.Kill()
		s.Out.EndSpool()
	}
}

// acquirePipeline takes the memory for executing commands from the pool.
func (s *session) acquirePipeline() {
	s.work = pipelinePool.Get().(*pipeline)
	s.Out.Buffer = s.work.buffer
}

// beginPipeline records the start time and the size of a pipeline.
func (s *session) beginPipeline(calls []redcon.Command) {
	s.work.Begun = s.clock.now()
	s.pauses = blocking.Pipeline{}
	s.Backends.BeginPipeline()
	s.Profile.NotePipeline(calls, s.work.Begun)
}

// releasePipeline returns the pipeline to the pool, so that an idle session retains no input.
func (s *session) releasePipeline() {
	s.Conn.In.Executed()
	s.Account.Release()
	s.work.recycle(s.Out.Buffer)
	s.work = nil
	s.Out.Buffer = nil
}
