// Package server is the front end for Redis clients. It speaks RESP2, RESP3 and the inline protocol, executes
// the commands of connections and of the node, and passes the commands on the keyspace to an Engine. It knows
// nothing of Raft.
//
// # The path of a call
//
//  1. connection.Conn.Read takes input from the socket and validates it by the protocol rules of Redis. redcon
//     parses it.
//  2. serveCommands collects a whole pipeline. session.executePipeline calls session.dispatch until all of it is
//     executed. Each dispatch executes one segment: the calls that can be executed together.
//  3. session.admit, with gateway.admit, finds the route of each call, and checks its arguments, the rights of
//     the user, and the state of the connection.
//  4. session.makeRequest puts as many calls as possible into one request, and Engine.Do executes it. A command
//     without a function on the keyspace has a handler instead (commands.go), which session.runHandler calls.
//     Blocking commands such as BLPOP go to session.blockOn.
//  5. session.writeReplies encodes the replies with an output.Writer, which sends them in one write.
//
// Three other paths share these functions. An eventLoop serves connections that send only quick calls. It also
// builds their requests with session.makeRequest, but executes them with Engine.TryRead and Engine.BeginWrite,
// which do not block. A Caller makes calls for HTTP, which pass gateway.admit and Engine.Do. Between MULTI and
// EXEC, calls wait in a transaction, and execQueued turns them into one request.
//
// # The parts of a Server
//
// New builds the parts and gives each the other parts that it uses. Each declares the methods of Engine that it
// needs, and none refers to the Server.
//
//	acceptor      accept.go, relay.go  the listeners; refuses, relays or admits new connections
//	registry      registry.go          the clients, their IDs, maxclients and the idle timeout
//	resources     budget.go            the memory and file descriptors that all clients share
//	protection    protected.go         protected mode
//	nodeState     loading.go           whether the node has started, and the version of the cluster
//	waitingEngine waiting.go           stands for a node that waits to start
//	origins       handback.go          returns relayed clients to their own nodes (resume.go)
//	stopStages    stop.go              how far a graceful stop has come
//	gateway       gateway.go           the checks that every call passes
//	routeTable    routes.go            how each command is executed
//	recorder      recorder.go          statistics, SLOWLOG, LATENCY and MONITOR
//	broker        pubsub.go            published messages, with delivery.go and resubscribe.go
//	source        follow.go            the Redis server that the cluster follows
//	loopPool      looppool.go          the event loops (eventloop.go)
//	effects       effects.go           passes changes of the log, and broadcasts, to the other parts
//
// The remaining parts are packages below internal, which know neither Server nor session: access (users and ACL
// LOG), params (CONFIG), pause, stats, topology (CLUSTER and SENTINEL), relay, monitor, migrate, clientlist,
// blocking (the clients that wait for keys), pubsub, mirror (subscriptions at other shards), tracking, absentkeys,
// contention (turns at watched keys), slowlog and latency.
//
// # The parts of a session
//
//	lifetime         session.go        whether the connection is still wanted
//	profile          profile.go        what CLIENT LIST shows
//	pipeline         pipeline.go       the commands being executed
//	transaction      transaction.go    MULTI and WATCH
//	subscriptions    subscriptions.go  channels, patterns and MONITOR
//	clientCache      tracking.go       CLIENT TRACKING
//	waitState        blocking.go       whether the client is blocked
//	access.Identity                    the user
//	output.Writer                      the replies
//	quota.Account                      the memory for replies
//	connection.Conn                    the socket and TLS; its Input has the buffers, and its Output the queue
//
// # Adding a command of the server
//
// Declare the command in internal/command without a Run function. Write its handler as a method of the family
// that has the parts it needs, such as clientCommands in clients.go, and add it to the handlers method of that
// family. If the command may take long, or is about one node, add it to the lists in commands.go.
package server
