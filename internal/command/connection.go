package command

import (
	"redoubt/internal/cluster/gate"
	"redoubt/internal/redis/resp"
)

// Connection and node commands are executed by package server. They have no Run function and are never logged.

// ExpectSelect is a special ECHO argument that makes a node reject the connection's writes until a SELECT succeeds.
// Exports need it because redis-cli --pipe continues after errors, so a failed SELECT would send keys to the wrong
// database. It is an ECHO so that other servers accept it harmlessly.
const ExpectSelect = "redoubt: refuse writes until SELECT succeeds"

var tipsNodes = []string{"request_policy:all_nodes", "response_policy:all_succeeded"}

var connectionCommands = []Spec{
	{
		Name:       "PING",
		Arity:      -1,
		Syntax:     "[message]",
		Flags:      Fast,
		Category:   CategoryConnection,
		Since:      "1.0.0",
		Complexity: "O(1)",
		Tips:       tipsFlush,
		Summary:    "Answers PONG, or with its argument.",
	},
	{
		Name:       "ECHO",
		Arity:      2,
		Syntax:     "message",
		Flags:      Loading | Stale | Fast,
		Category:   CategoryConnection,
		Since:      "1.0.0",
		Complexity: "O(1)",
		Summary:    "Answers with its argument.",
	},
	{
		Name:       "SELECT",
		Arity:      2,
		Syntax:     "index",
		Flags:      Loading | Stale | Fast,
		Category:   CategoryConnection,
		Since:      "1.0.0",
		Complexity: "O(1)",
		Summary:    "Changes the database of the connection.",
	},
	{
		Name:       "HELLO",
		Arity:      -1,
		Syntax:     "[arguments: protover [AUTH (username password)] [SETNAME clientname]]",
		Flags:      NoScript | Loading | Stale | Fast | NoAuth | AllowBusy,
		Category:   CategoryConnection,
		Since:      "6.0.0",
		Complexity: "O(1)",
		Summary:    "Greets the server and chooses the protocol, RESP2 or RESP3.",
	},
	{
		Name:       "AUTH",
		Arity:      -2,
		Syntax:     "[username] password",
		Flags:      NoScript | Loading | Stale | Fast | NoAuth | AllowBusy,
		Category:   CategoryConnection,
		Since:      "1.0.0",
		Complexity: "O(1)",
		Summary:    "Tells who the client is.",
	},
	{
		Name:            "QUIT",
		Arity:           -1,
		Flags:           NoScript | Loading | Stale | Fast | NoAuth | AllowBusy,
		Category:        CategoryConnection,
		Since:           "1.0.0",
		Complexity:      "O(1)",
		Summary:         "Closes the connection.",
		DeprecatedSince: "7.2.0",
		ReplacedBy:      "just closing the connection",
	},
	{
		Name:       "RESET",
		Arity:      1,
		Flags:      NoScript | Loading | Stale | Fast | NoAuth | AllowBusy,
		Category:   CategoryConnection,
		Since:      "6.2.0",
		Complexity: "O(1)",
		Summary:    "Sets the connection back to its first state.",
	},
}

const (
	clientFlags      = NoScript | Loading | Stale
	clientAdminFlags = Admin | clientFlags
)

var clientCommands = []Spec{
	{
		Name:       "CLIENT",
		Arity:      -2,
		Category:   CategoryConnection,
		Since:      "2.4.0",
		Complexity: "as the subcommand",
		Summary:    "Looks at connections and changes them.",
		Help: []string{
			"CACHING (YES|NO)", "    In the modes OPTIN and OPTOUT, says whether what the next call reads is cached.",
			"CAPA <capability> [<capability> ...]", "    Declares what the client can handle.",
			"GETREDIR", "    Returns the client that gets the invalidations of this connection.",
			"GETNAME", "    Returns the name of this connection.",
			"ID", "    Returns the number of this connection.",
			"INFO", "    Returns the line of CLIENT LIST of this connection.",
			"KILL <ip:port>", "    Closes the connection with this address.",
			"KILL <filter> <value> [<filter> <value> ...]",
			"    Closes the connections that match all of ID, ADDR, LADDR, IP, TYPE, USER,",
			"    NAME, LIB-NAME, LIB-VER, DB, FLAGS, CAPA, MAXAGE and IDLE; NOT-ID and so on",
			"    mean the others. SKIPME NO does not spare this one.",
			"LIST [<filter> <value> ...]", "    Returns a line for each connection, or for those that match.",
			"NO-EVICT (ON|OFF)", "    Protects this connection from eviction.",
			"NO-TOUCH (ON|OFF)", "    Uses of keys by this connection don't count.",
			"PAUSE <milliseconds> [WRITE|ALL]", "    Stops calls, or just writes, for a time.",
			"REPLY (ON|OFF|SKIP)", "    Turns the replies to this connection on or off.",
			"SETINFO (LIB-NAME|LIB-VER) <value>", "    Sets what CLIENT LIST says of the library.",
			"SETNAME <name>", "    Names this connection.",
			"TRACKING (ON|OFF) [REDIRECT <id>] [BCAST] [PREFIX <prefix> ...] [OPTIN] [OPTOUT] [NOLOOP]",
			"    Has this connection told which keys it must drop from its cache.",
			"TRACKINGINFO", "    Describes what TRACKING has set.",
			"UNBLOCK <id> [TIMEOUT|ERROR]", "    Ends the waiting of a blocked client.",
			"UNPAUSE", "    Ends a pause.",
		},
		Sub: []Spec{
			clientSpec("CACHING", 3, clientFlags, "6.0.0", nil,
				"Says whether what the next call reads is going to be cached.").withSyntax("(mode: YES | NO)"),
			capaSpec(),
			clientSpec("GETNAME", 2, clientFlags, "2.6.9", nil,
				"Returns the name of the connection."),
			clientSpec("GETREDIR", 2, clientFlags, "6.0.0", nil,
				"Returns the client that gets the invalidations of the connection."),
			clientSpec("HELP", 2, Loading|Stale, "5.0.0", nil, "Lists the subcommands."),
			clientSpec("ID", 2, clientFlags, "5.0.0", nil, "Returns the number of the connection."),
			clientSpec("INFO", 2, clientFlags, "6.2.0", tipsTime, "Describes the connection."),
			differing(clientSpec("KILL", -3, clientAdminFlags, "2.4.0", nil, "Closes connections."), allClients).
				withSyntax("(filter: old-format=ip:port | (new-format: [ID client-id] | " +
					"[TYPE (client-type: NORMAL | MASTER | SLAVE | REPLICA | PUBSUB)] | [USER username] | [ADDR " +
					"addr=ip:port] | [LADDR laddr=ip:port] | [SKIPME (YES | NO)] | [MAXAGE maxage])...)"),
			differing(clientSpec("LIST", -2, clientAdminFlags, "2.4.0", tipsTime, "Lists the connections."),
				allClients).
				withSyntax("[TYPE (client-type: NORMAL | MASTER | REPLICA | PUBSUB)] [ID client-id...]"),
			clientSpec("NO-EVICT", 3, clientAdminFlags, "7.0.0", nil,
				"Protects the connection from eviction.").withSyntax("(enabled: ON | OFF)"),
			clientSpec("NO-TOUCH", 3, clientFlags, "7.2.0", nil,
				"Does not count what the connection does as use of the keys.").withSyntax("(enabled: ON | OFF)"),
			differing(clientSpec("PAUSE", -3, clientAdminFlags, "3.0.0", nil,
				"Stops the calls of all clients for a time."),
				"Covers all nodes, and answers `UNCERTAIN` if one is silent. A node that restarts is no longer "+
					"paused. Keys still expire. `AUTH` and `redoubt status` still work.").
				withSyntax("timeout:integer [mode: WRITE | ALL]"),
			clientSpec("REPLY", 3, clientFlags, "3.2.0", nil,
				"Turns the replies to the connection on or off.").withSyntax("(action: ON | OFF | SKIP)"),
			clientSpec("SETINFO", 4, clientFlags, "7.2.0", tipsNodes,
				"Tells the server about the client library.").withSyntax("(attr: LIB-NAME libname | LIB-VER libver)"),
			clientSpec("SETNAME", 3, clientFlags, "2.6.9", tipsNodes, "Names the connection.").withSyntax(
				"connection-name"),
			trackingSpec,
			clientSpec("TRACKINGINFO", 2, clientFlags, "6.2.0", nil, "Describes how the connection tracks keys."),
			clientSpec("UNBLOCK", -3, clientAdminFlags, "5.0.0", nil,
				"Ends the waiting of a blocked client.").withSyntax("client-id [unblock-type: TIMEOUT | ERROR]"),
			clientSpec("UNPAUSE", 2, clientAdminFlags, "6.2.0", nil, "Ends a pause."),
		},
	},
}

var trackingSpec = Spec{
	Name:       "CLIENT TRACKING",
	Arity:      -3,
	Syntax:     "(status: ON | OFF) [REDIRECT client-id] [PREFIX prefix]... [BCAST] [OPTIN] [OPTOUT] [NOLOOP]",
	Flags:      clientFlags,
	Category:   CategoryConnection,
	Since:      "6.0.0",
	Complexity: "O(1), and O(N) for N prefixes",
	Summary:    "Has the connection told which of the keys that it has read must be dropped from its cache.",
	Differs: "Clients are told to empty their caches when this node loses its cluster (tracking-max-lag), and after " +
		"SWAPDB. With NOLOOP a key stays tracked after the client itself has written it.",
}

// differing sets Spec.Differs of a Spec that a helper function has built.
func differing(s Spec, how string) Spec {
	s.Differs = how
	return s
}

const allClients = "Covers all nodes that respond within half a second. Supports the Valkey 9 filters."

func capaSpec() Spec {
	s := clientSpec("CAPA", -3, clientFlags|AllowBusy, "8.0.0", nil, "Declares the capabilities of the client.")
	s.Syntax = "capability..."
	s.Origin = OtherServer
	s.Version = gate.ValkeyCommands
	s.logsNothing = true
	s.Differs = "From Valkey 8.0. No client gets REDIRECT, since followers accept writes. " +
		"CLIENT LIST can filter by CAPA, but has no such field."
	return s
}

func clientSpec(name string, arity int, flags Flags, since string, tips []string,
	summary string) Spec {
	return Spec{
		Name:       "CLIENT " + name,
		Arity:      arity,
		Flags:      flags,
		Category:   CategoryConnection,
		Since:      since,
		Complexity: "O(1)",
		Tips:       tips,
		Summary:    summary,
	}
}

// Ping is the reply to PING for a client without subscriptions.
func Ping(args [][]byte) resp.Reply {
	switch len(args) {
	case 1:
		return resp.NewSimple("PONG")
	case 2:
		return resp.NewBulk(args[1])
	}
	return wrongArity("ping")
}
