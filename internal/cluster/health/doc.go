// Package health detects members of a Raft group that are alive but not making progress.
//
// A member can answer heartbeats while its disk hangs, its applier is stuck, it is starved of CPU, or its network drops
// large packets. Timeouts alone cannot detect this, because a slow member may simply be handling a large value, a long
// script or too many clients. Replacing such a leader would only repeat the work elsewhere.
//
// # Model
//
// Each member measures itself and its incoming links, and sends the results to all others as a Report on the control
// stream. It also sends them probes on the bulk stream, queued behind any log entries. A Tracker collects both into
// Facts. Assess is a pure function of the Facts that answers three questions about each member:
//
//   - Is it alive? Some member hears from it.
//   - Can a quorum rely on it? It stores entries about as fast as they are committed, and has space for more.
//   - Is it fit to lead? See Fitness.
//
// The same pass produces the Findings behind the alarms. Nothing is persisted or replicated, and Raft's safety does not
// depend on any of it: a wrong verdict costs an election or delays a membership change.
//
// # Rules
//
//   - A stall is a lack of progress, not an old entry. Bytes count as they arrive, even within a frame. A disk is
//     allowed time in proportion to the size of a write, and an applier in proportion to the time the entry took
//     elsewhere.
//   - Slowness is relative. The same work is compared across members, using a ratio and an absolute floor, and
//     discounting the time that a busy process waits for a CPU.
//   - Work that only one member does, such as the reads in its clients' transactions, does not count against it.
//   - A link is compared with its own best round-trip time, so a distant member is not considered unhealthy.
//   - A stalled link recovers only when a large frame gets through, so its sender pads the probes until then. The other
//     links of both ends are also padded, which shows whether the link or a node is at fault.
//   - A member that sends no reports is judged by its Raft progress.
package health
