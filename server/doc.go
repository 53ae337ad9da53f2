// Package server is the front end for Redis clients. It speaks RESP2, RESP3 and the inline protocol, executes
// the commands of connections and of the node, and passes the commands on the keyspace to an Engine. It knows
// nothing of Raft.
//
// # The path of a call
//
//	connection   event loop   Caller (HTTP)
//	     |           |           |
//	     +------ gateway.admit --+     Is the call well formed, and permitted?
//	                 |
//	          execute.Client           Signs, repeats and records.
//	                 |
//	          backend.Backend          Here, at another node (MOVED), or at another shard (router)?
//	                 |
//	        execute.Client.Here        Charges, and calls the Engine.
//
// For a connection, these are the steps:
//
//  1. connection.Conn.Read validates the input by the protocol rules of Redis, and redcon parses it. serveCommands
//     collects a whole pipeline (session.go).
//  2. session.dispatch executes the pipeline in segments, the calls that can be executed together (dispatch.go).
//  3. session.check asks the gateway, the state of the connection and the backend about each call (admit.go).
//  4. Calls on the keyspace become one request, which execute.Client.Run executes. Other calls go to their handlers
//     (handler.go), wait for EXEC (multi.go), or wait for keys (blocking.go). Their requests pass the same Client.
//  5. The replies are encoded by an output.Writer, which sends them in one write.
//
// An event loop takes the same steps without waiting (quick.go). Relayed clients (package handback), and those that
// another shard has routed here (package proxied), have ordinary sessions: see clientstate.Class.
//
// test/tidy enforces two rules. Only package execute calls Engine.Do, TryRead and BeginWrite. Dispatch, transactions,
// blocking calls and Caller know nothing of shards.
//
// # The parts of a Server
//
// New builds the parts and gives each the other parts that it uses (assemble.go). Each declares the methods of Engine
// that it needs, and none refers to the Server.
//
//	acceptor       accept.go    the listeners; refuses, relays or admits new connections
//	registry       registry.go  the clients, their IDs, maxclients and the idle timeout
//	reserve        reserve.go   the connections of operators and joining nodes beyond maxclients
//	gateway        gateway.go   the checks that every call passes
//	loopPool       looppool.go  the event loops (eventloop.go)
//	nodeState      loading.go   whether the node has started, and the version of the cluster
//	waitingEngine  waiting.go   stands for a node that waits to start
//	stopStages     stop.go      how far a graceful stop has come
//	effects        effects.go   passes changes of the log, and broadcasts, to the other parts
//
// The other parts are packages below internal, which know neither Server nor session. Command handlers see a session
// through handlerClient (client.go).
//
//	socket      reading and writing connections
//	clientstate what a connection remembers between commands; transaction has its MULTI queue and watched keys
//	admission   users, protected mode, CLIENT PAUSE, and the faces of Cluster and Sentinel
//	execute     the one path to the Engine
//	backend     where a call runs
//	commands    the table of commands, and the families of handlers; syntax parses their options
//	params      the parameters of CONFIG
//	memory      what clients may use, together and one by one
//	keywatch    clients that depend on changes of keys: blocking calls, tracking, WATCH
//	messaging   Pub/Sub
//	monitoring  statistics, SLOWLOG, LATENCY, MONITOR and CLIENT LIST
//	remote      other servers: relays, the topology, MIGRATE, the Redis that the cluster follows, and Redis replicas
//
// # Adding a command of the server
//
// See the package comment of server/internal/commands.
package server
