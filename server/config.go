package server

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"strconv"
	"strings"
	"sync"
	"time"

	"go.uber.org/zap/zapcore"

	"redoubt/fsm"
	"redoubt/internal/acl"
	"redoubt/internal/command"
	"redoubt/internal/glob"
	"redoubt/internal/resp"
	"redoubt/server/internal/blocking"
	"redoubt/server/internal/slowlog"
	"redoubt/wire"
)

// parameter is a name and a value of CONFIG GET. There are four kinds:
//   - Live parameters have an apply function, and change how this server works.
//   - Settings belong to the cluster: they are in its state, the same on all nodes, and last.
//   - Tuning parameters have a check only. They are remembered without effect, since Redoubt has nothing that
//     they tune.
//   - Fixed parameters tell how the server works, and can't be changed. Many are Redis's names for what is not there.
type parameter struct {
	name  string
	alias string // the name before Redis 7
	value string // in Redis's spelling
	isSet bool   // by CONFIG SET, since the start of the server
	// check brings a new value into Redis's spelling. It is nil for fixed parameters.
	check func(value string) (string, error)
	// apply puts a checked value into effect.
	apply func(value string)
	// set puts a checked value into the state of the cluster, instead of value.
	set func(s *session, value string) resp.Reply
	// setting: it is one of fsm.Settings.
	setting bool
	// immutable parameters can't be set in Redis either.
	immutable bool
	why       string // a fixed parameter has no other value
}

// parameters has all parameters.
type parameters struct {
	mu     sync.Mutex
	all    []*parameter
	byName map[string]*parameter // and by alias
}

var (
	errImmutable     = errors.New("can't set immutable config")
	errFixed         = errors.New("this server works with the present value only")
	errBoolValue     = errors.New("argument must be 'yes' or 'no'")
	errIntValue      = errors.New("argument couldn't be parsed into an integer")
	errDurationValue = errors.New("argument must be a duration such as 10s or 500ms")
	errMemoryValue   = errors.New("argument must be a memory value")

	errPercentile      = redisText("Invalid latency-tracking-info-percentiles parameters")
	errPercentileRange = errors.New("latency-tracking-info-percentiles parameters should sit between [0.0,100.0]")
)

func newParameters(s *Server) *parameters {
	p := &parameters{byName: map[string]*parameter{}}
	limits := bufferLimits(&s.limits.Pushed)
	p.all, p.byName[limits.name] = append(p.all, limits), limits
	for _, list := range [][]parameter{liveParameters(s), sourceParameters(s), settings(), fixedParameters(s), tuningParameters(), otherParameters(s)} {
		for _, param := range list {
			p.all = append(p.all, &param)
			p.byName[param.name] = &param
			if param.alias != "" {
				p.byName[param.alias] = &param
			}
		}
	}
	return p
}

// EvictionPolicies are the values of maxmemory-policy, in the order of Redis's errors.
var EvictionPolicies = []string{"volatile-lru", "volatile-lfu", "volatile-random", "volatile-ttl",
	"allkeys-lru", "allkeys-lfu", "allkeys-random", "noeviction"}

// liveParameters are those that change how this server works.
func liveParameters(s *Server) []parameter {
	number := func(name string, value, low, high int64, apply func(int64)) parameter {
		return parameter{name: name, value: strconv.FormatInt(value, 10),
			check: integer(low, high), apply: func(v string) { apply(mustInt(v)) }}
	}
	bulkMax := number("proto-max-bulk-len", s.limits.BulkMax.Load(), 0, 0, s.limits.BulkMax.Store)
	bulkMax.check = bytesBetween(BulkMaxMin, BulkMaxMax)
	maxClients := number("maxclients", s.maxClients.Load(), 0, 0, s.setMaxClients)
	maxClients.check = s.checkMaxClients
	busy := number("busy-reply-threshold", busyDefault, 0, math.MaxInt64, s.busyAfter.Store)
	busy.alias = "lua-time-limit"
	return []parameter{
		number("acllog-max-len", s.users.log.max.Load(), 0, math.MaxInt64, s.users.log.max.Store),
		{name: "protected-mode", check: boolean, apply: func(v string) { s.protected.Store(v == "yes") }},
		{name: "requirepass", check: password, set: setRequirePass},
		{name: "cluster-face", check: boolean, apply: func(v string) { s.clusterFace.Store(v == "yes") }},
		{name: "master-face", check: boolean, apply: func(v string) { s.masterFace.Store(v == "yes") }},
		{name: "sentinel-face", check: boolean, apply: func(v string) { s.sentinelFace.Store(v == "yes") }},
		number("latency-monitor-threshold", 0, 0, math.MaxInt64, func(ms int64) {
			s.latency.SetThreshold(ms)
			s.setAttention()
		}),
		{name: "latency-tracking", value: "yes", check: boolean, apply: func(v string) { s.latencyTracking.Store(v == "yes") }},
		{name: "latency-tracking-info-percentiles", value: percentilesDefault, check: checkPercentiles, apply: s.setPercentiles},
		{name: "max-staleness", check: duration, apply: func(v string) { s.engine.SetMaxStaleness(mustDuration(v)) }},
		{name: "loglevel", value: levelName(s.cfg.LogLevel.Level()), check: oneOf(levelNames...),
			apply: func(v string) { s.cfg.LogLevel.SetLevel(levels[v]) }},
		maxClients, bulkMax, busy,
		number("slowlog-log-slower-than", slowlog.ThresholdDefault, -1, math.MaxInt64, func(us int64) {
			s.slowLog.SetThreshold(us)
			s.setAttention()
		}),
		number("slowlog-max-len", slowlog.MaxDefault, 0, math.MaxInt64, s.slowLog.SetMax),
		number("tcp-keepalive", s.keepAlive.Load(), 0, math.MaxInt32, s.keepAlive.Store),
		{name: "tracking-max-lag", value: s.tracking.MaxLag().String(), check: duration,
			apply: func(v string) { s.tracking.SetMaxLag(mustDuration(v)) }},
		number("tracking-table-max-keys", s.tracking.KeysMax(), 0, math.MaxInt64, s.tracking.SetKeysMax),
		{name: "turn-grace", value: blocking.GraceDefault.String(), check: duration,
			apply: func(v string) { s.queues.SetGrace(mustDuration(v)) }},
		number("timeout", s.idleMax.Load(), 0, math.MaxInt32, s.idleMax.Store),
	}
}

// settings are the parameters of the cluster.
func settings() []parameter {
	setting := func(name, alias string, check func(string) (string, error)) parameter {
		return parameter{name: name, alias: alias, check: check, setting: true}
	}
	count, size := integer(0, math.MaxInt64), bytesBetween(0, math.MaxInt64)
	return []parameter{
		setting("appendfsync", "", fsyncMode),
		setting("hash-max-listpack-entries", "hash-max-ziplist-entries", count),
		setting("hash-max-listpack-value", "hash-max-ziplist-value", size),
		setting("hll-sparse-max-bytes", "", size),
		setting("lfu-decay-time", "", integer(0, math.MaxInt32)),
		setting("lfu-log-factor", "", integer(0, math.MaxInt32)),
		setting("list-max-listpack-size", "list-max-ziplist-size", integer(math.MinInt32, math.MaxInt32)),
		setting("lua-instruction-limit", "", integer(1000, instructionsMax)),
		setting("maxmemory", "", bytesBetween(0, math.MaxInt64)),
		setting("maxmemory-policy", "", oneOf(EvictionPolicies...)),
		setting("maxmemory-samples", "", integer(1, math.MaxInt32)),
		setting("notify-keyspace-events", "", eventClasses),
		setting("set-max-intset-entries", "", count),
		setting("set-max-listpack-entries", "", count),
		setting("set-max-listpack-value", "", count),
		setting("stream-node-max-bytes", "", size),
		setting("stream-node-max-entries", "", count),
		setting("zset-max-listpack-entries", "zset-max-ziplist-entries", count),
		setting("zset-max-listpack-value", "zset-max-ziplist-value", size),
	}
}

// instructionsMax is the highest lua-instruction-limit. A script needs some minutes for that many, and no
// node applies anything else meanwhile.
const instructionsMax = 10_000_000_000

// BulkMaxMin and BulkMaxMax are the limits of proto-max-bulk-len. The lower one is that of Redis. The upper
// one exists because a value is a log entry, of which a node keeps several copies in memory for a moment.
const (
	BulkMaxMin = 1 << 20
	BulkMaxMax = 512 << 20
)

// fixedParameters tell clients how the server works, in the terms of Redis.
func fixedParameters(s *Server) []parameter {
	host, port := splitAddr(s.cfg.Listen)
	secureHost, securePort := splitAddr(s.cfg.TLS.Listen)
	cluster := "no"
	if s.cfg.TLS.Migrate != nil {
		cluster = "yes"
	}
	fixed := func(name, value string) parameter { return parameter{name: name, value: value} }
	immutable := func(name, value string) parameter {
		return parameter{name: name, value: value, immutable: true}
	}
	return []parameter{
		immutable("aclfile", s.cfg.ACLFile),
		fixed("acl-pubsub-default", "resetchannels"),
		fixed("appendonly", "yes"),
		fixed("bind", cmp.Or(host, secureHost)),
		immutable("cluster-enabled", ""), // see configValue
		immutable("daemonize", "no"),
		immutable("databases", strconv.Itoa(fsm.Databases)),
		fixed("dir", s.cfg.DataDir),
		immutable("maxmemory-clients", strconv.FormatInt(s.limits.Budget.Size(), 10)),
		fixed("port", strconv.Itoa(port)),
		{name: "replicaof", alias: "slaveof", immutable: true},
		fixed("save", ""),
		fixed("tls-auth-clients", string(cmp.Or(s.cfg.TLS.Auth, wire.AuthYes))),
		fixed("tls-ca-cert-file", s.cfg.TLS.Files.CA),
		fixed("tls-cert-file", s.cfg.TLS.Files.Cert),
		fixed("tls-cluster", cluster),
		fixed("tls-key-file", s.cfg.TLS.Files.Key),
		fixed("tls-port", strconv.Itoa(securePort)),
		immutable("unixsocket", s.cfg.UnixSocket),
		immutable("unixsocketperm", cmp.Or(s.cfg.UnixSocketPerm, "0")),
	}
}

// configValue returns the present value of a parameter. Some values are not kept in the parameter.
func (s *Server) configValue(p *parameter) string {
	if p.setting {
		value, _ := command.SettingValue(s.engine.Settings(), p.name)
		return value
	}
	switch p.name {
	case "protected-mode":
		return yesOrNo(s.protected.Load())
	case "requirepass":
		if s.users.current.Load().Default().NoPass() {
			return ""
		}
		return passwordHidden
	case "replicaof":
		if f := s.following(); f.Active {
			host, port := splitAddr(f.Addr)
			return host + " " + strconv.Itoa(port)
		}
	case "loglevel":
		return levelName(s.cfg.LogLevel.Level())
	case "cluster-enabled", "cluster-face":
		return yesOrNo(s.clusterFace.Load())
	case "master-face":
		return yesOrNo(s.masterFace.Load())
	case "sentinel-face":
		return yesOrNo(s.sentinelFace.Load())
	case "max-staleness":
		return (time.Duration(s.engine.Status().MaxStalenessMS) * time.Millisecond).String()
	}
	return p.value
}

func configGet(s *session, args [][]byte) resp.Reply {
	p := s.server.config
	p.mu.Lock()
	defer p.mu.Unlock()
	pairs := []resp.Reply{}
	seen := map[string]bool{}
	add := func(name string, param *parameter) {
		if !seen[name] {
			seen[name] = true
			pairs = append(pairs, resp.NewBulkString(name),
				resp.NewBulkString(s.server.configValue(param)))
		}
	}
	for _, pattern := range args[2:] {
		if !bytes.ContainsAny(pattern, "[*?") {
			if param := p.byName[strings.ToLower(string(pattern))]; param != nil {
				add(string(pattern), param)
			}
			continue
		}
		for _, param := range p.all {
			for _, name := range []string{param.name, param.alias} {
				if name != "" && glob.Match(pattern, []byte(name), true) {
					add(name, param)
				}
			}
		}
	}
	return resp.NewMap(pairs)
}

func yesOrNo(b bool) string {
	if b {
		return "yes"
	}
	return "no"
}

// passwordHidden is what CONFIG GET shows instead of a password. The state has only its hash.
const passwordHidden = "(set)"

func password(value string) (string, error) {
	if value == passwordHidden {
		return "", errors.New("that is what CONFIG GET shows in place of a password")
	}
	return value, nil
}

// setRequirePass sets or removes the password of the default user of the cluster.
func setRequirePass(s *session, value string) resp.Reply {
	var proof *acl.PasswordHash
	if value != "" {
		p := acl.HashPassword([]byte(value))
		proof = &p
	}
	req := &fsm.Request{Calls: []fsm.Call{command.SetPasswordCall(false, proof)}, Client: uint64(s.id)}
	if err := s.executeForHandler(req); err != nil {
		return s.server.engineError(err)
	}
	return req.Replies[0]
}

// change is one pair of CONFIG SET.
type change struct {
	param *parameter
	name  string // as the client spells it
	value string
}

// configSet changes all of the given parameters, or none.
func configSet(s *session, args [][]byte) resp.Reply {
	p := s.server.config
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(args)%2 != 0 {
		return errSyntax
	}
	changes, refusal := p.parse(args[2:])
	if refusal.IsError() {
		return refusal
	}
	for i := range changes {
		c := &changes[i]
		if err := s.server.checkChange(c); err != nil {
			return configFailed(strings.ToLower(c.name), err)
		}
	}
	if refusal := s.setSettings(changes); refusal.IsError() {
		return refusal
	}
	for _, c := range changes {
		if c.param.set != nil {
			if refusal := c.param.set(s, c.value); refusal.IsError() {
				return refusal
			}
			continue
		}
		c.param.value, c.param.isSet = c.value, true
		if c.param.apply != nil {
			c.param.apply(c.value)
		}
	}
	return resp.OK
}

// owners says whether a call is a CONFIG SET of parameters that belong to the cluster, or to a node.
func (p *parameters) owners(args [][]byte) (cluster, node bool) {
	if len(args) < 3 || !is(args[0], "CONFIG") || !is(args[1], "SET") {
		return false, true
	}
	for i := 2; i < len(args); i += 2 {
		param := p.byName[strings.ToLower(string(args[i]))]
		ofCluster := param != nil && (param.setting || param.set != nil)
		cluster, node = cluster || ofCluster, node || !ofCluster
	}
	return cluster, node
}

// setSettings puts changes of the cluster's settings into the log.
func (s *session) setSettings(changes []change) resp.Reply {
	var pairs []string
	syncs := false // earlier writes may have to be synced
	for _, c := range changes {
		switch fsync := c.param.name == "appendfsync"; {
		case !c.param.setting:
		case fsync && s.server.engine.Settings().Version >= 2:
			syncs = c.value == "always"
			pairs = append(pairs, c.param.name, c.value)
		case fsync && c.value != "always":
			return configFailed(c.param.name, errors.New("some nodes run a version that syncs each write: upgrade them first"))
		case !fsync:
			pairs = append(pairs, c.param.name, c.value)
		}
	}
	if len(pairs) == 0 {
		return resp.Reply{}
	}
	req := &fsm.Request{Calls: []fsm.Call{command.SetConfigCall(false, pairs...)}}
	if err := s.executeForHandler(req); err != nil {
		return s.server.engineError(err)
	}
	if syncs && !req.Replies[0].IsError() {
		return s.awaitSync()
	}
	return req.Replies[0]
}

// syncMax is how long CONFIG SET appendfsync always waits for the disks.
const syncMax = 10 * time.Second

// awaitSync waits until a majority has synced all earlier writes.
func (s *session) awaitSync() resp.Reply {
	ctx, cancel := context.WithTimeout(s.ctx, syncMax)
	defer cancel()
	switch _, err := s.server.engine.WaitReplicas(ctx, 0); {
	case ctx.Err() != nil:
		return errorf("appendfsync is always from now on, but earlier writes may not be synced yet: send this again to wait for them")
	case err != nil:
		return s.server.engineError(err)
	}
	return resp.OK
}

// parse returns the changes that the arguments of CONFIG SET ask for.
func (p *parameters) parse(pairs [][]byte) (changes []change, refusal resp.Reply) {
	for ; len(pairs) > 0; pairs = pairs[2:] {
		c := change{name: string(pairs[0]), value: string(pairs[1])}
		if c.param = p.byName[strings.ToLower(c.name)]; c.param == nil {
			return nil, errorf("Unknown option or number of arguments for CONFIG SET - '%s'", c.name)
		}
		if c.param.immutable {
			return nil, configFailed(c.name, errImmutable)
		}
		for _, before := range changes {
			if strings.EqualFold(before.name, c.name) { // a parameter may be given by its name and by its alias; the last one counts
				return nil, configFailed(c.name, errors.New("duplicate parameter"))
			}
		}
		changes = append(changes, c)
	}
	return changes, resp.Reply{}
}

// checkChange checks the new value of a parameter. A fixed parameter may be set to the value that it has.
func (s *Server) checkChange(c *change) (err error) {
	if c.param.check != nil {
		c.value, err = c.param.check(c.value)
		return err
	}
	if !strings.EqualFold(c.value, s.configValue(c.param)) {
		if c.param.why != "" {
			return fmt.Errorf("%w: %s", errFixed, c.param.why)
		}
		return errFixed
	}
	c.value = c.param.value
	return nil
}

func configFailed(name string, err error) resp.Reply {
	return errorf("CONFIG SET failed (possibly related to argument '%s') - %s", name, err)
}

func configResetStat(s *session, _ [][]byte) resp.Reply {
	store := s.server.engine.Status().FSM
	s.server.stats.reset(&store)
	for _, r := range s.server.routes {
		r.stats.reset()
	}
	return resp.OK
}

func fsyncMode(value string) (string, error) {
	if strings.EqualFold(value, "no") {
		return "", errors.New("the log is always synced: use everysec or always")
	}
	return oneOf("everysec", "always")(value)
}

func boolean(value string) (string, error) {
	if v := strings.ToLower(value); v == "yes" || v == "no" {
		return v, nil
	}
	return "", errBoolValue
}

// duration checks a duration in the syntax of flags.
func duration(value string) (string, error) {
	d, err := time.ParseDuration(value)
	if err != nil || d < 0 || d%time.Millisecond != 0 {
		return "", errDurationValue
	}
	return d.String(), nil
}

// mustDuration parses what duration has returned.
func mustDuration(checked string) time.Duration {
	d, err := time.ParseDuration(checked)
	if err != nil {
		panic("server: a checked parameter is no duration: " + checked)
	}
	return d
}

func integer(low, high int64) func(string) (string, error) {
	return func(value string) (string, error) {
		n, ok := parseInt([]byte(value))
		if !ok {
			return "", errIntValue
		}
		return inRange(n, low, high)
	}
}

// bytesBetween returns a check for sizes with Redis's units: k is 1000 and kb 1024, and so on. Without digits a
// size is 0.
func bytesBetween(low, high int64) func(string) (string, error) {
	return func(value string) (string, error) {
		digits := strings.TrimRight(strings.ToLower(value), "kmgb")
		unit := map[string]int64{"": 1, "b": 1, "k": 1e3, "kb": 1 << 10, "m": 1e6, "mb": 1 << 20,
			"g": 1e9, "gb": 1 << 30}[strings.ToLower(value[len(digits):])]
		n, err := strconv.ParseUint("0"+digits, 10, 63)
		if err != nil || unit == 0 || int64(n) > math.MaxInt64/unit {
			return "", errMemoryValue
		}
		return inRange(int64(n)*unit, low, high)
	}
}

func inRange(n, low, high int64) (string, error) {
	if n < low || n > high {
		return "", fmt.Errorf("argument must be between %d and %d inclusive", low, high)
	}
	return strconv.FormatInt(n, 10), nil
}

// mustInt parses what integer or memory has returned.
func mustInt(checked string) int64 {
	n, err := strconv.ParseInt(checked, 10, 64)
	if err != nil {
		panic("server: a checked parameter is no integer: " + checked)
	}
	return n
}

// eventClasses checks Redis's letters for classes of events.
func eventClasses(value string) (string, error) {
	if _, ok := command.ParseEvents(value); !ok {
		return "", redisText("Invalid event class character. Use 'Ag$lshzxeKEtmdn'.")
	}
	return value, nil // CONFIG GET may show fewer letters
}

func oneOf(names ...string) func(string) (string, error) {
	return func(value string) (string, error) {
		for _, name := range names {
			if strings.EqualFold(name, value) {
				return name, nil
			}
		}
		return "", errors.New("argument(s) must be one of the following: " +
			strings.Join(names, ", "))
	}
}

// Redis's log levels and ours.
var (
	levelNames = []string{"debug", "verbose", "notice", "warning", "nothing"}
	levels     = map[string]zapcore.Level{"debug": zapcore.DebugLevel, "verbose": zapcore.DebugLevel,
		"notice": zapcore.InfoLevel, "warning": zapcore.WarnLevel, "nothing": zapcore.FatalLevel}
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
