package redisconf

import (
	"cmp"
	"path"
	"slices"
	"strconv"
	"strings"

	"redoubt/server"
)

const (
	bufferLimit = "client-output-buffer-limit"
	tunes       = "it tunes what a node does not have, or asks for what it does anyway"
)

// unneeded holds patterns for the names of settings that a node does not need, whatever their value.
var unneeded = []struct{ why, patterns string }{
	{
		"every write is in the log of the node before it is answered",
		"save append* aof* auto-aof-* no-appendfsync-* rdb* dbfilename stop-writes-on-bgsave-error shutdown-* " +
			"key-load-delay",
	},
	{
		"nodes replicate and elect their leader by Raft",
		"repl-* replica-* slave-* min-replicas-* min-slaves-* master* primary* dual-channel-* cluster-* " +
			"slot-migration-* tls-replication propagation-*",
	},
	{
		"a node stays in the foreground and logs to standard error, for systemd or a container",
		"daemonize supervised pidfile logfile syslog-* log-timestamp-format always-show-logo set-proc-title " +
			"proc-title-* crash-* hide-user-data-from-log",
	},
	{
		tunes,
		"active-defrag-* io-threads* events-per-io-thread prefetch-* lookahead lazyfree-* lua-replicate-commands " +
			"list-max-ziplist-entries list-max-ziplist-value hash-seed extended-redis-compatibility " +
			"tls-auto-reload-interval tls-dh-params-file vm-* gopher-enabled",
	},
}

func whyNotNeeded(name string) string {
	for _, u := range unneeded {
		for pattern := range strings.FieldsSeq(u.patterns) {
			if matches, _ := path.Match(pattern, name); matches {
				return u.why
			}
		}
	}
	return ""
}

// missing holds advice for each setting that a node lacks.
var missing = map[string]string{
	"loadmodule":        "there are no modules",
	"replicaof":         "further nodes start with join; REPLICAOF follows a Redis until the move is done",
	"sentinel":          "the nodes elect their leader, and answer clients of Sentinel themselves",
	"maxmemory-clients": "here this name also counts the copies of writes, and has a default that fits the machine",
	"unixsocketgroup":   "the socket gets the group of the node",
	"tls-ciphers":       "a node takes the ciphers that Go regards as safe",
	"tls-ciphersuites":  "a node takes the ciphers that Go regards as safe",
}

// remarks holds notes on settings whose meaning differs slightly from Redis's.
var remarks = map[string]string{"maxmemory": "it bounds the data, in memory or on disk; cache-bytes bounds the memory"}

// single translates a line that does not depend on others.
func (c *converter) single(l *line) {
	name, class, _ := strings.Cut(l.key, " ")
	if c.translated(l, name, strings.ToLower(l.Value())) {
		return
	}
	present, hasEffect, whyFixed := server.DescribeParameter(name)
	_, wrong := server.CheckParameter(name, l.Value())
	switch why := whyNotNeeded(name); {
	case name == "replica-read-only": // nearly every redis.conf sets it, and the converted file is for a voter
		l.notNeeded("followers forward writes to the leader; only a learner can refuse them")
	case hasEffect && why != "" && (strings.HasPrefix(name, "repl-") || strings.HasPrefix(name, "min-")):
		l.notNeeded(why) // they concern the replicas of the old server, and may have fenced it
	case hasEffect && wrong != nil:
		l.noEquivalent(wrong.Error())
	case name == bufferLimit && class != "" && class != "pubsub":
		l.notNeeded("ordinary clients wait, and the limit of replicas follows from maxmemory-clients")
	case hasEffect && len(l.Words) > 1:
		c.same(name+" "+l.Value(), "", l)
	case hasEffect:
		c.same(setting(name, l.Value()), remarks[name], l)
	case why != "":
		l.notNeeded(why)
	case present != "" && wrong == nil:
		l.notNeeded(tunes)
	case present != "":
		l.noEquivalent(cmp.Or(missing[name], whyFixed, wrong.Error()))
	default:
		l.noEquivalent(cmp.Or(missing[name], "it is not known here"))
	}
}

// translated handles the settings that are flags here, or have other names or values. It returns false for all others.
func (c *converter) translated(l *line, name, value string) bool {
	switch name {
	case "tls-cert-file", "tls-key-file", "tls-ca-cert-file":
		c.same(setting(name, c.path(l.Value())), "", l)
	case "unixsocket":
		c.same(setting(name, c.path(l.Value())), "a node that starts takes it over, also from a Redis that runs", l)
	case "unixsocketperm":
		if mode, err := strconv.ParseUint(value, 8, 32); err != nil || mode > 0o777 {
			l.blocks("rights such as 770 are expected")
		}
		c.same(setting(name, value), "", l)
	case "protected-mode":
		c.oneOf(l, name, value, "yes", "no")
	case "tls-auth-clients":
		c.oneOf(l, name, value, "yes", "no", "optional")
	case "cluster-enabled":
		c.oneOf(l, "cluster-face", value, "yes", "no")
	case "masterauth", "masteruser":
		l.notNeeded(whyNotNeeded(name))
	case "tls-port":
		l.notNeeded("it asks for no port")
	case "tls-cluster":
		l.notNeeded("peer-tls protects the connections between nodes; here this name is for MIGRATE")
	case "databases":
		if n, err := strconv.Atoi(value); err != nil || n > 16 {
			l.noEquivalent("there are 16 databases, so SELECT 16 fails; import --move-db moves higher ones")
		}
		l.notNeeded("there are 16 databases")
	case "appendfsync":
		if value == "always" {
			c.same("appendfsync always", "", l)
		} else {
			l.notNeeded("a node syncs every write before it answers; appendfsync everysec would give that up")
		}
	case "log-format":
		if value == "json" {
			c.same("log-format json", "", l)
		} else {
			l.notNeeded("a node logs as text or as JSON")
		}
	case "maxmemory-clients":
		if value != "0" {
			l.noEquivalent(missing[name])
		}
		l.notNeeded("it asks for no limit")
	default:
		return false
	}
	return true
}

func (c *converter) oneOf(l *line, ours, value string, valid ...string) {
	if !slices.Contains(valid, value) {
		l.blocks("expected one of " + strings.Join(valid, ", "))
	}
	c.same(setting(ours, value), "", l)
}
