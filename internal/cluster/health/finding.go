package health

import "slices"

// Cause is a kind of fault. Its value is the name of the alarm.
type Cause string

// The faults of nodes.
const (
	NodeDown       Cause = "node-down"       // no member hears it
	Refused        Cause = "peer-refused"    // it answers, but the handshake fails; Node is 0 if all peers do that
	Corrupt        Cause = "corrupt"         // its state differs from the majority's, or is damaged
	DiskLow        Cause = "disk-low"        // it has less than its reserve of free space
	DiskStalled    Cause = "disk-stalled"    // a write to its log does not finish
	DiskSlow       Cause = "disk-slow"       // its syncs take much longer than those of its peers
	ApplierStalled Cause = "applier-stalled" // it does not finish an entry that its peers have applied
	ApplierSlow    Cause = "applier-slow"    // it takes much longer than its peers to apply the same entries
	CPUStarved     Cause = "cpu-starved"     // it waits for a CPU, although it uses little CPU time
	Snapshot       Cause = "snapshot"        // it is receiving or installing a snapshot
	Behind         Cause = "behind"          // it lags, and no other finding explains why
)

// The faults of the network.
const (
	LinkDown    Cause = "link-down"    // nothing arrives, in at least one direction
	LinkStalled Cause = "link-stalled" // heartbeats arrive, but large frames do not
	LinkSlow    Cause = "link-slow"    // round trips take much longer than usual
)

// Fault is a cause and its location.
type Fault struct {
	Cause Cause
	Node  uint64
	// Peer is the other end of a faulty link, and is greater than Node. It is 0 if Node alone is at fault, which
	// includes a network fault on all its links.
	Peer uint64
}

// Finding is a fault with the measurements that show it.
type Finding struct {
	Fault
	Evidence string // a clause, such as "a write to its log has been pending for 12s"
}

// Summary is what a node tells operators about the health of its group.
type Summary struct {
	// Findings are the faults that have lasted long enough to deserve an alarm.
	Findings []Finding
	// Dependable are the voters on which a quorum can count.
	Dependable []uint64
	// NoQuorum means that there is a leader, but that no majority can store its entries. Neither slowness nor a lack of
	// disk space sets it.
	NoQuorum bool
	// CutOff means that the others commit, but that a stall of this node or of its link to the leader keeps its own
	// clients' writes from completing.
	CutOff bool
	// KeepsPace means that this node is working through a backlog together with its leader, so that another node would
	// not serve its clients much sooner.
	KeepsPace bool
}

// IsLinkStalled reports whether large frames do not pass between two members.
func (s *Summary) IsLinkStalled(a, b uint64) bool {
	return slices.ContainsFunc(s.Findings, func(f Finding) bool {
		isEnd := func(id uint64) bool { return id == a || id == b }
		return f.Cause == LinkStalled && isEnd(f.Node) && (f.Peer == 0 || isEnd(f.Peer))
	})
}
