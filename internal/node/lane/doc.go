// Package lane keeps the backlog of costly requests in front of the log.
//
// Every node executes every logged write, and every read waits for the writes before it. A backlog inside the log
// therefore delays all clients, and cannot be taken back. In front of the log, cheap requests overtake it, its owner is
// known, and the reads and pops of clients that have given up can be dropped.
//
// The lane only decides when a request is proposed or read, and whether it is. A wrong prediction costs time, and never
// changes a logged result. A connection's order holds because it has one request in flight at a time.
//
//  1. Measure. The state machine reports each call that outlasts its first slice (meter.go). Every node applies every
//     write, so all of them learn of a costly one while it is still running, without any messages.
//  2. Predict. A table maps a command or script and its first key to an execution time (costs.go). Connections would be
//     the wrong identity: a pool has many, and a retry opens a new one. Cheap writes bypass the lane.
//  3. Queue. Costly requests wait in one flow for each command or script, and the flows are served round robin
//     (lane.go). A flow may have a window of work in the log, which is just large enough to keep the applier busy.
//  4. Pause. While other clients are active, writes of several milliseconds get about half of the applier (pacer.go).
//     Otherwise a client that waits for each reply would complete only one command per window, and a follower that is
//     slightly slower would fall ever further behind.
//  5. Drop. Reads and pops leave a standing queue unexecuted once their client has given up (turn.go). Writes stay
//     unless their client is killed. Clients that time out and retry would therefore fill the node, so a flow refuses
//     new writes while departed clients hold load.DepartedMax.
//
// Reads need no prediction, because they can be abandoned and repeated: see reading.go. hints.go predicts which writes
// can run as reads, and tally.go records who is responsible for the load.
package lane
