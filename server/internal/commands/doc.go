// Package commands defines how the server dispatches commands. A Table holds an Entry per command.Spec. If the Spec
// has a Run function, the engine executes it on the keyspace. Otherwise it is a server command, and a Handler
// executes it on one node, on the client's goroutine.
//
// Handlers are grouped into families, one per subpackage:
//
//	caching      CLIENT TRACKING, CACHING, GETREDIR, TRACKINGINFO
//	channels     SUBSCRIBE, PUBLISH, PUBSUB and their variants
//	clients      the rest of CLIENT
//	config       CONFIG
//	diagnostics  MONITOR, SLOWLOG, COMMANDLOG, LATENCY, HOTKEYS
//	dump         SYNC, PSYNC, REPLCONF, MIGRATE
//	hello        HELLO, AUTH, SELECT, PING, ECHO, RESET, QUIT
//	info         INFO, MEMORY
//	node         RAFT, COMMAND, MODULE, TIME, DEBUG, SHUTDOWN
//	roles        CLUSTER, SENTINEL, ROLE, REPLICAOF, FAILOVER
//	scripts      SCRIPT DEBUG and KILL, FUNCTION KILL and STATS
//	search       FT.CURSOR
//	shards       SHARD
//	snapshots    SAVE, BGSAVE, BGREWRITEAOF, LASTSAVE
//	users        ACL
//	wait         WAIT, WAITAOF
//
// Each family defines a Family struct that holds its dependencies, and a Register function that lists its
// commands. It sees the caller as a Client, or as an interface of its own that embeds Client. Only the handlers of
// transactions are in package server.
//
// # Adding a server command
//
// A command has a declaration with a gate, and a handler. The example adds CLIENT GETDB.
//
// First, declare the command in internal/command, in a Spec without Run. connection.go has the commands about the
// connection, and node.go those about the node. A subcommand goes into the Sub of its container, and its line into
// the Help beside that:
//
//	{
//		Name:       "CLIENT GETDB",
//		Arity:      2,
//		Flags:      NoScript | Loading | Stale,
//		Category:   CategoryConnection,
//		Origin:     RedoubtOnly,
//		Since:      sinceNextRelease,
//		Version:    gate.ClientGetDB,
//		Complexity: "O(1)",
//		Summary:    "Returns the selected database.",
//	},
//
// A command with arguments also needs a Syntax, from which COMMAND DOCS describes them.
//
// The flag Loading lets it work while the node catches up. Like every new command it needs a gate, because ACL rules
// in the log can name it: add the constant ClientGetDB = Next to internal/cluster/gate/gate.go.
//
// Second, write the handler in its family, here clients/clients.go, and add it to Register with its Properties:
//
//	r.Add("CLIENT GETDB", clientGetDB, commands.Plain)
//
//	func clientGetDB(c Client, _ [][]byte) resp.Reply { return resp.NewInt(int64(c.DB())) }
//
// Arity and ACL rules are checked before the handler runs. Choose Slow if the handler may wait, and AboutNode
// if the reply depends on the node; properties.go lists the others. A handler that needs a server component is a
// method of Family.
//
// Then add a line to CHANGELOG.md and a test, for which server/info_test.go is a short model. Its fake engine is at
// the first cluster version, so set s.engine.status.Version = gate.Next after startServer. Finally run:
//
//	make generate                                        writes docs/reference/commands.md
//	go test ./server -run TestEveryCommandHasAHandler    fails if the declaration or the handler is missing
//
// If the family lacks a dependency, add it to Family and set it in server/commands.go, which also registers a new
// family. If it needs more client state, add a method to its Client, and implement it in server/client.go.
package commands
