// Package router lets standalone clients use a sharded cluster, by forwarding each command to the shard that serves its
// keys.
//
// A forwarded command runs in a proxy, which is a session on the other shard authenticated as the client's user. A
// Client takes proxies from the node's Pool for each request, and holds on to one only while it blocks, watches or
// tracks keys there. Commands and replies travel as RESP, so replies pass through unchanged.
//
// A command is retried only if it is read-only or was definitely not executed. A write whose reply is lost returns
// UNCERTAIN, unless it is a pop, whose reply is recovered.
//
//	scope.go        determines which shards a command involves
//	commands.go     the table of commands with special routing
//	client.go       Client and its proxies
//	pool.go         the shared proxy pool
//	proxy.go        one connection to another shard
//	control.go      control messages between router and proxy
//	retry.go        retries and redirects
//	pops.go         recovers the replies to pops
//	reply.go        buffers and decodes replies
//	pipeline.go     runs a pipeline on several shards concurrently
//	step.go         a call or a transaction in a pipeline
//	async.go        the non-blocking variant for event loops
//	split.go        splits multi-key commands by slot
//	split_exec.go   splits transactions by slot
//	spread.go       commands that run on all shards
//	catalog.go      session, script and function commands
//	scan.go         SCAN
//	transaction.go  WATCH and EXEC
//	block.go        blocking commands and WAIT
//	listen.go       broadcast-mode client tracking
package router
