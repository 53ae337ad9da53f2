package server

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"strconv"
	"sync"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"

	"redoubt/fsm"
	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/command"
	"redoubt/internal/redis/acl"
	"redoubt/server/internal/admission/access"
	"redoubt/server/internal/admission/faces"
	"redoubt/server/internal/admission/protected"
	"redoubt/server/internal/keywatch/blocking"
	"redoubt/server/internal/keywatch/tracking"
	"redoubt/server/internal/monitoring/latency"
	"redoubt/server/internal/monitoring/recorder"
	"redoubt/server/internal/monitoring/slowlog"
	"redoubt/server/internal/params"
	"redoubt/server/internal/remote/replicas"
	"redoubt/server/internal/remote/source"
	"redoubt/server/internal/syntax"
)

// EvictionPolicies are the values of maxmemory-policy, in the order in which the errors of Redis list them.
var EvictionPolicies = params.EvictionPolicies

// newParameters builds the table of CONFIG, and binds each parameter to the part of the server that it controls.
func (s *Server) newParameters() *params.Table {
	var members func() []nodeinfo.Member
	if s.engine != nil {
		members = func() []nodeinfo.Member { return s.engine.Status().Members }
	}
	settings := func() fsm.Settings { return s.engine.Settings() }
	return params.New(params.BufferLimits(&s.replicas.Limit, &s.resources.Limits.Pushed), s.liveParameters(),
		s.placementParameters(), commandLogParameters(s.recorder), s.replicas.Parameters(),
		s.source.Parameters(), []params.Parameter{s.peerTLSParameter(), params.Fence(settings, members)},
		params.Settings(settings), s.shardParameters(), s.fixedParameters(),
		declaredParameters(&s.cfg), params.Tuning(), params.Unsupported())
}

// liveParameters returns the parameters that change how this server works.
func (s *Server) liveParameters() []params.Parameter {
	rec := s.recorder
	limits := &s.resources.Limits
	level := s.cfg.LogLevel
	duration := func(name string, value time.Duration, apply func(time.Duration)) params.Parameter {
		return params.Parameter{
			Name:  name,
			Value: value.String(),
			Check: params.Duration,
			Apply: func(v string) { apply(params.MustDuration(v)) },
		}
	}
	bulkMax := params.Number("proto-max-bulk-len", limits.BulkMax.Load(), 0, 0, limits.BulkMax.Store)
	bulkMax.Check = params.Bytes(BulkMaxMin, BulkMaxMax)
	maxClients := params.Number("maxclients", s.clients.max.Load(), 0, 0, s.clients.setMax)
	maxClients.Check = maxClientsCheck(s.cfg.ClientsPossible)
	busy := params.Number("busy-reply-threshold", busyDefault, 0, math.MaxInt64, s.gateway.busyAfter.Store)
	busy.Alias = "lua-time-limit"
	staleness := duration("max-staleness", 0, func(d time.Duration) { s.engine.SetMaxStaleness(d) })
	staleness.Get = func() string {
		return (time.Duration(s.engine.Status().MaxStalenessMS) * time.Millisecond).String()
	}
	return []params.Parameter{
		params.Number("acllog-max-len", access.DefaultLogLen, 0, math.MaxInt64, s.users.Denials.SetMaxLen),
		params.Switch("audit-log", &rec.Audit.On),
		params.Number("search-timeout", 0, 0, math.MaxInt64, func(ms int64) { s.execution.SearchTimeout.Store(ms) }),
		params.Switch("protected-mode", &s.protection.On),
		requirePass(s.users),
		{
			Name:  "tls-auth-clients-user",
			Value: "off",
			Check: params.OneOf("CN", "URI", "off"),
			Apply: s.users.SetCertificateField,
		},
		params.Switch("cluster-face", &s.modes.Cluster),
		params.Switch("split-keys", &s.modes.SplitKeys),
		params.Switch("master-face", &s.modes.Master),
		params.Switch("sentinel-face", &s.modes.Sentinel),
		params.Number("latency-monitor-threshold", latency.ThresholdDefault, 0, math.MaxInt64, func(ms int64) {
			rec.Latency.SetThreshold(ms)
			rec.UpdateThreshold()
		}),
		params.Switch("latency-tracking", &rec.LatencyTracking),
		{
			Name:  "latency-tracking-info-percentiles",
			Value: recorder.PercentilesDefault,
			Check: recorder.CheckPercentiles,
			Apply: rec.SetPercentiles,
		},
		staleness,
		{
			Name:  "loglevel",
			Check: params.OneOf(levelNames...),
			Get:   func() string { return levelName(level.Level()) },
			Apply: func(v string) { level.SetLevel(levels[v]) },
		},
		maxClients, bulkMax, busy,
		params.Number("tcp-keepalive", keepAliveDefault, 0, math.MaxInt32, s.acceptor.keepAlive.Store),
		duration("tracking-max-lag", s.tracking.MaxLag(), s.tracking.SetMaxLag),
		params.Number("tracking-table-max-keys", s.tracking.KeysMax(), 0, math.MaxInt64, s.tracking.SetKeysMax),
		duration("turn-grace", blocking.GraceDefault, s.queues.SetGrace),
		params.Number("timeout", 0, 0, math.MaxInt32, s.clients.idleTimeout.Store),
	}
}

// commandLogParameters configure the logs of COMMANDLOG. Those of the slow log have the names of both Redis and Valkey.
func commandLogParameters(rec *recorder.Recorder) []params.Parameter {
	slower := params.Number("slowlog-log-slower-than", slowlog.ThresholdDefault, -1, math.MaxInt64, func(us int64) {
		rec.SlowLog.SetThreshold(us)
		rec.UpdateThreshold()
	})
	length := params.Number("slowlog-max-len", slowlog.MaxDefault, 0, math.MaxInt64, rec.SlowLog.SetMax)
	slower.Alias = "commandlog-execution-slower-than"
	length.Alias = "commandlog-slow-execution-max-len"
	return []params.Parameter{
		slower, length,
		params.Number("commandlog-wait-slower-than", slowlog.WaitDefault, -1, math.MaxInt64, func(us int64) {
			rec.SlowWaits.SetThreshold(us)
			rec.UpdateThreshold()
		}),
		params.Number("commandlog-slow-wait-max-len", slowlog.MaxDefault, 0, math.MaxInt64, rec.SlowWaits.SetMax),
		params.Number("commandlog-request-larger-than", slowlog.BytesDefault, -1, math.MaxInt64,
			rec.LargeRequests.SetThreshold),
		params.Number("commandlog-large-request-max-len", slowlog.MaxDefault, 0, math.MaxInt64,
			rec.LargeRequests.SetMax),
		params.Number("commandlog-reply-larger-than", slowlog.BytesDefault, -1, math.MaxInt64,
			rec.LargeReplies.SetThreshold),
		params.Number("commandlog-large-reply-max-len", slowlog.MaxDefault, 0, math.MaxInt64, rec.LargeReplies.SetMax),
	}
}

// fixedParameters tell clients how the server works, in the terms of Redis.
func (s *Server) fixedParameters() []params.Parameter {
	host, port := syntax.SplitAddr(s.cfg.Listen)
	secureHost, securePort := syntax.SplitAddr(s.cfg.TLS.Listen)
	fixed := func(name, value string) params.Parameter { return params.Parameter{Name: name, Value: value} }
	immutable := func(name, value string) params.Parameter {
		return params.Parameter{Name: name, Value: value, Immutable: true}
	}
	return []params.Parameter{
		fixed("acl-pubsub-default", "resetchannels"),
		fixed("appendonly", "yes"),
		fixed("bind", cmp.Or(host, secureHost)),
		{Name: "cluster-enabled", Immutable: true, Get: func() string { return params.YesNo(s.modes.Cluster.Load()) }},
		immutable("daemonize", "no"),
		immutable("databases", strconv.Itoa(fsm.Databases)),
		fixed("dir", s.cfg.DataDir),
		immutable("maxmemory-clients", strconv.FormatInt(s.resources.Limits.Budget.Size(), 10)),
		fixed("port", strconv.Itoa(port)),
		{Name: "replicaof", Alias: "slaveof", Immutable: true, Get: s.source.ReplicaOf},
		fixed("save", ""),
		fixed("tls-cluster", params.YesNo(s.cfg.TLS.Migrate != nil)),
		fixed("tls-port", strconv.Itoa(securePort)),
	}
}

// maxClientsCheck returns the check of maxclients. possible is Config.ClientsPossible.
func maxClientsCheck(possible int) func(string) (string, error) {
	return func(value string) (string, error) {
		n, err := params.Int(1, math.MaxUint32)(value)
		if err == nil && possible > 0 && params.MustInt(n) > int64(possible) {
			return "",
				params.RedisError(fmt.Sprintf("The operating system is not able to handle the specified number of "+
					"clients, try with %d", possible))
		}
		return n, err
	}
}

// requirePass returns the parameter that sets or removes the password of the cluster's default user.
func requirePass(users *access.Users) params.Parameter {
	return params.Parameter{
		Name:  "requirepass",
		Check: checkPassword,
		Get: func() string {
			if users.Current().Default().NoPass() {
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

// BulkMaxMin and BulkMaxMax are the limits of proto-max-bulk-len. The lower one is that of Redis. The upper
// one exists because a value is a log entry, of which a node keeps several copies in memory for a moment.
const (
	BulkMaxMin = 1 << 20
	BulkMaxMax = 512 << 20
)

// passwordHidden is what CONFIG GET shows instead of a password. The state has only its hash.
const passwordHidden = "(set)"

func checkPassword(value string) (string, error) {
	if value == passwordHidden {
		return "", errors.New("that is what CONFIG GET shows in place of a password")
	}
	return value, nil
}

// The log levels of Redis, and the levels of zap that they map to.
var (
	levelNames = []string{"debug", "verbose", "notice", "warning", "nothing"}
	levels     = map[string]zapcore.Level{
		"debug": zapcore.DebugLevel, "verbose": zapcore.DebugLevel,
		"notice": zapcore.InfoLevel, "warning": zapcore.WarnLevel, "nothing": zapcore.FatalLevel,
	}
)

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

// detachedParameters returns the parameters of a server that has no node. They can be described and checked, but not
// applied.
var detachedParameters = sync.OnceValue(func() *params.Table {
	s := &Server{
		extensions: noExtensions{},
		cfg:        Config{LogLevel: zap.NewAtomicLevel()},
		clients:    &registry{},
		acceptor:   &acceptor{},
		recorder:   &recorder.Recorder{},
		source:     &source.Source{},
		replicas:   &replicas.Feed{},
		tracking:   tracking.New(0, nil, nil),
		gateway:    &gateway{},
		users:      &access.Users{},
		modes:      &faces.Modes{},
		protection: &protected.Mode{},
	}
	s.resources = newResources(&s.cfg, nil, zap.NewNop())
	return s.newParameters()
})

// DescribeParameter returns the current name of a parameter of CONFIG SET, or "" if it is unknown, and whether the
// parameter changes how the server works. For a parameter that has to keep its value it may return the reason.
func DescribeParameter(name string) (present string, hasEffect bool, whyFixed string) {
	return detachedParameters().Describe(name)
}

// replacingFlags has the flags that replace parameters of Redis in a settings file.
var replacingFlags = map[string]string{"port": "listen", "bind": "listen", "tls-port": "tls-listen", "dir": "data-dir"}

// CheckParameter reports whether CONFIG SET knows a parameter, and what is wrong with a value in a settings file.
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

// busyDefault is Redis's busy-reply-threshold, in milliseconds.
const busyDefault = 5000
