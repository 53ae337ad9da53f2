// Package router takes the calls of a client that knows nothing of shards to the shards that serve their keys.
//
// A call runs at another shard in a proxy: a session there that has the client's user. A Client borrows proxies from
// the node's Pool for each request, and keeps one only while it blocks, watches or tracks keys there. Calls and replies
// travel in RESP, so a reply passes through unchanged.
//
// A call is repeated only if it was certainly not executed, or only reads. A write whose reply is lost gets UNCERTAIN.
//
//	scope.go        which shards a call concerns, and which calls may share a request
//	commands.go     the commands that do not simply follow their keys
//	client.go       the proxies of a client
//	pool.go         the proxies that clients share
//	retry.go        which calls are repeated; following a slot from shard to shard
//	proxy.go        one connection to another shard
//	control.go      what a node and its proxy say to each other besides calls and replies
//	reply.go        keeping replies in memory, and decoding them
//	pipeline.go     calls on keys, to all their shards at once
//	async.go        the same for event loops
//	split.go        calls on keys of several slots
//	split_exec.go   transactions on keys of several slots
//	spread.go       calls that concern all shards
//	scan.go         SCAN
//	transaction.go  WATCH and EXEC
//	block.go        blocking calls and WAIT
//	listen.go       client tracking by prefixes
package router
