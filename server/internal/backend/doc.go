// Package backend decides where the calls of a client run, so that the code above it need not know of shards.
//
// A Client has what is kept for one client, and Client.Choose returns the Backend for its next calls:
//
//	local        local.go        The cluster has no shards, and this node executes everything.
//	redirecting  redirecting.go  The client speaks Redis Cluster, and is sent to the right node with MOVED.
//	routing      routing.go      The client knows nothing of shards, and package router forwards its calls.
//
// At the other shard, a forwarded call belongs to a proxied client (proxied.go). That is redirected too, but in the
// router's own protocol.
//
// No backend can be sure where a slot is, because it may move while a call waits for the log. The engine has the last
// word. It answers with command.Moved if it has not executed a call, and the call is then redirected or routed.
//
//	client.go   Client, and what it needs of a connection
//	async.go    segments of event loops
//	sharded.go  what the backends of a sharded cluster have in common
//	host.go     the client as the router sees it
//	home.go     changes of users and settings, which all shards share
//	scripts.go  the scripts that a routed client has sent
package backend
