package server

import (
	"math"

	"redoubt/fsm"
	"redoubt/internal/acl"
	"redoubt/internal/command"
	"redoubt/internal/resp"
)

// Versions of Redis that the server is compatible with. Clients use them to find out which commands they can use. From 8.4
// on, .NET's locks would need DELEX.
const (
	redisVersion  = "8.0.6"
	redisVersion1 = "7.2.6" // in a cluster of version 1, which lacks the commands of Redis 8
)

func (s *Server) redisVersion() string {
	if s.engine.Settings().Version < 2 {
		return redisVersion1
	}
	return redisVersion
}

// ping is PING. The reply to a subscribed RESP2 client has the form of a message.
func ping(s *session, args [][]byte) resp.Reply {
	reply := command.Ping(args)
	if reply.IsError() || !s.subscriber.Active() || s.proto.Load() != 2 {
		return reply
	}
	if len(args) == 1 {
		reply = resp.NewBulkString("")
	}
	return resp.ArrayOf(resp.NewBulkString("pong"), reply)
}

func echo(_ *session, args [][]byte) resp.Reply { return resp.NewBulk(args[1]) }

func selectDB(s *session, args [][]byte) resp.Reply {
	db, ok := parseInt(args[1])
	switch {
	case !ok:
		return errNotInteger
	case db < math.MinInt32 || db > math.MaxInt32:
		return errorf("value is out of range, value must between %d and %d",
			math.MinInt32, math.MaxInt32)
	case db != 0 && s.server.clusterFace.Load():
		return notInCluster("SELECT is")
	case db < 0 || db >= fsm.Databases:
		return errDBRange
	}
	s.db.Store(int32(db))
	return resp.OK
}

func quit(s *session, _ [][]byte) resp.Reply {
	s.leaving = true
	return resp.OK
}

func reset(s *session, _ [][]byte) resp.Reply {
	s.unsubscribeAll()
	s.endMonitoring()
	s.flush()
	s.conn.PassPushes() // after the reply, the client would take messages for other replies
	s.db.Store(0)
	s.proto.Store(2)
	s.setReplies(repliesOn)
	s.readOnly.Store(false)
	s.debugs = false
	s.multi.end()
	s.face = s.server.newFace(s.conn.Sentinel)
	s.server.tracking.Disable(s.tracker)
	s.mu.Lock()
	s.profile.name = ""
	s.profile.noEvict, s.profile.noTouch = false, false
	s.mu.Unlock()
	s.beDefaultUser()
	return resp.NewSimple("RESET")
}

// greeting has the arguments of HELLO.
type greeting struct {
	proto int64
	claim credentials // AUTH; the user is nil if it was not given
	name  []byte      // SETNAME; nil if it was not given
}

// parseHello reads HELLO [protocol [AUTH user password] [SETNAME name]]. If an option is repeated, the last
// one counts.
func (s *session) parseHello(args [][]byte) (g greeting, refusal resp.Reply) {
	g.proto = int64(s.proto.Load())
	if len(args) > 1 {
		var ok bool
		if g.proto, ok = parseInt(args[1]); !ok {
			return g, errProtoParse
		}
		if g.proto < 2 || g.proto > 3 {
			return g, errProto
		}
	}
	for i := 2; i < len(args); {
		switch {
		case is(args[i], "AUTH") && i+2 < len(args):
			g.claim = credentials{args[i+1], args[i+2]}
			i += 3
		case is(args[i], "SETNAME") && i+1 < len(args):
			if g.name = args[i+1]; !isPrintable(g.name) {
				return g, errName
			}
			i += 2
		default:
			return g, errorf("Syntax error in HELLO option '%s'", args[i])
		}
	}
	return g, resp.Reply{}
}

func hello(s *session, args [][]byte) resp.Reply {
	g, refusal := s.parseHello(args)
	if refusal.IsError() {
		return refusal
	}
	if g.claim.user != nil && !s.login(args[0], g.claim) {
		return s.refusedLogin()
	}
	if !s.who.authenticated {
		return errHelloNoAuth
	}
	if g.name != nil {
		s.setName(g.name)
	}
	s.proto.Store(int32(g.proto))
	about := []resp.Reply{
		resp.NewBulkString("server"), resp.NewBulkString("redis"),
		resp.NewBulkString("version"), resp.NewBulkString(s.server.redisVersion()),
		resp.NewBulkString("proto"), resp.NewInt(g.proto),
		resp.NewBulkString("id"), resp.NewInt(s.id),
		resp.NewBulkString("mode"), resp.NewBulkString(s.mode()),
	}
	if s.face != facePort {
		about = append(about, resp.NewBulkString("role"), resp.NewBulkString(s.helloRole()))
	}
	return resp.NewMap(append(about, resp.NewBulkString("modules"), resp.NewArray(nil)))
}

// parseAuth reads AUTH [user] password.
func (s *session) parseAuth(args [][]byte) (claim credentials, refusal resp.Reply) {
	switch {
	case len(args) > 3:
		return claim, errSyntax
	case len(args) == 3:
		return credentials{args[1], args[2]}, refusal
	case s.server.users.current.Load().Default().NoPass():
		if s.server.engine.Loading() { // it may have users that this node does not know yet
			return claim, errLoading
		}
		return claim, errNoPassword
	}
	return credentials{[]byte(acl.DefaultName), args[1]}, refusal
}

func auth(s *session, args [][]byte) resp.Reply {
	claim, refusal := s.parseAuth(args)
	switch {
	case refusal.IsError():
		return refusal
	case !s.login(args[0], claim):
		return s.refusedLogin()
	}
	return resp.OK
}

// refusedLogin is the reply to a wrong password. A node that lacks a part of the log may not know the right one yet.
func (s *session) refusedLogin() resp.Reply {
	if s.server.engine.Loading() {
		return errLoading
	}
	return errWrongPass
}

// helloRole is the role of the node that the client has connected to. One whose clients are relayed does not lead.
func (s *session) helloRole() string {
	if s.server.masterFace.Load() || s.relayed == nil && !s.server.saysFollowing() && s.server.engine.View().Role == roleLeader {
		return "master"
	}
	return "replica"
}

// isPrintable says whether a name can be shown by CLIENT LIST, which separates its fields by spaces.
func isPrintable(name []byte) bool {
	for _, c := range name {
		if c < '!' || c > '~' {
			return false
		}
	}
	return true
}

func (s *session) setName(name []byte) {
	s.mu.Lock()
	s.profile.name = string(name)
	s.mu.Unlock()
}
