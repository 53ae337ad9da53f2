package start

import "redoubt/internal/cluster/history"

// Facts are what a node knows when it starts.
type Facts struct {
	Dir      Directory
	Timeline history.Timeline // of a directory that a running node has marked as damaged
	Settings Settings
	Peers    []Peer // every address that was asked, except the node's own
	Archive  Archive
	Fate     Fate // if MayGiveUp holds

	// Holdings are those of all nodes that wait for the same restore, including this one and those of other shards.
	Holdings []Holding
	// Accepted are the losses to which a person has consented.
	Accepted []Span

	// NewClusterID is the id that a cluster gets if this node is the first to found it.
	NewClusterID uint64
	// Announced is the cluster that the node has named in its own answer since before it asked Peers, or 0.
	Announced uint64
	// Listened says that members at unknown addresses have had the time to call this node.
	Listened bool
	// Overdue says that a node that could resume has waited long enough for something better.
	Overdue bool
	// Incumbent is another address at which a member with the id of this node has lately answered with its data, or "".
	Incumbent string
}

// Directory describes the data directory. The ids are 0 if the directory has no readable identity.
type Directory struct {
	Condition                      Condition
	ClusterID, NodeID, Incarnation uint64
	// Pending is the incarnation under which the node has asked for a place, or 0. It has never voted or stored an
	// entry.
	Pending uint64
	// Spent is the value of Settings.Over with which the node has run, or else the moment to which its cluster was
	// restored.
	Spent int64
	// Refused is the last value of Settings.Over that the node has refused.
	Refused int64
	// Requested says that a tool is working on the directory.
	Requested bool
}

// Condition is what a directory shows by itself. Only the cluster can tell that a directory is stale.
type Condition int

// The conditions of a directory.
const (
	Empty     Condition = iota // has no trace of a member
	Sound                      // belongs to a member, and no damage is known
	Restored                   // was restored as one of several founders, and never started
	Suspect                    // is corrupt or has shown damage, but its log may still count
	Damaged                    // does not open
	Abandoned                  // holds a branch of history that the cluster has given up
	SetAside                   // has only content that was set aside
)

// Settings are the settings that bear on the decision.
type Settings struct {
	Addr        string // the Raft address, which is the name of the node
	FounderID   uint64 // 0 if the node may only join
	HasSeeds    bool   // the node was given client addresses of the cluster
	Learner     bool
	SelfHeal    bool
	Restore     bool // the node was given a moment to restore
	BoundedWait bool // the program may open the other nodes only after this one
	// Over is the moment to restore, in ms since the epoch, if the restore may replace data. Otherwise it is 0.
	Over int64
	// Future says that Over was in the future when the node started.
	Future bool
}

// Strict reports whether silence keeps the node from founding a cluster.
func (s Settings) Strict() bool { return s.SelfHeal || s.Restore }

// Archive is what a listing of the archive shows.
type Archive int

// The verdicts on an archive.
const (
	ArchiveUnknown    Archive = iota // could not be listed
	ArchiveClean                     // has no history, or the node has no archive
	ArchiveUsed                      // has history
	ArchiveRestorable                // has history, which the settings permit to restore
)

// Peer is the answer or the silence of one address.
type Peer struct {
	Addr      string
	FounderID uint64 // the id under which the settings list the address, or 0
	Seed      bool   // the settings list it as a client address
	State     State

	ClusterID, Parent uint64  // 0 if unknown
	Branch            uint64  // the last entry that its cluster has from Parent
	Quarantined       bool    // its cluster was restored, and has yet to serve
	Differs           bool    // it has other founders, another installation or another moment to restore
	SameMoment        bool    // it has the same moment to restore
	Refused           bool    // it has refused the moment in Settings.Over
	Archive           Archive // its own verdict, if it is Blank
	// The members whose incarnation it has recorded, as it does before any exchange with them.
	Met  []uint64
	View View // if it is Running
}

// State is what is at an address.
type State int

// The states of a peer.
const (
	Absent         State = iota // nothing accepts connections
	Unclear                     // something accepts connections, but gives no answer that can be understood
	Earlier                     // a node of a release that does not tell its membership
	EarlierFounder              // like Earlier, but known to be a fellow founder with history
	Blank                       // a node that waits with an empty directory
	Bootstrapping               // a founder that has neither voted nor logged an entry
	HasData                     // a node that shows an earlier cluster, but cannot speak for it
	Running                     // a member with history
)

// View is a committed membership, as a running member has applied it.
type View struct {
	Index     uint64
	Members   []Member
	Timeline  history.Timeline
	LastID    uint64 // the highest id ever assigned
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
