package decide

import "redoubt/internal/cluster/history"

// Facts is the input to Decide: everything a node knows at startup.
type Facts struct {
	Dir      Directory
	Timeline history.Timeline // from the directory's damage mark, if any
	Settings Settings
	Peers    []Peer // every address that was asked, except the node's own
	Archive  Archive

	// SuccessorBegan is when another cluster replaced the directory's in the archive, in Unix milliseconds, or 0.
	SuccessorBegan int64

	// Copy describes the directory. Its log has been read if there is a Step, or a sign of a successor.
	Copy history.Copy
	// Choice is the ID of the configured recovery token, or 0. Step is its part that concerns this node, or nil.
	Choice    uint32
	Step      *history.Step
	successor *Peer // if not nil, only its cluster counts

	// NewClusterID is the cluster ID to use if this node is the first to bootstrap.
	NewClusterID uint64
	// Announced is the cluster ID that the node published before it surveyed Peers, or 0.
	Announced uint64
	// Listened is set once members at unknown addresses have had time to dial this node.
	Listened bool
	// Overdue is set once a node that could resume or refuse has waited long enough for a better option.
	Overdue bool
	// Incumbent is another address at which a member with this node's ID and intact data recently answered, or "".
	Incumbent string
}

// Directory describes the data directory. The IDs are 0 if the directory has no readable identity.
type Directory struct {
	Condition                      Condition
	ClusterID, NodeID, Incarnation uint64
	// Pending is the incarnation with which the node has requested admission, or 0. That incarnation has never voted or
	// stored an entry.
	Pending uint64
	// Requested is set while a tool is working on the directory.
	Requested bool
	// Foreign is set if the directory has run under another installation name.
	Foreign bool
	// Superseded is set if the last process has seen the successor of its cluster.
	Superseded bool
}

// Condition is the state of a directory as far as local inspection can tell. Only the cluster can detect that a
// directory is stale.
type Condition int

// The conditions of a directory.
const (
	Empty     Condition = iota // has no trace of a member
	Sound                      // belongs to a member, and no damage is known
	Restored                   // was restored as one of several initial members, and never started
	Suspect                    // is corrupt or damaged, but its log may still be needed
	Damaged                    // does not open
	Abandoned                  // holds a branch of history that the cluster has discarded
	SetAside                   // has only content that was set aside
)

// Settings is the part of the configuration that affects the decision.
type Settings struct {
	Addr        string // the Raft address, which identifies the node
	FounderID   uint64 // 0 if the node may only join
	HasSeeds    bool   // the node was given client addresses of the cluster
	Learner     bool
	SelfHeal    bool
	BoundedWait bool // the application may not open the other nodes until this one is open
}

// Archive is what a listing of the archive shows.
type Archive int

// The states of an archive.
const (
	ArchiveUnknown Archive = iota // could not be listed
	ArchiveClean                  // has no history, or the node has no archive
	ArchiveUsed                   // has history
)

// Peer is the result of querying one address.
type Peer struct {
	Addr      string
	FounderID uint64 // the ID of the initial member configured at this address, or 0
	Seed      bool   // the settings list it as a client address
	State     State

	Copy       history.Copy // what it holds, if it is Running
	Supersedes bool         // its cluster has taken the place of ours

	ClusterID   uint64  // 0 if unknown
	Quarantined bool    // its cluster was restored, and has yet to serve
	Differs     bool    // its initial members or installation differ from ours
	Archive     Archive // the state of its archive, if it is Blank
	// Met lists the members whose incarnation the peer has recorded, which it does before exchanging any Raft message.
	Met  []uint64
	View View // if it is Running
}

// State classifies what is running at an address.
type State int

// The states of a peer.
const (
	Absent        State = iota // nothing accepts connections
	Unclear                    // something accepts connections, but gives no answer that can be understood
	Blank                      // a node that waits with an empty directory
	Bootstrapping              // an initial member that has neither voted nor logged an entry
	HasData                    // evidence of an earlier cluster, without a usable membership
	Running                    // a member with history
)

// View is a committed membership, as applied by a running member.
type View struct {
	Index     uint64
	Members   []Member
	Timeline  history.Timeline
	LastID    uint64 // the highest ID ever assigned
	HasLeader bool
	Heals     bool // the cluster version permits healing
	Bars      bool // the cluster remembers that it has removed the asking node
}

// Member is a member in a View.
type Member struct {
	ID          uint64
	Addr        string
	Incarnation uint64 // 0 if the member has never announced itself
}
