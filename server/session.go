package server

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tidwall/redcon"
	"go.uber.org/zap"

	"redoubt/fsm"
	"redoubt/internal/resp"
	"redoubt/server/internal/connection"
	"redoubt/server/internal/pubsub"
	"redoubt/server/internal/tracking"
)

const (
	// pipelineMax bounds the commands that a session collects before it executes them.
	pipelineMax = 8192
	// flushBytes is the size of the replies from which on they are sent before the end of the pipeline.
	flushBytes = resp.PartBytes
	// keptReply (bytes) and keptCalls bound the memory that a workspace keeps for its next use.
	keptReply = 64 << 10
	keptCalls = 1024
)

// session is one client's connection. It belongs to the goroutine of the connection, or to the event loop
// that serves it, but for what is marked as shared: other connections see this in CLIENT LIST.
type session struct {
	server *Server
	conn   *connection.Conn
	id     int64
	opened time.Time
	fd     int
	// relayed is set if the client has connected to another node.
	relayed *relayedConn

	ctx    context.Context // ends with the connection
	cancel context.CancelFunc
	// abandoned is hasGivenUp, made once: each request needs it.
	abandoned func() bool

	received   int // commands that redcon has delivered
	replies    replyMode
	skip       bool // CLIENT REPLY SKIP: the next reply is not sent
	leaving    bool // the connection ends after the present reply
	misplaced  bool // this node could not answer, since it is behind
	inReply    int  // calls of beginReply without endReply
	parted     bool // messages are held until endReply
	subscriber pubsub.Subscriber
	multi      transaction
	endFeeds   func()            // set by MONITOR: see monitorOthers
	tracker    *tracking.Tracker // nil until CLIENT TRACKING ON
	scripts    *scriptCalls      // what the scripts of the present calls have called; nil: there are none
	who        identity
	face       face
	replConf   syncOptions
	handling   [][]byte // the call that a handler executes
	debugs     bool     // it has asked for the debugger of scripts
	onClose    []func() // see Client.OnClose
	expiry     func()   // see expireAfter; nil: the session may stay
	joinOnly   bool     // see restrictToJoining
	streak     int      // pipelines of quick calls in a row: see serveByLoop

	// nil while the session is idle.
	*workspace

	idle idleness // belongs to Server.endIdle

	// Shared.
	killed       atomic.Bool
	monitoring   atomic.Bool // MONITOR was called
	db           atomic.Int32
	readOnly     atomic.Bool // READONLY: a follower may answer reads from what it has
	proto        atomic.Int32
	pipeline     atomic.Int64                 // bytes of the last pipeline
	argBytes     atomic.Int64                 // of the arguments of the present call, if it may take long or is CLIENT LIST
	lastUse      atomic.Int64                 // when the last pipeline began, on Server.clock
	last         atomic.Pointer[route]        // of the last call
	attachedConn atomic.Pointer[attachedConn] // nil until an event loop serves it
	mu           sync.Mutex
	profile      profile
	unblock      func(reply resp.Reply) bool // for CLIENT UNBLOCK; nil while the session is not blocked
	blocked      atomic.Int32                // a command waits, or several inside of each other
}

// profile is what CLIENT and HELLO have set.
type profile struct {
	name, libName, libVersion string
	noEvict, noTouch          bool
	strays                    bool // it is a Sentinel of another server: see refuseSentinel
	user                      string
	userBorn                  uint64 // see acl.User
}

type replyMode uint8

const (
	repliesOn replyMode = iota
	repliesOff
)

// workspace is the memory that the execution of a pipeline needs.
type workspace struct {
	commands []redcon.Command // the pipeline
	request  *fsm.Request
	ran      []ranCall
	out      []byte
	mark     time.Duration // when the present calls began, on Server.clock
	busy     time.Duration // how long the engine has run them
}

var workspaces = sync.Pool{New: func() any { return &workspace{request: &fsm.Request{}} }}

func newSession(srv *Server, c *connection.Conn, id int64) *session {
	s := &session{server: srv, conn: c, id: id, opened: time.Now(), fd: socketNumber(c)}
	s.relayed, _ = c.Conn.(*relayedConn)
	s.face = srv.newFace(c.Sentinel)
	s.ctx, s.cancel = context.WithCancel(srv.ctx)
	s.abandoned = s.hasGivenUp
	s.proto.Store(2)
	s.subscriber.Init(s)
	s.multi.server = srv
	s.beDefaultUser()
	if s.relayed.isCall() {
		s.who.trusted = true
		s.updateLimits()
		s.proto.Store(s.relayed.Proto)
	}
	c.BeforeWait, c.OnClose = s.serveByLoop, s.connectionClosed
	s.idle.since = srv.clock()
	s.lastUse.Store(int64(s.idle.since))
	return s
}

// socketNumber returns the file descriptor, for CLIENT LIST; -1 when there is none.
func socketNumber(c *connection.Conn) int {
	number := -1
	if socket := c.Socket(); socket != nil {
		_ = socket.Control(func(fd uintptr) { number = int(fd) })
	}
	return number
}

// serveCommands is redcon's handler. redcon passes on a few KiB at a time. While the connection knows of
// further commands, they are collected, so that the whole pipeline is executed together.
func serveCommands(conn redcon.Conn, first redcon.Command) {
	s := conn.Context().(*session)
	rest := conn.ReadPipeline()
	if s.workspace == nil {
		s.workspace = workspaces.Get().(*workspace)
	}
	collected := len(s.commands)
	s.commands = append(append(s.commands, first), rest...)
	s.takeLong(s.commands[collected:])
	s.received += 1 + len(rest)
	if (s.conn.More() || s.received < s.conn.Requests()) && len(s.commands) < pipelineMax {
		return
	}
	s.executePipeline(s.commands)
	if s.streak++; !s.last.Load().isQuick() {
		s.streak = min(s.streak, 0)
	}
	s.releaseWorkspace()
}

// takeLong puts the long requests in place of what redcon has got for them.
func (s *session) takeLong(commands []redcon.Command) {
	for i := 0; i < len(commands) && s.conn.HasLong(); i++ {
		if raw := s.conn.TakeLong(commands[i].Raw); raw != nil {
			commands[i], _ = redcon.Parse(raw) // the connection has checked it
			if raw[0] != '*' {
				commands[i] = redcon.Command{Raw: raw, Args: [][]byte{nil, raw}} // see Server.admit
			}
		}
	}
}

// executePipeline executes commands and sends their replies.
func (s *session) executePipeline(commands []redcon.Command) {
	defer s.survivePanic()
	s.beginPipeline(commands)
	for len(commands) > 0 && !s.leaving && !s.killed.Load() {
		commands = commands[s.dispatch(commands):]
	}
	if s.misplaced { // on its next connection another node may answer
		s.misplaced, s.leaving = false, s.leaving || s.server.engine.CanRelay()
	}
	if s.leaving { // once the client has its last reply, CLIENT LIST must not show it any more
		s.conn.EndAfterReply()
	}
	s.flush()
	if s.leaving {
		_ = s.conn.Close()
	}
}

// survivePanic is deferred where commands are parsed and answered. A mistake there ends this connection, and not the
// node: the client would send the same to the next one.
func (s *session) survivePanic() {
	if cause := recover(); cause != nil {
		s.server.table.NotePanic("the session of a client", cause)
		s.workspace = &workspace{request: &fsm.Request{}} // the old one may be in any state
		s.kill()
	}
}

// beginPipeline notes when a pipeline began, and its size.
func (s *session) beginPipeline(commands []redcon.Command) {
	s.mark = s.server.clock()
	s.lastUse.Store(int64(s.mark))
	size := 0
	for i := range commands {
		size += len(commands[i].Raw)
	}
	s.pipeline.Store(int64(size))
}

// releaseWorkspace makes the session idle. What the client has sent is not kept.
func (s *session) releaseWorkspace() {
	s.conn.Executed()
	w := s.workspace
	s.workspace = nil
	clear(w.commands)
	w.commands = w.commands[:0]
	if cap(w.commands) > keptCalls {
		w.commands = nil
	}
	if cap(w.out) > keptReply {
		w.out = nil
	}
	workspaces.Put(w)
}

// emit writes the reply to a command, unless the client has turned replies off.
func (s *session) emit(reply *resp.Reply) {
	if reply.Kind == resp.None {
		return
	}
	if s.replies == repliesOff || s.skip {
		s.skip = false
		reply.Drop()
		return
	}
	s.write(reply)
}

// write appends a reply to the output. A long one is written piece by piece.
func (s *session) write(reply *resp.Reply) {
	if reply.Stream == nil && reply.Elems == nil && len(reply.Bytes) < flushBytes {
		s.out = reply.Append(s.out, int(s.proto.Load()))
		if len(s.out) >= flushBytes {
			s.flush()
		}
		return
	}
	s.beginReply()
	defer s.endReply()
	var err error
	s.out, err = reply.AppendTo(s.out, int(s.proto.Load()), s)
	if err != nil && !errors.Is(err, errClientGone) {
		s.server.log.Error("a client is disconnected: its reply could not be completed",
			zap.Stringer("client", s.conn.RemoteAddr()), zap.Error(err))
		s.kill()
	}
}

var errClientGone = errors.New("the client is gone")

// streamedMax bounds the bytes of a streamed reply that wait for the client.
const streamedMax = 4 << 20

// TakePart implements resp.Sink.
func (s *session) TakePart(part []byte, wait bool) (next []byte, err error) {
	s.out = part
	s.flush()
	if wait && !s.conn.AwaitSent(streamedMax) {
		return s.out, errClientGone
	}
	if s.out == nil {
		s.out = make([]byte, 0, flushBytes+flushBytes/4)
	}
	return s.out, nil
}

// beginReply begins a reply that may be flushed in several parts. No messages may come in between.
func (s *session) beginReply() { s.inReply++ }

// endReply ends what beginReply has begun.
func (s *session) endReply() {
	if s.inReply--; s.inReply == 0 && s.parted {
		s.flush()
		s.parted = false
		s.conn.ReleasePushes()
	}
}

// holdMessages delays messages to this client until releaseMessages. As in Redis, a client gets the messages
// that its own calls cause after their replies.
func (s *session) holdMessages() {
	s.beginReply()
	if !s.parted {
		s.parted = true
		s.conn.HoldPushes()
	}
}

func (s *session) releaseMessages() {
	if !s.leaving { // otherwise nothing may come after the last reply
		s.endReply()
	}
}

// flush sends the replies so far.
func (s *session) flush() {
	if s.inReply > 0 && !s.parted {
		s.parted = true
		s.conn.HoldPushes()
	}
	if s.conn.Send(s.out) {
		s.out = nil
	}
	s.out = s.out[:0]
	if s.tracker != nil {
		s.server.tracking.Settle(s.tracker)
	}
}

// gone says whether the connection has ended or was killed. The session may still be there for a moment, but
// it does not count as a client.
func (s *session) gone() bool { return s.killed.Load() || s.conn.Ended() }

// hasGivenUp says whether the client has left while a call waited. Nothing else that it has sent is executed then: it may
// send all of it again. Any goroutine may call this.
func (s *session) hasGivenUp() bool {
	if s.conn.HasLeft() {
		s.killed.Store(true)
	}
	return s.killed.Load()
}

// kill ends the connection at once, whatever the session is doing.
func (s *session) kill() {
	s.killed.Store(true)
	s.conn.Kill() // before the context ends: the client must not get the reply of a cancelled command
	s.cancel()
}

// end releases everything when the connection has ended.
func (s *session) end() {
	s.cancel()
	if s.relayed.isClient() && (s.killed.Load() || s.conn.HasFailed()) {
		go s.endAtOwnNode()
	}
	s.stopExpiry()
	for _, f := range s.onClose {
		f()
	}
	s.unsubscribeAll()
	s.endMonitoring()
	s.multi.end()
	s.server.tracking.Disable(s.tracker)
	s.conn.Free()
}
