package params

import (
	"fmt"
	"math"
	"strings"

	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/redis/replication"
)

// This file lists parameters for Redis features that Redoubt lacks. Applications and settings files set them anyway.

func yesNo(name, value string) Parameter {
	return Parameter{Name: name, Value: value, Check: Bool}
}

func number(name, value string, low, high int64) Parameter {
	return Parameter{Name: name, Value: value, Check: Int(low, high)}
}

func size(name, value string) Parameter {
	return Parameter{Name: name, Value: value, Check: Bytes(0, math.MaxInt64)}
}

// Tuning returns the parameters that tune the data structures and schedules of Redis. Every valid value is
// accepted, since none promises a behaviour that Redoubt lacks.
func Tuning() []Parameter {
	list := []Parameter{
		number("active-defrag-cycle-max", "25", 1, 99),
		number("active-defrag-cycle-min", "1", 1, 99),
		size("active-defrag-ignore-bytes", "104857600"),
		number("active-defrag-max-scan-fields", "1000", 1, math.MaxInt32),
		number("active-defrag-threshold-lower", "10", 0, 1000),
		number("active-defrag-threshold-upper", "100", 0, 1000),
		number("active-expire-effort", "1", 1, 10),
		yesNo("activedefrag", "no"),
		yesNo("activerehashing", "yes"),
		yesNo("aof-load-truncated", "yes"),
		yesNo("aof-rewrite-incremental-fsync", "yes"),
		yesNo("aof-use-rdb-preamble", "yes"),
		number("auto-aof-rewrite-percentage", "100", 0, math.MaxInt32),
		size("auto-aof-rewrite-min-size", "67108864"),
		{Name: "client-query-buffer-limit", Value: "1073741824", Check: Bytes(1<<20, math.MaxInt64)},
		yesNo("cluster-allow-pubsubshard-when-down", "yes"),
		yesNo("cluster-allow-replica-migration", "yes"),
		number("cluster-compatibility-sample-ratio", "0", 0, 100),
		size("cluster-link-sendbuf-limit", "0"),
		number("cluster-migration-barrier", "1", 0, math.MaxInt32),
		number("cluster-node-timeout", "15000", 0, math.MaxInt64),
		number("cluster-replica-validity-factor", "10", 0, math.MaxInt32),
		yesNo("cluster-require-full-coverage", "yes"),
		yesNo("crash-log-enabled", "yes"),
		yesNo("crash-memcheck-enabled", "yes"),
		yesNo("dynamic-hz", "yes"),
		number("hz", "10", 0, math.MaxInt32),
		yesNo("jemalloc-bg-thread", "yes"),
		yesNo("lazyfree-lazy-eviction", "no"),
		yesNo("lazyfree-lazy-expire", "no"),
		yesNo("lazyfree-lazy-server-del", "no"),
		yesNo("lazyfree-lazy-user-del", "no"),
		yesNo("lazyfree-lazy-user-flush", "no"),
		number("list-compress-depth", "0", 0, math.MaxInt32),
		number("max-new-connections-per-cycle", "10", 1, 1000),
		number("max-new-tls-connections-per-cycle", "1", 1, 1000),
		number("maxmemory-eviction-tenacity", "10", 0, 100),
		number("min-replicas-max-lag", "10", 0, math.MaxInt32),
		yesNo("no-appendfsync-on-rewrite", "no"),
		{Name: "oom-score-adj-values", Value: "0 200 800", Check: AnyText},
		{Name: "proc-title-template", Value: "{title} {listen-addr} {server-mode}", Check: AnyText},
		yesNo("rdb-del-sync-files", "no"),
		yesNo("rdb-save-incremental-fsync", "yes"),
		yesNo("rdbcompression", "yes"),
		number("repl-backlog-ttl", "3600", 0, math.MaxInt64),
		yesNo("repl-disable-tcp-nodelay", "no"),
		{Name: "repl-diskless-load", Value: "disabled", Check: OneOf("disabled", "on-empty-db", "swapdb")},
		yesNo("repl-diskless-sync", "yes"),
		number("repl-diskless-sync-delay", "5", 0, math.MaxInt32),
		number("repl-diskless-sync-max-replicas", "0", 0, math.MaxInt32),
		size("replica-full-sync-buffer-limit", "0"),
		yesNo("replica-lazy-flush", "no"),
		yesNo("replica-serve-stale-data", "yes"),
		{Name: "sanitize-dump-payload", Value: "no", Check: OneOf("no", "yes", "clients")},
		number("shutdown-timeout", "10", 0, math.MaxInt32),
		yesNo("stop-writes-on-bgsave-error", "yes"),
		yesNo("tls-prefer-server-ciphers", "no"),
		number("tls-session-cache-size", "20480", 0, math.MaxInt32),
		number("tls-session-cache-timeout", "300", 0, math.MaxInt32),
		yesNo("tls-session-caching", "yes"),
	}
	return append(withOldNames(list), startParameters()...)
}

// startParameters are the tuning parameters that Redis accepts only in its settings file.
func startParameters() (list []Parameter) {
	for _, p := range [][3]string{
		{"always-show-logo", "no"}, {"aof-rewrite-cpulist", "", "aof_rewrite_cpulist"},
		{"appenddirname", "appendonlydir"},
		{"appendfilename", "appendonly.aof"}, {"bgsave-cpulist", "", "bgsave_cpulist"},
		{"bio-cpulist", "", "bio_cpulist"},
		{"cluster-config-file", "nodes.conf"}, {"disable-thp", "yes"}, {"ignore-warnings", ""}, {"io-threads", "1"},
		{"pidfile", ""},
		{"rdbchecksum", "yes"}, {"server-cpulist", "", "server_cpulist"}, {"set-proc-title", "yes"},
		{"supervised", "no"},
		{"syslog-facility", "local0"}, {"syslog-ident", "redis"}, {"tcp-backlog", "511"},
	} {
		list = append(list, Parameter{Name: p[0], Value: p[1], Alias: p[2], Check: AnyText, Immutable: true})
	}
	return list
}

// withOldNames adds the aliases from the time when Redis called replicas slaves.
func withOldNames(list []Parameter) []Parameter {
	for i := range list {
		if old := strings.Replace(list[i].Name, "replica", "slave", 1); old != list[i].Name && !isNewer[list[i].Name] {
			list[i].Alias = old
		}
	}
	return list
}

// isNewer lists the parameters that never had such an alias.
var isNewer = map[string]bool{
	"cluster-allow-replica-migration": true, "repl-diskless-sync-max-replicas": true, "replica-announced": true,
	"replica-full-sync-buffer-limit": true, "replica-ignore-disk-write-errors": true,
}

// The reasons why other values are refused.
const (
	byAdvertise = "advertise says under which address others find this node"
	byTLSFlags  = "the settings of TLS are those that the node was started with"
	byLog       = "the log of the node goes to its standard error"
)

// Unsupported returns the parameters that accept only one value, because any other would promise a behaviour that
// Redoubt lacks.
func Unsupported() []Parameter {
	only := func(why string, pairs ...string) (list []Parameter) {
		for i := 0; i < len(pairs); i += 2 {
			list = append(list, Parameter{Name: pairs[i], Value: pairs[i+1], why: why})
		}
		return list
	}
	var list []Parameter
	for _, group := range [][]Parameter{
		only(byAdvertise, "bind-source-addr", "", "cluster-announce-bus-port", "0", "cluster-announce-hostname", "",
			"cluster-announce-human-nodename", "",
			"cluster-announce-ip", "", "cluster-announce-port", "0", "cluster-announce-tls-port", "0",
			"replica-announce-ip", "", "replica-announce-port", "0",
			"cluster-preferred-endpoint-type", "ip"),
		only(byTLSFlags, "tls-ca-cert-dir", "", "tls-ciphers", "", "tls-ciphersuites", "", "tls-client-cert-file", "",
			"tls-client-key-file", "",
			"tls-client-key-file-pass", "", "tls-dh-params-file", "", "tls-key-file-pass", "", "tls-protocols", ""),
		only("any voter may lead, and leader-priority says which one should", "cluster-replica-no-failover", "no",
			"replica-announced", "yes", "replica-priority", "100"),
		only("a node without a majority answers no reads but those that allow it",
			"cluster-allow-reads-when-down", "no"),
		only("the leader evicts keys for all nodes", "replica-ignore-maxmemory", "yes"),
		only("a node that can't write its log stops", "replica-ignore-disk-write-errors", "no",
			"propagation-error-behavior", "ignore"),
		only("what is acknowledged is in the log already", "aof-timestamp-enabled", "no", "dbfilename", "dump.rdb",
			"shutdown-on-sigint", "default",
			"shutdown-on-sigterm", "default"),
		only("SORT compares bytes", "locale-collate", ""),
		only("a command chooses another dialect with DIALECT", "search-default-dialect", "1"),
		only("BF.RESERVE and BF.INSERT create other filters", "bf-error-rate", "0.01", "bf-expansion-factor", "2",
			"bf-initial-size", "100"),
		only("", "hide-user-data-from-log", "no", "oom-score-adj", "no"),
	} {
		list = append(list, group...)
	}
	fixed := append(only(byLog, "logfile", "", "syslog-enabled", "no"),
		only("", "cluster-port", "0", "enable-debug-command", "no", "enable-module-command", "no",
			"enable-protected-configs", "no", "socket-mark-id", "0")...)
	for i := range fixed {
		fixed[i].Immutable = true
	}
	return append(withOldNames(list), fixed...)
}

// checkReplicasToWrite accepts as many replicas as every write reaches anyway, or the write fence.
func checkReplicasToWrite(value string, members func() []nodeinfo.Member) (string, error) {
	checked, err := Int(0, math.MaxInt32)(value)
	if err != nil || members == nil {
		return checked, err
	}
	voters := int64(0)
	for _, m := range members() {
		if m.Voter {
			voters++
		}
	}
	if n := MustInt(checked); n > voters/2 && n < replication.FenceReplicas {
		return "", fmt.Errorf("a write is answered when a majority has it: %d nodes beside the leader, of %d in all",
			voters/2, voters)
	}
	return checked, nil
}
