// Package execute runs admitted calls. It is the only package in the server that submits requests to the engine.
//
// Every client request goes through Client.do:
//
//  1. Sign. The request is tagged with the version of the ACL users that authorized it, so that the engine can reject
//     it if the users have changed since.
//  2. Place. A Backend decides where the calls run, and passes the local ones to Client.Here.
//  3. Charge. Memory for copies of the writes and for the replies is charged to the client's account.
//  4. Execute. The engine runs the request.
//  5. Retry. If memory ran short, the client waits for it. If the users changed, the calls are authorized again.
//
// Client.Answer then emits each reply, and Client.Record updates the statistics. An event loop must not block, so it
// performs the same steps through Async and leaves retries to the client's goroutine.
//
// Segment batches the calls of a pipeline or transaction. Standalone adapts clients without a connection, such as HTTP
// requests, and Engine submits the node's own requests.
package execute
