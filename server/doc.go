// Package server implements the Redis front end. It speaks RESP2, RESP3 and the inline protocol, executes connection
// and node commands itself, and passes keyspace commands to an Engine. It does not depend on Raft.
//
// # The path of a call
//
// A call is one invocation of a command. Calls from all sources follow the same path:
//
//	connection   event loop   Caller (HTTP)
//	     |           |           |
//	     +------ gateway.admit --+     checks arity, cluster version and ACL rules
//	                 |
//	          execute.Client           retries, audits and records
//	                 |
//	          backend.Backend          runs the call here, redirects it, or routes it to another shard
//	                 |
//	        execute.Client.Here        charges memory, and calls the Engine
//
// For a connection, the steps are:
//
//  1. connection.Conn.Read validates the input, redcon parses it, and serveCommands collects a pipeline (session.go).
//  2. session.dispatch splits the pipeline into segments: runs of calls that can execute together (dispatch.go).
//  3. session.check admits each call, consulting the gateway, the connection state and the backend (admit.go).
//  4. A segment of keyspace calls becomes one request to execute.Client.Run. Other calls go to a handler (handler.go),
//     are queued for EXEC (multi.go), or block on keys (blocking.go).
//  5. execute.Client.Answer passes each reply to an output.Writer, which is flushed at the end of the pipeline.
//
// An event loop performs the same steps without blocking (looprequest.go). Relayed clients (package handback) and
// clients routed from another shard (package proxied) get ordinary sessions: see clientstate.Class.
//
// Only package execute calls Engine.Do, TryRead and BeginWrite, which test/suites/tidy enforces. Dispatch,
// transactions, blocking calls and Caller are unaware of shards: whatever depends on them is a method of the backend.
//
// # Components
//
// New builds the components and wires them together (assemble.go). Each declares the subset of Engine that it needs,
// and none refers back to the Server.
//
//	acceptor       accept.go    owns the listeners; admits, rejects or relays (relay.go) new connections
//	registry       registry.go  tracks clients, assigns IDs, and enforces maxclients and the idle timeout
//	reserve        reserve.go   admits operators and joining nodes beyond maxclients
//	gateway        gateway.go   performs the checks common to all calls
//	loopPool       looppool.go  attaches sessions to event loops (eventloop.go)
//	nodeState      loading.go   tracks startup progress and the cluster version
//	waitingEngine  waiting.go   substitutes for the engine of a node that is waiting to start
//	stopStages     stop.go      tracks the progress of a graceful shutdown
//	effects        effects.go   fans out the effects of applied entries to the other components
//
// The rest lives in packages under internal, which know neither Server nor session. Command handlers access a session
// through handlerClient (client.go).
//
//	socket       connection I/O and reply buffering
//	clientstate  per-connection state
//	transaction  the MULTI queue and watched keys
//	admission    ACL users, protected mode, CLIENT PAUSE, and Cluster and Sentinel emulation
//	execute      the only path to the Engine
//	backend      local execution, redirection and routing
//	commands     the command table and handlers; its package comment explains how to add a server command
//	syntax       argument parsing helpers
//	params       CONFIG parameters
//	memory       client memory budgets
//	keywatch     blocking calls, client-side caching and WATCH
//	messaging    Pub/Sub
//	monitoring   statistics, SLOWLOG, LATENCY, MONITOR and CLIENT LIST
//	remote       relay and handback, proxied sessions, topology, MIGRATE, and replication from and to Redis
//
// # Testing
//
// Use startServer (fake_test.go) by default. It runs a Server on a fake engine, so a test can inspect requests and
// inject errors or node states; info_test.go is a short example. The fake engine does not run the real keyspace
// commands. If a test needs those, use startSmallNode (budget_node_test.go, in package server_test), which runs a real
// single-node cluster. Tests that need elections or replication belong under test/suites.
package server
