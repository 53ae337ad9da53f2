// Package health judges the members of a Raft group by their progress.
//
// # The problem
//
// A member that answers heartbeats may still do no work: its disk hangs, its applier is stuck, it gets no CPU, or its
// network drops large packets. But a member that takes long may also be doing its best with a large value, a long
// script or too many clients. Replacing such a leader only repeats the work elsewhere.
//
// # The model
//
// Every member measures itself and its incoming links, and sends the result to all others as a Report on the control
// stream. It also sends each of them a probe on the bulk stream, behind any log entries. A Tracker collects these into
// Facts. Assess is a pure function of the Facts, and answers three separate questions about each member:
//
//   - Is it alive? Some member hears it.
//   - Can a quorum count on it? It stores entries about as fast as they are committed, and has room for more.
//   - Is it fit to lead? See Fitness.
//
// The same pass yields the Findings from which alarms derive. Nothing is stored or logged, and Raft's safety depends on
// none of it: a wrong verdict costs an election or delays a membership change.
//
// # Rules
//
//   - A stall is a lack of progress, never the age of an entry. Bytes count as they arrive, even within a frame. A disk
//     gets time in proportion to the size of a write, and an applier to the time that the entry took elsewhere.
//   - Slowness is relative. It compares the same work on different members, with a ratio and an absolute floor, and
//     discounts the time that a busy process waits for a CPU.
//   - A link is slow relative to its own best round trip, so a distant member is not a sick one.
//   - A link that has stalled recovers only when a large frame passes. Its sender pads the probes until then. The other
//     links of both ends are padded too, and so show whether the link or a node is at fault.
//   - A member that sends no reports, such as one of release 0.9.0, is judged by what Raft knows about it.
package health
