// Package backend decides where a client's calls run, which hides sharding from the layers above it.
//
// Client holds the per-client state, and Client.Choose selects one of four backends, each in a file of the same name:
//
//	local        The cluster is not sharded, and this node executes everything.
//	redirecting  The client speaks Redis Cluster, and is sent to the right node with MOVED.
//	routing      The client is unaware of shards, and package router forwards its calls.
//	proxied      The client is another shard's router, and is redirected in the router's own protocol.
//
// A backend's view of slot ownership is only a hint, because a slot can move while a call waits to be committed. The
// engine is authoritative: it answers command.Moved without executing the call, and the backend then redirects or
// reroutes it.
//
// Home applies changes to the users and settings that all shards share.
package backend
