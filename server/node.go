package server

import (
	"bytes"
	"cmp"
	"math"
	"net"
	"strconv"
	"time"

	"go.uber.org/zap"

	"redoubt/internal/command"
	"redoubt/internal/failpoint"
	"redoubt/internal/resp"
)

// roleLeader is the value of command.Status.Role on the leader.
const roleLeader = "leader"

// role answers as Redis does: the leader is the master, all other nodes are its replicas, unless master-face is on.
func role(s *session, _ [][]byte) resp.Reply {
	if s.face == facePort {
		return resp.ArrayOf(resp.NewBulkString("sentinel"), resp.BulkArray([]string{s.server.cfg.SentinelMaster}))
	}
	if s.server.saysFollowing() {
		return roleFollowing(s.server.following())
	}
	nodes, view := s.cluster()
	applied := resp.NewInt(int64(s.server.engine.Status().Applied))
	if s.saysMaster(view) {
		list := []resp.Reply{}
		for _, p := range withoutSelf(nodes) {
			if !p.down {
				list = append(list, resp.BulkArray([]string{p.host, strconv.Itoa(p.port),
					strconv.FormatUint(p.Match, 10)}))
			}
		}
		return resp.ArrayOf(resp.NewBulkString("master"), applied, resp.NewArray(list))
	}
	host, port := leaderAddr(view)
	state := "connected"
	if view.Leader == 0 {
		state = "connect"
	}
	return resp.ArrayOf(resp.NewBulkString("slave"), resp.NewBulkString(host), resp.NewInt(int64(port)),
		resp.NewBulkString(state), applied)
}

// leaderAddr returns the address of the leader for clients. The host is "?" if there is a leader that they
// can't reach.
func leaderAddr(view command.View) (host string, port int) {
	host, port = splitAddr(view.LeaderAddr)
	if host == "" && view.Leader != 0 {
		host = "?"
	}
	return host, port
}

// splitAddr returns the parts of host:port, or zero values if addr has another form.
func splitAddr(addr string) (host string, port int) {
	host, portText, err := net.SplitHostPort(addr)
	if err != nil {
		return "", 0
	}
	port, _ = strconv.Atoi(portText)
	return host, port
}

func serverTime(s *session, _ [][]byte) resp.Reply {
	us := s.server.engine.TimeOfDay().UnixMicro()
	return resp.BulkArray([]string{strconv.FormatInt(us/1e6, 10), strconv.FormatInt(us%1e6, 10)})
}

func lastSave(s *session, _ [][]byte) resp.Reply {
	return resp.NewInt(s.server.lastSave())
}

// lastSave returns when the last snapshot was made, in seconds since 1970. As in Redis, the start counts as
// one.
func (s *Server) lastSave() int64 { return cmp.Or(s.engine.Status().LastSave, s.started.Unix()) }

func save(s *session, _ [][]byte) resp.Reply {
	if !s.server.saving.CompareAndSwap(false, true) {
		return errSaving
	}
	defer s.server.saving.Store(false)
	defer s.markBlocked()()
	if err := s.server.engine.Snapshot(s.ctx); err != nil {
		return s.server.engineError(err)
	}
	return resp.OK
}

func backgroundSave(s *session, args [][]byte) resp.Reply {
	if len(args) > 2 || len(args) == 2 && !is(args[1], "SCHEDULE") {
		return errSyntax
	}
	switch {
	case !s.server.startSaving():
		return errSaving
	case s.multi.executing:
		return resp.NewSimple("Background saving scheduled")
	}
	return resp.NewSimple("Background saving started")
}

// rewriteLog is BGREWRITEAOF. The log before a snapshot is not needed any more.
func rewriteLog(s *session, _ [][]byte) resp.Reply {
	switch {
	case !s.server.startSaving():
		return errRewriting
	case s.multi.executing:
		return resp.NewSimple("Background append only file rewriting scheduled")
	}
	return resp.NewSimple("Background append only file rewriting started")
}

// startSaving makes a snapshot in the background, unless one is being made.
func (s *Server) startSaving() bool {
	if !s.saving.CompareAndSwap(false, true) {
		return false
	}
	go func() {
		defer s.saving.Store(false)
		if err := s.engine.Snapshot(s.ctx); err != nil && s.ctx.Err() == nil {
			s.log.Error("a snapshot that a client has asked for has failed", zap.Error(err))
		}
	}()
	return true
}

func moduleList(*session, [][]byte) resp.Reply { return resp.NewArray(nil) }

// fort is what LOLWUT draws: a redoubt, seen from above.
const fort = `
           /\
     _____/  \_____
     \    ____    /
      \  |    |  /
     < |  | /\ |  | >
      /  |_||_|  \
     /____    ____\
          \  /
           \/

`

// lolwut accepts the options of all versions, but that of the version must be a number.
func lolwut(s *session, args [][]byte) resp.Reply {
	if len(args) > 2 && is(args[1], "VERSION") {
		if _, ok := parseInt(args[2]); !ok {
			return errNotInteger
		}
	}
	return resp.NewVerbatim("txt", fort+"Redis ver. "+s.server.redisVersion()+"\n")
}

// shutdown stops the process and does not answer. SAVE and NOSAVE make no difference: no acknowledged write
// is lost either way.
func shutdown(s *session, args [][]byte) resp.Reply {
	var save, nosave, abort, other bool
	for _, arg := range args[1:] {
		switch {
		case is(arg, "NOSAVE"):
			nosave = true
		case is(arg, "SAVE"):
			save = true
		case is(arg, "NOW"), is(arg, "FORCE"):
			other = true
		case is(arg, "ABORT"):
			abort = true
		default:
			return errSyntax
		}
	}
	if abort && (save || nosave || other) || save && nosave {
		return errSyntax
	}
	if abort {
		return errNoShutdown
	}
	s.leaving = true
	s.server.log.Info("a client asks this node to shut down",
		zap.Stringer("client", s.conn.RemoteAddr()))
	if s.server.cfg.Shutdown != nil {
		go s.server.cfg.Shutdown()
	}
	return resp.Reply{}
}

// debug supports SLEEP, which stops only this connection, and subcommands that need no access to the store.
func debug(s *session, args [][]byte) resp.Reply {
	switch {
	case is(args[1], "HELP") && len(args) == 2:
		return resp.NewArray([]resp.Reply{
			resp.NewSimple("DEBUG <subcommand> [<arg> [value] [opt] ...]. Subcommands are:"),
			resp.NewSimple("ERROR <string>"),
			resp.NewSimple("    Answers with <string> as an error."),
			resp.NewSimple("SLEEP <seconds>"),
			resp.NewSimple("    Stops this connection for <seconds>. Decimals allowed."),
			resp.NewSimple("HELP"), resp.NewSimple("    Prints this help."),
		})
	case is(args[1], "ERROR") && len(args) == 3:
		return resp.NewError(string(args[2]))
	case failpoint.Enabled && is(args[1], "FAILPOINT"):
		return failpoints(args[2:])
	case is(args[1], "SLEEP") && len(args) == 3:
		seconds, err := strconv.ParseFloat(string(args[2]), 64)
		if err != nil || math.IsNaN(seconds) {
			seconds = 0 // as in Redis
		}
		return s.sleep(seconds)
	}
	return errorf("unknown subcommand or wrong number of arguments for '%.128s'. Try DEBUG HELP.",
		args[1])
}

func (s *session) sleep(seconds float64) resp.Reply {
	defer s.markBlocked()()
	timer := time.NewTimer(time.Duration(min(max(seconds, 0), math.MaxInt32) * float64(time.Second)))
	defer timer.Stop()
	select {
	case <-timer.C:
		return resp.OK
	case <-s.ctx.Done():
		return command.ErrorReply(command.ErrClosed)
	}
}

func raft(s *session, args [][]byte) resp.Reply {
	defer s.markBlocked()()
	return s.server.engine.Raft(s.ctx, args)
}

// failpoints is DEBUG FAILPOINT [name action...], which only programs with failpoints have: it arms a
// point, or lists all with how often each was passed.
func failpoints(args [][]byte) resp.Reply {
	if len(args) > 0 {
		if err := failpoint.Arm(string(args[0]), string(bytes.Join(args[1:], []byte(" ")))); err != nil {
			return resp.NewError("ERR " + err.Error())
		}
		return resp.OK
	}
	var out []resp.Reply
	for _, p := range failpoint.List() {
		fallible := int64(0)
		if p.Fallible {
			fallible = 1
		}
		out = append(out, resp.NewArray([]resp.Reply{resp.NewBulkString(p.Name), resp.NewInt(fallible),
			resp.NewInt(int64(p.Hits)), resp.NewBulkString(p.Action)}))
	}
	return resp.NewArray(out)
}
