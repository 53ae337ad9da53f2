package decide

import "redoubt/internal/cluster/history"

// Decision is what a node does next.
type Decision struct {
	Action Action
	Reason Reason // for Wait and Refuse
	// Peer is the peer whose answer led to the decision, or nil. It points into Facts.Peers.
	Peer *Peer

	// ClusterID is the ID to bootstrap with or, for Wait, the ID to announce.
	ClusterID uint64
	// Member is the member to replace, and Admission is what authorizes the replacement.
	Member    Member
	Admission Admission
	// Alone makes a Restored directory the only voter. The other initial members then receive their state from it.
	Alone bool
}

// Action is the kind of a Decision.
type Action string

// The actions. After Join or TakePlace the node has no state, and stays out of elections until it has received a state
// that includes its incarnation.
const (
	Resume    Action = "resume"
	Found     Action = "found"
	Join      Action = "join"
	TakePlace Action = "take the place of a member"
	Recover   Action = "recover" // the node builds the cluster of its Step, or waits for the one that does
	Wait      Action = "wait"
	Refuse    Action = "refuse"
)

// Admission identifies what authorizes a node to replace a member.
type Admission int

// The kinds of admission.
const (
	Committed  Admission = iota + 1 // the membership already includes the pending incarnation
	Vacant                          // no process has ever been known as that member
	ByLeader                        // the node has to ask the leader
	ByOperator                      // an operator has to send RAFT REPLACE
)

// Reason explains why a node waits or refuses to start. {peer} is a placeholder for the address of Decision.Peer.
type Reason string

// The reasons to wait.
const (
	NoAnswer  Reason = "{peer} has to answer before a cluster is bootstrapped"
	NoCluster Reason = "no running member of the cluster answers"
	NoLeader  Reason = "the cluster of {peer} has no leader, so no majority can admit this node: start the " +
		"members that are down, or run `redoubt recover --plan` if a majority is lost for good"
	NotEmpty Reason = NoCluster + ", and this data directory shows that there was one: start the members, " +
		"or run `redoubt recover --plan`"
	TwoClusters Reason = "nodes of two clusters answer, one of them at {peer}: stop those that do not belong here, " +
		"or run `redoubt recover --plan`"
	PeerHasData Reason = "{peer} shows an earlier cluster, but no running member of that cluster answers: start the " +
		"members, or run `redoubt recover --plan`"
	PeerDiffers Reason = "{peer} was started with a different Config.Cluster or Config.Installation"
	FounderLost Reason = "{peer} knows an initial member that has since lost its data. The others have to elect a " +
		"leader; if too few are left and the cluster was never used, move all data directories aside"
	ArchiveObjects     Reason = "the archive does not permit a new cluster"
	PeerArchiveObjects Reason = "the archive of {peer} shows an earlier cluster"
	PeerArchiveUnknown Reason = "{peer} has yet to list its archive"
	NotFirst           Reason = "the first initial member, {peer}, has to begin"
	Listening          Reason = "members of an earlier cluster may still connect"
	Announcing         Reason = "the other initial members have to agree on the id of the cluster"
	DirRequested       Reason = "a command such as `redoubt restore` has locked the data directory"
	HasLostWrites      Reason = history.Conflict + " that the cluster of {peer} lacks. " + history.PlanAdvice
	Occupied           Reason = "two processes have the same id, so stop one of them"
)

// IsRoutine reports whether this wait is a normal part of a healthy bootstrap.
func (r Reason) IsRoutine() bool {
	return r == PeerArchiveUnknown || r == NotFirst || r == Listening || r == Announcing
}

// The reasons to refuse.
const (
	Removed      Reason = "{peer} reports that this node was removed"
	Stale        Reason = "{peer} reports that another data directory has taken the place of this one"
	OtherCluster Reason = "the data directory belongs to another cluster than {peer}, and is left as it is"
	NotListed    Reason = "nothing was bootstrapped: {peer} has a cluster already. To join it, start this node " +
		"with redoubt.Join and without Config.Cluster"
	OnlyCopy   Reason = "the data directory has held a cluster, and there is no other node to get its data from"
	HalfJoined Reason = "the data directory belongs to a node that has not finished joining a cluster: " +
		"start it with redoubt.Join"
	LearnerAlone Reason = "a learner cannot bootstrap a cluster: start the node with redoubt.Join"
)

func wait(why Reason, p *Peer) Decision   { return Decision{Action: Wait, Reason: why, Peer: p} }
func refuse(why Reason, p *Peer) Decision { return Decision{Action: Refuse, Reason: why, Peer: p} }

func takePlace(m Member, by Admission, p *Peer) Decision {
	return Decision{Action: TakePlace, Member: m, Admission: by, Peer: p}
}
