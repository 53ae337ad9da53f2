package server

import (
	"strings"

	"redoubt"
	"redoubt/internal/command"
	"redoubt/internal/resp"
	"redoubt/server/internal/pubsub"
)

// handler executes a command of the connection or of the node.
type handler func(s *session, args [][]byte) resp.Reply

// route says how the calls of a command are executed.
type route struct {
	spec *command.Spec
	// handler executes the command in the session's goroutine. It is nil for commands of the keyspace, which
	// the engine executes.
	handler handler
	// upper and lower are the command's name for the short way in admit. They are empty if a call may have to
	// be refused although its name and its number of words are right.
	upper, lower string
	write        bool
	script       bool // runs a script: see scriptCalls
	alone        bool // may take long: executed apart from the other calls of a pipeline
	guarded      bool // has a handler that needs up-to-date ACL users
	users        bool // changes ACL users: see setsOther
	atOnce       bool // executed, not queued, between MULTI and EXEC
	quick        bool // never waits, and takes little time outside the log: see eventLoop
	hidden       bool // not shown by MONITOR
	ofNode       bool // about the node that the client has connected to: see askOwnNode
	use          sentinelUse
	stats        commandStats
}

// newRoutes makes the routes of all commands. own are the handlers of the program that embeds the server.
func newRoutes(table *command.Table, own map[string]func(*Client, [][]byte) redoubt.Reply) map[*command.Spec]*route {
	routes := map[*command.Spec]*route{}
	add := func(spec *command.Spec) *route {
		r := &route{spec: spec, write: spec.Flags.IsWrite(), script: spec.Flags&command.RunsScript != 0,
			atOnce: neverQueued[spec.Name], use: sentinelUseOf(spec.Name)}
		r.hidden = !r.script && spec.Flags&(command.Admin|command.SkipMonitor) != 0
		if spec.Run == nil {
			r.handler, r.alone = handlerOf(spec.Name)
			r.alone = r.alone || aboutAll[spec.Name] && spec.Name != "MONITOR"
			r.ofNode = isOfNode(spec.Name)
			r.guarded = spec.Flags&(command.Admin|command.PubSub) != 0 || spec.ACLCategories&command.ACLDangerous != 0
			if run := own[spec.Name]; run != nil {
				r.handler, r.alone = handlerOfProgram(run), true
			}
		} else {
			r.users = spec.Name == "ACL SETUSER" || spec.Name == "ACL DELUSER"
			r.alone = spec.Flags&command.Scan != 0 || r.users
		}
		r.quick = r.handler == nil && !r.alone && !r.script && spec.Wait == nil &&
			(r.write || spec.Flags&command.Fast != 0)
		routes[spec] = r
		return r
	}
	for _, spec := range table.All() {
		if r := add(spec); spec.Sub == nil && spec.Wrapped == nil && spec.VersionOf == nil {
			r.upper, r.lower = spec.Name, spec.FullName()
		}
		for i := range spec.Sub {
			add(&spec.Sub[i])
		}
	}
	return routes
}

// handlers execute the commands of connections and of the node. The keys are names in the command table. Those of
// Redis Cluster and Sentinel are in cluster.go and sentinel.go.
var handlers = map[string]handler{
	"PING": ping, "ECHO": echo, "SELECT": selectDB, "HELLO": hello, "AUTH": auth, "QUIT": quit,
	"RESET": reset,

	"CLIENT CACHING": clientCaching, "CLIENT GETNAME": clientGetName, "CLIENT GETREDIR": clientGetRedir,
	"CLIENT ID": clientID, "CLIENT INFO": clientInfo,
	"CLIENT KILL": clientKill, "CLIENT LIST": clientList, "CLIENT NO-EVICT": clientNoEvict,
	"CLIENT NO-TOUCH": clientNoTouch, "CLIENT PAUSE": clientPause, "CLIENT REPLY": clientReply,
	"CLIENT SETINFO": clientSetInfo, "CLIENT SETNAME": clientSetName,
	"CLIENT TRACKING": clientTracking, "CLIENT TRACKINGINFO": clientTrackingInfo,
	"CLIENT UNBLOCK": clientUnblock, "CLIENT UNPAUSE": clientUnpause,

	"LATENCY DOCTOR": latencyDoctor, "LATENCY GRAPH": latencyGraph, "LATENCY HISTOGRAM": latencyHistogram,
	"LATENCY HISTORY": latencyHistory, "LATENCY LATEST": latencyLatest, "LATENCY RESET": latencyReset,
	"MONITOR": monitor, "SLOWLOG GET": slowLogGet, "SLOWLOG LEN": slowLogLen, "SLOWLOG RESET": slowLogReset,
	"ACL CAT": aclCat, "ACL GENPASS": aclGenPass, "ACL LOAD": aclLoad, "ACL LOG": aclLogCommand, "ACL SAVE": aclSave,
	"ACL WHOAMI": aclWhoAmI,

	"CONFIG GET": configGet, "CONFIG RESETSTAT": configResetStat, "CONFIG REWRITE": configRewrite,
	"CONFIG SET": configSet,

	"MEMORY DOCTOR": memoryDoctor, "MEMORY MALLOC-STATS": memoryMallocStats, "MEMORY PURGE": memoryPurge,
	"MEMORY STATS": memoryStats,

	"FAILOVER": failover, "REPLICAOF": replicaOf, "SLAVEOF": replicaOf, "SYNC": fullSync, "PSYNC": partialSync, "REPLCONF": replConf,
	"INFO": info, "ROLE": role, "TIME": serverTime, "WAIT": wait, "LASTSAVE": lastSave,
	"SAVE": save, "BGSAVE": backgroundSave, "BGREWRITEAOF": rewriteLog, "LOLWUT": lolwut, "MODULE LIST": moduleList, "SHUTDOWN": shutdown, "DEBUG": debug,
	"WAITAOF": waitAOF, "ASKING": clustered(asking), "READONLY": readOnly, "READWRITE": readWrite,
	"MIGRATE": migrate, "PFSELFTEST": hllSelfTest,

	"SCRIPT DEBUG": scriptDebug, "SCRIPT KILL": scriptKill, "FUNCTION KILL": functionKill, "FUNCTION STATS": functionStats,

	"SUBSCRIBE": subscriber(pubsub.Channels, "subscribe"), "UNSUBSCRIBE": unsubscriber(pubsub.Channels, "unsubscribe"),
	"PSUBSCRIBE": subscriber(pubsub.Patterns, "psubscribe"), "PUNSUBSCRIBE": unsubscriber(pubsub.Patterns, "punsubscribe"),
	"SSUBSCRIBE":   subscriber(pubsub.ShardChannels, "ssubscribe"),
	"SUNSUBSCRIBE": unsubscriber(pubsub.ShardChannels, "sunsubscribe"),
	"PUBLISH":      publish, "SPUBLISH": shardPublish,
	"PUBSUB CHANNELS": pubSubChannels(pubsub.Channels), "PUBSUB SHARDCHANNELS": pubSubChannels(pubsub.ShardChannels),
	"PUBSUB NUMSUB": pubSubSubscribers(pubsub.Channels), "PUBSUB SHARDNUMSUB": pubSubSubscribers(pubsub.ShardChannels),
	"PUBSUB NUMPAT": pubSubPatterns,

	"MULTI": multi, "EXEC": execQueued, "DISCARD": discard, "WATCH": watchKeys, "UNWATCH": unwatch,
}

// slow are the commands that may take long. Those of RAFT do, too.
var slow = map[string]bool{"WAIT": true, "WAITAOF": true, "SAVE": true, "DEBUG": true, "SHUTDOWN": true,
	"MIGRATE": true, "PFSELFTEST": true,
	"FAILOVER": true, "REPLICAOF": true, "SLAVEOF": true, "SYNC": true,
	"CLUSTER COUNTKEYSINSLOT": true, "CLUSTER FAILOVER": true, "CLUSTER GETKEYSINSLOT": true,
	"SENTINEL FAILOVER": true}

// handlerOf returns the handler of a command that has no function on the keyspace.
func handlerOf(name string) (h handler, isSlow bool) {
	switch h = handlers[name]; {
	case h != nil:
		return h, slow[name]
	case strings.HasPrefix(name, "CLUSTER "):
		return clusterHandler(name), slow[name]
	case sentinelHandlers[name] != nil:
		return sentinelHandlers[name], slow[name]
	case strings.HasSuffix(name, " HELP"):
		return help, false
	case name == "COMMAND", strings.HasPrefix(name, "COMMAND "):
		return describe, false
	case strings.HasPrefix(name, "RAFT "):
		return raft, true
	}
	return notHere, false
}

// describe is COMMAND.
func describe(s *session, args [][]byte) resp.Reply { return s.server.table.CommandReply(args) }

// notHere is the handler of commands that need another front end than this one.
func notHere(*session, [][]byte) resp.Reply { return errNotHere }

func help(s *session, args [][]byte) resp.Reply {
	return s.server.table.Lookup(args[0]).HelpReply()
}

// nodeCommands are about the node itself, with all their subcommands but those of dataCommands.
var (
	nodeCommands = map[string]bool{"BGREWRITEAOF": true, "BGSAVE": true, "CLUSTER": true, "CONFIG": true, "DEBUG": true, "FAILOVER": true, "INFO": true, "LASTSAVE": true,
		"LATENCY": true, "MEMORY": true, "REPLICAOF": true, "ROLE": true, "SAVE": true, "SHUTDOWN": true, "SLAVEOF": true, "SLOWLOG": true,
		"SENTINEL MYID": true, "SENTINEL SENTINELS": true, "RAFT LOG": true, "RAFT NODES": true, "RAFT SNAPSHOT": true, "RAFT STATUS": true, "RAFT VERIFY": true}
	dataCommands = map[string]bool{"CLUSTER COUNTKEYSINSLOT": true, "CLUSTER GETKEYSINSLOT": true}
)

func isOfNode(name string) bool {
	first, _, _ := strings.Cut(name, " ")
	return (nodeCommands[first] || nodeCommands[name]) && !dataCommands[name]
}

// showsNode says whether the command only looks at the node. Operators need it most while nothing else works.
func (r *route) showsNode() bool {
	switch r.spec.Name {
	case "CONFIG GET", "INFO", "RAFT NODES", "RAFT STATUS", "ROLE":
		return true
	}
	return false
}

// worksLoading says whether a node executes the command that lacks a part of the log.
func (r *route) worksLoading() bool {
	return r.handler != nil && r.spec.Flags&command.Loading != 0 && r.spec.Flags&command.PubSub == 0
}

func (r *route) isQuick() bool { return r != nil && r.quick }

// waits says what a call waits for if it finds nothing, and whether it waits at all.
func (r *route) waits(args [][]byte) (what command.Waiting, ok bool) {
	if r.spec.Wait == nil || r.handler != nil {
		return what, false
	}
	return r.spec.Wait(args)
}

func (r *route) mayWait(args [][]byte) bool {
	_, ok := r.waits(args)
	return ok
}

func hllSelfTest(*session, [][]byte) resp.Reply { return command.HLLSelfTest() }
