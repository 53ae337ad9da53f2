// Package source configures and reports on the external Redis server that the cluster follows after REPLICAOF. Package
// follow manages the connection to that server.
package source

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"strconv"
	"time"

	"go.uber.org/zap"

	"redoubt/fsm"
	"redoubt/internal/command"
	"redoubt/internal/command/following"
	"redoubt/internal/interop/follow"
	"redoubt/internal/redis/resp"
	"redoubt/internal/settings/dynamic"
	"redoubt/internal/system/dial"
	"redoubt/internal/system/network"
	"redoubt/server/internal/admission/emulation"
	"redoubt/server/internal/syntax"
)

// Engine is the part of the node that a Source needs.
type Engine interface {
	follow.Engine
	TimeOfDay() time.Time
}

// Config configures a Source.
type Config struct {
	Engine  Engine
	NodeID  uint64
	Table   *command.Table
	Modes   *emulation.Modes
	Log     *zap.Logger
	Network network.Network

	Advertise, AdvertiseTLS string      // the addresses of this node for clients
	TLS                     *tls.Config // for the connection to the source; nil trusts what the system trusts

	Settings dynamic.Values
}

// Source is the server that the cluster follows or has followed. It is safe for concurrent use.
type Source struct {
	cfg      Config
	Follower *follow.Follower
}

// New returns a source whose Follower is not running yet.
func New(cfg Config) *Source {
	s := &Source{cfg: cfg}
	s.Follower = &follow.Follower{
		Node:   cfg.NodeID,
		Engine: cfg.Engine,
		Table:  cfg.Table,
		Login:  s.login,
		Log:    cfg.Log.Named("follow"),
		Dialer: dial.Dialer{Network: cfg.Network},
	}
	return s
}

// login returns how this node connects to the source.
func (s *Source) login() follow.Login {
	settings := s.cfg.Settings
	login := follow.Login{User: dynamic.MasterUser.Get(settings), Password: dynamic.MasterAuth.Get(settings)}
	addr := s.cfg.Advertise
	if dynamic.TLSReplication.Get(settings) {
		login.TLS = cmp.Or(s.cfg.TLS, &tls.Config{MinVersion: tls.VersionTLS12})
		addr = s.cfg.AdvertiseTLS
	}
	if !s.Hidden() { // a Sentinel that knew the port would keep trying to make this node a replica
		_, login.Port = syntax.SplitAddr(addr)
	}
	return login
}

// Status returns the current or most recent source, and the replication progress.
func (s *Source) Status() *following.Following {
	return following.RecordOf(s.cfg.Engine.Settings().Following).AsOf(s.cfg.Engine.TimeOfDay().UnixMilli())
}

// Active reports whether the cluster follows a server.
func (s *Source) Active() bool { return s.cfg.Engine.Settings().Following.Active }

// Hidden reports whether the nodes keep their roles while the cluster follows, because clients depend on the roles.
func (s *Source) Hidden() bool { return s.cfg.Modes.Master.Load() || s.cfg.Modes.Cluster.Load() }

// Shown reports whether ROLE, HELLO and INFO call this node a replica of the source.
func (s *Source) Shown() bool { return s.Active() && !s.Hidden() }

// ReplicaOf returns the value of the parameter replicaof.
func (s *Source) ReplicaOf() string {
	if f := s.Status(); f.Active {
		host, port := syntax.SplitAddr(f.Addr)
		return host + " " + strconv.Itoa(port)
	}
	return ""
}

// AboveMaxMemory returns by how many bytes the data set exceeds maxmemory, which is not enforced while the cluster
// follows.
func (s *Source) AboveMaxMemory() int64 {
	limit := s.cfg.Engine.Settings().Limit.MaxMemory
	if limit == 0 {
		return 0
	}
	return max(s.cfg.Engine.Status().FSM.Memory.DataBytes-limit, 0)
}

// End catches up with the source and stops following it. Unless force is set, it fails rather than lose any of the
// source's writes. execute logs a call. The reply states whether writes are missing, and is null if the cluster was not
// following a server.
func (s *Source) End(ctx context.Context, force bool, execute func(fsm.Call) resp.Reply) resp.Reply {
	// No node has turn 0, so the call has no effect but to bring this node's state up to date.
	if reply := execute(following.ReportCall(0, following.Link{})); reply.IsError() &&
		reply.Cause != resp.CauseTurnOver {
		return reply
	}
	var goal follow.Goal
	var risk error
	switch f := s.Status(); {
	case !f.Active:
		return resp.Nil
	case f.Halted:
		risk = errors.New("following had halted")
	case len(f.Copy.Masters) > 0:
		goal, risk = s.Follower.CatchUp(ctx)
		if risk != nil && !force {
			return syntax.Errorf("REPLICAOF NO ONE: %s. The cluster is still following. REPLICAOF NO ONE "+
				"FORCE cuts over in any case, and may lose writes", following.Printable(risk.Error()))
		}
	}
	if copied := s.Status().Copy; copied.Lost > 0 && !force {
		return syntax.Errorf("REPLICAOF NO ONE: %d keys or commands were left out, which INFO replication names. The "+
			"cluster is still following. REPLICAOF NO ONE FORCE cuts over without them", copied.Lost)
	}
	reply := execute(following.EndCall())
	if reply.IsError() || reply.IsNull() {
		return reply
	}
	result := reply.Text
	switch copied := &s.Status().Copy; {
	case len(copied.Masters) == 0:
	case goal.Missing(copied) > 0:
		result += fmt.Sprintf("; %d bytes of its last writes are missing", goal.Missing(copied))
	case risk != nil:
		result += "; its last writes may be missing: " + following.Printable(risk.Error())
	case goal.Missing(copied) < 0:
		result += "; its last writes may be missing: a full sync has ended meanwhile"
	case goal.Unfenced() != "":
		result += "; any later write to it will be missing: " + following.Printable(goal.Unfenced())
	case copied.Lost > 0:
		result += "; none of its other writes is missing"
	default:
		result += "; none of its writes is missing"
	}
	if above := s.AboveMaxMemory(); above > 0 {
		result += fmt.Sprintf("; the data is %d bytes above maxmemory, which applies from now on", above)
	}
	s.cfg.Log.Warn("the cluster has stopped following, and accepts writes", zap.String("result", result))
	return resp.NewSimple("OK " + result)
}
