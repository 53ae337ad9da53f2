// Package server is the front end for Redis clients. It speaks RESP2, RESP3 and the inline protocol, executes
// the commands of connections and of the node, and passes the commands of the keyspace to an Engine. It knows
// nothing of Raft.
//
// The way of a call, such as a SET:
//
//  1. connection.Conn.Read takes input from the socket and checks it by Redis's protocol rules. redcon parses
//     it.
//  2. serveCommands collects a whole pipeline. session.executePipeline calls session.dispatch until all of it
//     is executed.
//  3. session.admit, with Server.admit, finds the route of each call, and checks arguments, rights and the
//     state of the connection.
//  4. session.makeRequest puts as many calls as possible into one request for the engine, and Engine.Do
//     executes it. A command without a function on the keyspace has a handler instead (routes.go), which
//     session.runHandler calls. BLPOP and the like go to session.blockOn.
//  5. session.writeReplies appends the replies to the output, and session.flush sends it in one write.
//
// Three other ways lead to the same functions. An eventLoop serves connections that send quick calls only: it
// makes their requests with session.makeRequest, too, but executes them by Engine.TryRead and
// Engine.BeginWrite, which do not block. A Caller makes calls for HTTP: they pass Server.admit and Engine.Do.
// Between MULTI and EXEC, calls wait in a transaction, and execQueued makes one request of them.
//
// The packages below internal know no session. connection has the socket, TLS and the queue of replies;
// blocking has the clients that wait for keys; pubsub the subscriptions; tracking what clients cache; slowlog
// and latency the calls and events that took long.
//
// # Where to find what
//
// The way of a call:
//
//	server.go        Server: listeners, sessions, shutdown
//	session.go       session: a client's connection, its pipelines and replies
//	routes.go        which function executes which command
//	dispatch.go      checks, requests to the engine, replies
//	eventloop.go     one goroutine for many connections; loopio.go: their sockets
//	loopturn.go      when it gives way; loopnap.go: when it sleeps
//	caller.go        calls that came by HTTP
//	engine.go        Engine: what the server needs of the node
//	relay.go         clients that another node serves, while this one is behind
//	effects.go       what the log has changed; broadcasts.go is what other nodes broadcast
//
// Commands that have code here:
//
//	hello.go         HELLO, AUTH, PING, SELECT, RESET; clients.go is CLIENT
//	multi.go         MULTI and EXEC; transaction.go is what a session keeps for them
//	blocking.go      BLPOP and the like; wait.go is WAIT, pause.go is CLIENT PAUSE
//	pubsub.go        SUBSCRIBE and PUBLISH; tracking.go is CLIENT TRACKING
//	cluster.go       CLUSTER; sentinel.go is SENTINEL, and topology.go the nodes that both show
//	config.go        CONFIG; bufferlimit.go is one of its parameters
//	node.go          ROLE, SAVE, SHUTDOWN, DEBUG
//	program.go       commands of the embedding program
//
// INFO, LATENCY, MEMORY, MIGRATE, MONITOR, SCRIPT, SLOWLOG and SYNC have files of their names.
//
// Users are in users.go (all of them), identity.go (the user of one client), acl.go, acllog.go and
// protected.go (clients without a password).
//
// Executed calls are counted by account.go, commandstats.go with histogram.go, and scriptcalls.go; redact.go
// hides their passwords. stats.go counts for the server as a whole. figures.go and report.go have all this for
// metrics and the status page.
package server
