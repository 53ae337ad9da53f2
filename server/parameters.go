package server

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"sync"
	"time"

	"redoubt"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"

	"redoubt/fsm"
	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/command"
	"redoubt/internal/redis/acl"
	"redoubt/internal/redis/resp"
	"redoubt/internal/settings/dynamic"
	"redoubt/internal/shard/admin"
	"redoubt/server/internal/admission/emulation"
	"redoubt/server/internal/memory/budget"
	"redoubt/server/internal/monitoring/recorder"
	"redoubt/server/internal/params"
	"redoubt/server/internal/remote/replicas"
	"redoubt/server/internal/remote/source"
	"redoubt/server/internal/syntax"
)

// EvictionPolicies are the values of maxmemory-policy, in the order of Redis's error message.
var EvictionPolicies = dynamic.EvictionPolicies

// newSettings returns the initial values of the dynamic settings. Only those with a field in Config appear here; the
// others are set through Config.Parameters.
func newSettings(cfg *Config, log *zap.Logger) dynamic.Values {
	v := dynamic.NewValues()
	dynamic.ClusterMode.Set(v, cfg.ClusterFace)
	dynamic.SplitKeys.Set(v, cfg.SplitKeys)
	dynamic.MasterMode.Set(v, cfg.MasterFace)
	dynamic.SentinelMode.Set(v, !cfg.NoSentinelFace)
	dynamic.ProtectedMode.Set(v, !cfg.Unprotected)
	dynamic.MaxClients.Set(v, int64(budget.LimitClients(cfg.MaxClients, cfg.ClientsPossible, log)))
	dynamic.ProtoMaxBulkLen.Set(v, cfg.ProtoMaxBulkLen)
	dynamic.TrackingMaxLag.Set(v, cmp.Or(cfg.TrackingMaxLag, dynamic.TrackingMaxLag.Default))
	dynamic.MasterUser.Set(v, cfg.MasterUser)
	dynamic.MasterAuth.Set(v, cfg.MasterAuth)
	dynamic.TLSReplication.Set(v, cfg.TLS.Replication)
	return v
}

// watchSettings pushes settings into the components that keep their own copy or must react to a change. A setting that
// is read with Get needs no entry.
func (s *Server) watchSettings() {
	v := s.settings
	dynamic.ClusterMode.Watch(v, s.modes.Cluster.Store)
	dynamic.SplitKeys.Watch(v, s.modes.SplitKeys.Store)
	dynamic.MasterMode.Watch(v, s.modes.Master.Store)
	dynamic.SentinelMode.Watch(v, s.modes.Sentinel.Store)
	dynamic.ProtectedMode.Watch(v, s.protection.On.Store)
	dynamic.ACLLogMaxLen.Watch(v, s.users.Denials.SetMaxLen)
	dynamic.TLSAuthClientsUser.Watch(v, s.users.SetCertificateField)
	dynamic.MaxClients.Watch(v, func(n int64) {
		s.clients.setMax(n)
		s.resources.Limits.Budget.SetSlots(n)
	})
	dynamic.IdleTimeout.Watch(v, s.clients.idleTimeout.Store)
	dynamic.TCPKeepAlive.Watch(v, s.acceptor.keepAlive.Store)
	dynamic.ProtoMaxBulkLen.Watch(v, s.resources.Limits.BulkMax.Store)
	dynamic.BusyReplyThreshold.Watch(v, s.gateway.busyAfter.Store)
	dynamic.TrackingMaxLag.Watch(v, s.tracking.SetMaxLag)
	dynamic.TrackingMaxKeys.Watch(v, s.tracking.SetKeysMax)
	dynamic.TurnGrace.Watch(v, s.queues.SetGrace)
}

// newParameters builds the CONFIG table. Every setting in package dynamic gets a row automatically; only those with an
// unusual check, or whose value is stored elsewhere, are mentioned here.
func (s *Server) newParameters() *params.Table {
	var members func() []nodeinfo.Member
	if s.engine != nil {
		members = func() []nodeinfo.Member { return s.engine.Status().Members }
	}
	replicated := func() fsm.Settings { return s.engine.Settings() }
	shards := admin.Operator{Cluster: s.engine.Shards()}
	declared := params.Declared(s.settings, replicated, map[*dynamic.Setting]params.Parameter{
		dynamic.MaxClients.Setting:         {Check: maxClientsCheck(s.cfg.ClientsPossible)},
		dynamic.LatencyPercentiles.Setting: {Check: recorder.CheckPercentiles},
		dynamic.ProtectedMode.Setting:      {Check: s.restricting(params.Bool, "no")},

		dynamic.RequirePass:     s.requirePass(),
		dynamic.ReplicaReadOnly: s.readOnlyParameter(),
		dynamic.PeerTLS:         s.peerTLSParameter(),
		dynamic.WriteFence:      params.Fence(replicated, members),
		dynamic.LogLevel: {
			Get:   func() string { return levelName(s.cfg.LogLevel.Level()) },
			Apply: func(v string) { s.cfg.LogLevel.SetLevel(levels[v]) },
		},
		dynamic.MaxStaleness: {
			Get: func() string {
				return fmt.Sprint(time.Duration(s.engine.Status().MaxStalenessMS) * time.Millisecond)
			},
			Apply: func(v string) { s.engine.SetMaxStaleness(params.MustDuration(v)) },
		},
		dynamic.LeaderPriority: {
			Get:   func() string { return fmt.Sprint(s.engine.Status().LeaderPriority) },
			Apply: func(v string) { s.engine.SetLeaderPriority(uint32(params.MustInt(v))) },
		},
		dynamic.Sharding: {
			Get: func() string { return params.YesNo(shards.Cluster.View() != nil) },
			Store: func(ctx context.Context, v string) resp.Reply {
				return admin.Reply(shards.SetSharding(ctx, v == "yes"))
			},
		},
		dynamic.MovePause: {
			Check: checkMovePause,
			Get:   func() string { return shards.Pause().String() },
			Store: func(ctx context.Context, v string) resp.Reply {
				return admin.Reply(shards.SetPause(ctx, params.MustDuration(v)))
			},
		},
	})
	return params.New(params.BufferLimits(&s.replicas.Limit, &s.resources.Limits.Pushed), declared,
		s.fixedParameters(), declaredParameters(&s.cfg), params.Tuning(), params.Unsupported(),
		saverParameters(s.saver()))
}

// fixedParameters returns read-only parameters that describe the server in Redis's terms.
func (s *Server) fixedParameters() []params.Parameter {
	host, port := syntax.SplitAddr(s.cfg.Listen)
	secureHost, securePort := syntax.SplitAddr(s.cfg.TLS.Listen)
	return []params.Parameter{
		params.Fixed("acl-pubsub-default", "resetchannels"),
		params.Fixed("appendonly", "yes"),
		params.Fixed("bind", cmp.Or(host, secureHost)),
		{Name: "cluster-enabled", Immutable: true, Get: func() string { return params.YesNo(s.modes.Cluster.Load()) }},
		params.Immutable("daemonize", "no"),
		params.Immutable("databases", strconv.Itoa(fsm.Databases)),
		params.Fixed("dir", s.cfg.DataDir),
		params.Immutable("maxmemory-clients", strconv.FormatInt(s.resources.Limits.Budget.Size(), 10)),
		params.Fixed("port", strconv.Itoa(port)),
		{Name: "replicaof", Alias: "slaveof", Immutable: true, Get: s.source.ReplicaOf},
		params.Fixed("save", ""),
		params.Fixed("tls-cluster", params.YesNo(s.cfg.TLS.Migrate != nil)),
		params.Fixed("tls-port", strconv.Itoa(securePort)),
	}
}

// maxClientsCheck returns the check of maxclients. possible is Config.ClientsPossible.
func maxClientsCheck(possible int) func(string) (string, error) {
	return func(value string) (string, error) {
		n, err := params.Int(dynamic.MaxClients.Min, dynamic.MaxClients.Max)(value)
		if err == nil && possible > 0 && params.MustInt(n) > int64(possible) {
			return "",
				params.RedisError(fmt.Sprintf("The operating system is not able to handle the specified number of "+
					"clients, try with %d", possible))
		}
		return n, err
	}
}

// requirePass returns the parameter that sets or removes the password of the cluster's default user.
func (s *Server) requirePass() params.Parameter {
	return params.Parameter{
		Check: s.restricting(checkPassword, ""),
		Get: func() string {
			if s.users.Current().Default().NoPass() {
				return ""
			}
			return passwordHidden
		},
		Call: func(value string) fsm.Call {
			if value == "" {
				return command.SetPasswordCall(false, nil)
			}
			hash := acl.HashPassword([]byte(value))
			return command.SetPasswordCall(false, &hash)
		},
	}
}

// BulkMaxMin and BulkMaxMax bound proto-max-bulk-len: 1 MiB and 512 MiB.
const (
	BulkMaxMin = dynamic.BulkMaxMin
	BulkMaxMax = dynamic.BulkMaxMax
)

// passwordHidden is what CONFIG GET shows instead of a password. Only the hash is stored.
const passwordHidden = "(set)"

func checkPassword(value string) (string, error) {
	if value == passwordHidden {
		return "", errors.New("that is what CONFIG GET shows in place of a password")
	}
	return value, nil
}

// levels maps Redis's log levels to zap's.
var levels = map[string]zapcore.Level{
	"debug": zapcore.DebugLevel, "verbose": zapcore.DebugLevel,
	"notice": zapcore.InfoLevel, "warning": zapcore.WarnLevel, "nothing": zapcore.FatalLevel,
}

func levelName(level zapcore.Level) string {
	switch {
	case level <= zapcore.DebugLevel:
		return "debug"
	case level == zapcore.InfoLevel:
		return "notice"
	case level <= zapcore.ErrorLevel:
		return "warning"
	}
	return "nothing"
}

var errVoterReadOnly = errors.New(
	"this node is a voter, and forwards writes to the leader: only a learner can refuse them")

// readOnlyParameter connects replica-read-only to the engine.
func (s *Server) readOnlyParameter() params.Parameter {
	engine := s.engine
	// A voter accepts writes regardless of this setting. That only matches Redis if the voter is always the master.
	mayFollow := func() bool {
		if s.engine == nil {
			return false
		}
		voters := slices.DeleteFunc(slices.Clone(s.engine.Status().Members), func(m nodeinfo.Member) bool {
			return !m.Voter
		})
		return len(voters) > 1 && slices.ContainsFunc(voters, func(m nodeinfo.Member) bool { return m.Self })
	}
	return params.Parameter{
		Get: func() string {
			set, _ := engine.ReplicaReadOnly()
			return params.YesNo(set && !mayFollow())
		},
		Check: func(value string) (string, error) {
			value, err := params.Bool(value)
			if value == "yes" && mayFollow() {
				return "", errVoterReadOnly
			}
			return value, err
		},
		Apply: func(value string) {
			engine.SetReplicaReadOnly(value == "yes")
			if _, refuses := engine.ReplicaReadOnly(); refuses {
				// Disconnect relayed clients, or the nodes that serve them would keep accepting their writes.
				s.clients.eachUnplaced(func(conn net.Conn) { _ = conn.Close() })
			}
		},
	}
}

// movePauseMax is the highest move-pause.
const movePauseMax = time.Hour

func checkMovePause(value string) (string, error) {
	value, err := params.Duration(value)
	if err != nil {
		return "", err
	}
	pause := params.MustDuration(value)
	if pause < time.Millisecond || pause > movePauseMax {
		return "", errors.New("argument must be between 1ms and 1h")
	}
	return value, nil
}

var errPeerTLSRestart = errors.New("turning TLS between nodes on or off takes a restart")

// peerTLSParameter connects peer-tls to the engine.
func (s *Server) peerTLSParameter() params.Parameter {
	current := s.engine.PeerTLS
	return params.Parameter{
		Get: func() string { return string(current()) },
		Check: func(value string) (string, error) {
			mode, err := params.OneOf(dynamic.PeerTLS.Choices...)(value)
			if err == nil && (redoubt.PeerTLS(mode) == redoubt.TLSOff) != (current() == redoubt.TLSOff) {
				return "", errPeerTLSRestart
			}
			if err == nil && redoubt.PeerTLS(mode) != redoubt.TLSRequire {
				err = s.cfg.PlaintextRefusal
			}
			return mode, err
		},
		Apply: func(value string) { s.engine.SetPeerTLS(redoubt.PeerTLS(value)) },
	}
}

// detachedParameters returns the parameters of a server that has no node. They can be described and checked, but not
// applied.
var detachedParameters = sync.OnceValue(func() *params.Table {
	s := &Server{
		engine: waitingEngine{}, source: &source.Source{}, replicas: &replicas.Feed{}, modes: &emulation.Modes{},
	}
	s.resources = newResources(&s.cfg, nil, zap.NewNop())
	return s.newParameters()
})

// DescribeParameter returns the canonical name of a CONFIG parameter, or "" if it is unknown, and whether setting it
// has any effect. For a fixed parameter, whyFixed may explain why it cannot change.
func DescribeParameter(name string) (present string, hasEffect bool, whyFixed string) {
	return detachedParameters().Describe(name)
}

// replacingFlags maps Redis parameters to the flags that replace them in a settings file.
var replacingFlags = map[string]string{"port": "listen", "bind": "listen", "tls-port": "tls-listen", "dir": "data-dir"}

// CheckParameter reports whether a CONFIG parameter exists, and validates a settings file's value for it.
func CheckParameter(name, value string) (known bool, err error) {
	table := detachedParameters()
	name, _, _ = table.Describe(name)
	switch {
	case name == "":
		return false, nil
	case replacingFlags[name] != "":
		return true, fmt.Errorf("write %s instead", replacingFlags[name])
	case name == "move-pause":
		return true, errors.New("send CONFIG SET move-pause to a running node instead: the home shard remembers it")
	case name != "replicaof":
		return true, table.CheckLine(name, value)
	case value != "":
		return true, errors.New("send REPLICAOF to a running node instead: the cluster remembers whom it follows")
	}
	return true, nil
}

// TakesLines reports whether several lines of a settings file may set a parameter together.
func TakesLines(name string) bool { return name == "client-output-buffer-limit" || name == "save" }
