package server

import (
	"cmp"
	"crypto/tls"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"

	"go.uber.org/zap"

	"redoubt/fsm"
	"redoubt/internal/command"
	"redoubt/internal/follow"
	"redoubt/internal/resp"
)

// REPLICAOF with the address of another server makes the cluster follow that. Package follow has the connection.

var (
	errSentinelFollows = resp.NewError("ERR REPLICAOF: a Sentinel can neither make this cluster follow a server nor end that, and neither can a transaction")
	alreadyFollows     = resp.NewSimple("OK Already connected to specified master")
)

// sourceLogin has the parameters with which this node connects to a source.
type sourceLogin struct {
	mu             sync.Mutex
	user, password string
	secure         bool
}

// sourceParameters are those of sourceLogin. They belong to the node, since the log must not have a password.
func sourceParameters(s *Server) []parameter {
	l := &s.sourceLogin
	locked := func(set func(value string)) func(string) {
		return func(value string) {
			l.mu.Lock()
			defer l.mu.Unlock()
			set(value)
		}
	}
	return []parameter{
		{name: "masterauth", value: l.password, check: anyText, apply: locked(func(v string) { l.password = v })},
		{name: "masteruser", value: l.user, check: anyText, apply: locked(func(v string) { l.user = v })},
		{name: "tls-replication", value: yesOrNo(l.secure), check: boolean, apply: locked(func(v string) { l.secure = v == "yes" })},
	}
}

func (s *Server) newFollower() *follow.Follower {
	s.sourceLogin = sourceLogin{user: s.cfg.MasterUser, password: s.cfg.MasterAuth, secure: s.cfg.TLS.Replication}
	return &follow.Follower{Node: s.nodeID, Engine: s.engine, Table: s.table, Login: s.loginAtSource, Log: s.log.Named("follow")}
}

func (s *Server) loginAtSource() follow.Login {
	l := &s.sourceLogin
	l.mu.Lock()
	defer l.mu.Unlock()
	login, addr := follow.Login{User: l.user, Password: l.password}, s.cfg.Advertise
	if l.secure {
		login.TLS, addr = cmp.Or(s.cfg.TLS.Source, &tls.Config{MinVersion: tls.VersionTLS12}), s.cfg.TLS.Advertise
	}
	if !s.hidesFollowing() { // a Sentinel would try for ever to make it a replica
		_, login.Port = splitAddr(addr)
	}
	return login
}

// following returns whom the cluster follows or has followed.
func (s *Server) following() *command.Following {
	return command.FollowingOf(s.engine.Settings().Following).AsOf(s.engine.TimeOfDay().UnixMilli())
}

// follows says whether the cluster follows a server.
func (s *Server) follows() bool { return s.engine.Settings().Following.Active }

// hidesFollowing says whether nodes keep their roles while the cluster follows, because clients depend on them.
func (s *Server) hidesFollowing() bool { return s.masterFace.Load() || s.clusterFace.Load() }

// saysFollowing says whether ROLE, HELLO and INFO call this node a replica of the source.
func (s *Server) saysFollowing() bool { return s.follows() && !s.hidesFollowing() }

// isSentinel says whether the client has the name that Sentinels give their connections, or sends REPLICAOF in a transaction, as they
// do also where they may have no name. Those of a source remember its replicas, and would have the cluster follow again after it
// has taken over.
func (s *session) isSentinel() bool {
	return len(s.multi.queue) > 0 || strings.HasPrefix(s.profile.name, "sentinel-") && strings.HasSuffix(s.profile.name, "-cmd")
}

// refuseSentinel refuses REPLICAOF of a Sentinel. The CLIENT KILL that comes with it has no effect either: it would come again every
// few seconds.
func (s *session) refuseSentinel() resp.Reply {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.profile.strays = true
	return errSentinelFollows
}

// isMember says whether some member of the cluster has an address, for whatever purpose.
func (s *session) isMember(host string, port int64) bool {
	addrs := []string{s.server.cfg.Listen, s.server.cfg.TLS.Listen}
	for _, m := range s.server.engine.Members() {
		addrs = append(addrs, m.ClientAddr, m.TLSAddr, m.RaftAddr, m.SentinelAddr, m.SentinelTLSAddr)
	}
	return slices.ContainsFunc(addrs, func(addr string) bool {
		var p peer
		p.host, p.port = splitAddr(addr)
		return p.host != "" && s.isAt(&p, host, port)
	})
}

// beginFollowing makes the cluster follow a server, if this node can. Otherwise a wrong address would stop all writes.
func (s *session) beginFollowing(host string, port int64) resp.Reply {
	server, addr := s.server, net.JoinHostPort(host, strconv.FormatInt(port, 10))
	if s.isSentinel() && !server.follows() {
		return s.refuseSentinel()
	}
	if err := server.follower.Check(s.ctx, addr); err != nil {
		return errorf("REPLICAOF: %s", command.Printable(err.Error()))
	}
	reply := s.logFollowing(command.FollowBeginCall(addr, server.nodeID, s.isSentinel()))
	switch {
	case reply.IsError():
		return reply
	case reply.IsNull():
		return s.refuseSentinel()
	case reply.Int == 0:
		return alreadyFollows
	}
	server.log.Warn("the cluster follows a server: it refuses writes, and that server's keys will replace its own", zap.String("source", addr))
	return resp.OK
}

// endFollowing ends following. The reply is null if the cluster follows nobody.
func (s *session) endFollowing() resp.Reply {
	if s.isSentinel() && s.server.follows() {
		return s.refuseSentinel()
	} else if s.isSentinel() {
		return resp.Nil
	}
	var goal follow.Goal
	if s.server.follows() {
		goal = s.server.follower.CatchUp(s.ctx)
	}
	reply := s.logFollowing(command.FollowEndCall()) // this node may not know yet that it does
	if reply.IsError() || reply.IsNull() {
		return reply
	}
	result := reply.Text
	switch taken := &s.server.following().Copy; {
	case len(taken.Masters) == 0:
	case goal.Missing(taken) < 0:
		result += "; the source has not said how far it is: its last writes may be missing"
	case goal.Missing(taken) > 0:
		result += fmt.Sprintf("; %d bytes of its last writes are missing", goal.Missing(taken))
	default:
		result += "; none of its writes is missing"
	}
	if above := s.server.aboveMaxMemory(); above > 0 {
		result += fmt.Sprintf("; the data is %d bytes above maxmemory, which applies from now on", above)
	}
	s.server.log.Warn("the cluster follows no server any more, and takes writes", zap.String("result", result))
	return resp.NewSimple("OK " + result)
}

// aboveMaxMemory returns by how many bytes the data set exceeds the limit, which does not apply while the cluster follows.
func (s *Server) aboveMaxMemory() int64 {
	limit := s.engine.Settings().Limit.MaxMemory
	if limit == 0 {
		return 0
	}
	return max(s.engine.Status().FSM.Memory.DataBytes-limit, 0)
}

func (s *session) logFollowing(call fsm.Call) resp.Reply {
	req := &fsm.Request{Calls: []fsm.Call{call}}
	if err := s.executeForHandler(req); err != nil {
		return s.server.engineError(err)
	}
	return req.Replies[0]
}

// roleFollowing is the reply to ROLE of a replica of the source.
func roleFollowing(f *command.Following) resp.Reply {
	host, port := splitAddr(f.Addr)
	state := cmp.Or(map[string]string{command.FollowingUp: "connected", command.FollowingLoads: "sync"}[f.State()], "connect")
	return resp.ArrayOf(resp.NewBulkString("slave"), resp.NewBulkString(host), resp.NewInt(int64(port)), resp.NewBulkString(state),
		resp.NewInt(f.Copy.Offset()))
}

// infoSource has Redis's fields of a replica.
func infoSource(t *infoText, f *command.Following) {
	host, port := splitAddr(f.Addr)
	up, silent := f.State() == command.FollowingUp, int64(-1)
	if f.Link.HeardAt != 0 {
		silent = max(t.server.engine.TimeOfDay().UnixMilli()-f.Link.HeardAt, 0) / 1000
	}
	t.line("role", "slave")
	t.line("master_host", host)
	t.line("master_port", port)
	if up {
		t.line("master_link_status", "up")
		t.line("master_last_io_seconds_ago", silent)
	} else {
		t.line("master_link_status", "down")
		t.line("master_last_io_seconds_ago", -1)
		t.line("master_link_down_since_seconds", silent)
	}
	t.line("master_sync_in_progress", oneIf(f.State() == command.FollowingLoads))
	t.lines(f.Copy.Offset(), "slave_read_repl_offset", "slave_repl_offset")
	if l := &f.Link; f.State() == command.FollowingLoads {
		t.line("master_sync_total_bytes", l.Total)
		t.line("master_sync_read_bytes", l.Read)
		t.line("master_sync_left_bytes", max(l.Total-l.Read, 0))
		t.line("master_sync_perc", fmt.Sprintf("%.2f", 100*float64(min(l.Read, l.Total))/float64(max(l.Total, 1))))
		t.line("master_sync_last_io_seconds_ago", silent)
	}
	t.line("slave_priority", 0) // no Sentinel promotes it
	t.lines(1, "slave_read_only", "replica_announced")
	t.line("connected_slaves", 0)
}

// infoFollowing has the fields that Redis lacks. They stay when following has ended.
func infoFollowing(t *infoText, f *command.Following) {
	if f.Addr == "" {
		return
	}
	latest := f.Latest()
	t.line("follow_source", f.Addr)
	t.line("follow_state", f.State())
	t.line("follow_problem", noFields.Replace(f.Link.Problem))
	t.line("follow_node", f.Node)
	t.line("follow_has_copy", oneIf(len(f.Copy.Masters) > 0))
	t.line("follow_loaded_keys", latest.Keys)
	t.line("follow_loaded_bytes", f.Link.Read)
	t.line("follow_offset", f.Copy.Offset())
	t.line("follow_behind_bytes", f.Behind())
	t.line("follow_lag_ms", f.LagMS())
	t.line("follow_above_maxmemory", t.server.aboveMaxMemory())
	t.line("follow_full_syncs", f.Loads)
	t.line("follow_partial_syncs", f.Resumed)
	for i, m := range latest.Masters {
		t.line("follow_master"+strconv.Itoa(i), fmt.Sprintf("addr=%s,replid=%s,offset=%d,slots=%s", m.Addr, m.ID, max(m.Offset, 0), m.Slots))
	}
	t.line("follow_left_out", latest.Lost)
	for i, what := range latest.Named {
		t.line("follow_left_out"+strconv.Itoa(i), noFields.Replace(what))
	}
}

// noFields keeps clients from taking a text for a list of fields, which some fail to parse.
var noFields = strings.NewReplacer("=", `\x3d`)
