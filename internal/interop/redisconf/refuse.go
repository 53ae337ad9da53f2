package redisconf

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"redoubt/server"
)

// otherNames lists the Redis and Valkey settings that isKnown does not cover. The patterns in whyNotNeeded are no
// substitute, because they also match misspelt names.
var otherNames = setOf(`active-defrag-cycle-us aof-disable-auto-gc aof-load-corrupt-tail-max-size availability-zone
	cluster-announce-client-ipv4 cluster-announce-client-ipv6 cluster-announce-client-port
	cluster-announce-client-tls-port cluster-blacklist-ttl cluster-config-save-behavior cluster-databases
	cluster-manual-failover-timeout cluster-slot-migration-handoff-max-lag-bytes cluster-slot-migration-log-max-len
	cluster-slot-migration-write-pause-timeout cluster-slot-stats-enabled dual-channel-replication-enabled
	events-per-io-thread extended-redis-compatibility gopher-enabled hash-seed import-mode io-threads-do-reads
	key-load-delay key-memory-histograms lazyexpire-nested-arbitrary-keys list-max-ziplist-entries
	list-max-ziplist-value log-timestamp-format lookahead lua-replicate-commands mptcp prefetch-batch-max-size
	primaryauth primaryuser rdb-key-save-delay rdb-version-check rdma-bind rdma-completion-vector rdma-port rdma-rx-size
	repl-mptcp repl-rdb-channel slot-migration-max-failover-repl-bytes stream-idmp-duration stream-idmp-maxsize
	tls-auto-reload-interval vset-force-single-threaded-execution watchdog-period cluster-ping-interval debug-context
	enable-debug-assert loading-process-events-interval-bytes use-exit-on-panic`)

// takesWords holds the settings whose value may have several words.
var takesWords = setOf(`bind client-output-buffer-limit latency-tracking-info-percentiles loadmodule
	oom-score-adj-values rdma-bind rename-command replicaof save shutdown-on-sigint shutdown-on-sigterm user`)

var (
	builtInModule = regexp.MustCompile(`^(lib)?(re|redis?|valkey[-_]?)?(json|bloom|search)\.so$`)
	moduleSetting = regexp.MustCompile(`^(bf|cf|search|ts)-`) // of the modules in the image of Redis 8
	savePoints    = regexp.MustCompile(`^[\d ]*$`)
)

// refuseUnsafe blocks a line that a node cannot safely ignore. Ignoring replicaof would create a second writable
// master, ignoring a misspelt requirepass would open the server, and a wrong appendonly would load a stale file.
func (c *converter) refuseUnsafe(l *line) {
	name, _, _ := strings.Cut(l.key, " ")
	value := strings.ToLower(l.Value())
	_, hasEffect, _ := server.DescribeParameter(name)
	_, invalid := server.CheckParameter(name, l.Value())
	switch {
	case l.key == "": // it is a finding without a line
	case name == "sentinel":
		l.blocks("this program cannot run as Sentinel; a cluster of three nodes answers Sentinel clients itself")
	case !isKnown(name) && !otherNames[name] && !moduleSetting.MatchString(name):
		l.blocks("unknown setting")
	case !takesWords[name] && len(l.Words) != 1, takesWords[name] && strings.Contains(" "+value, " --"),
		name == "save" && !savePoints.MatchString(value):
		l.blocks("wrong number of values") // an empty variable makes the next option a value
	case l.Overridden:
	case name == "replicaof" && value != "no one" && value != "":
		l.blocks("this node would be a second writable master; grow it to a cluster instead")
	case name == "cluster-enabled" && value == "yes":
		l.blocks("this node cannot join a Redis Cluster")
	case name == "loadmodule" && len(l.Words) > 0 && builtInModule.MatchString(filepath.Base(l.Words[0])):
		l.notNeeded("the module is built in")
	case name == "loadmodule":
		l.blocks("only JSON, Bloom filters and search are built in, and no other module can be loaded")
	case (name == "appendonly" || name == "aof-load-truncated" || name == "daemonize") &&
		value != "yes" && value != "no":
		l.blocks("expected yes or no")
	case value == "" && (name == "dbfilename" || name == "maxmemory"):
		l.notNeeded("it asks for none")
	case (name == "dbfilename" || name == "appendfilename" || name == "appenddirname") &&
		(value != filepath.Base(value) || strings.Trim(value, "./") == ""):
		l.blocks("a name without a directory is expected")
	case name == "dir":
		if _, err := os.Stat(c.dir); err != nil {
			l.blocks(err.Error())
		}
	case hasEffect && invalid != nil && !hasNarrowerRange[name]:
		l.blocks(invalid.Error())
	}
}

// hasNarrowerRange lists settings that accept fewer values than in Redis, but whose default is a safe fallback.
var hasNarrowerRange = setOf("appendfsync client-output-buffer-limit maxmemory-clients proto-max-bulk-len")
