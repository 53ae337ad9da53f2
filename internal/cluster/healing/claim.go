// Package healing defines the types that a self-healing node and its leader share: the node's Claim, the leader's
// Refusal, and the replicated Ledger of healings and removals. The protocol is described in internal/node/healing.go.
package healing

import "fmt"

// Cause is why a member needs a new data directory.
type Cause string

// The causes of a healing.
const (
	Lost    Cause = "lost"    // the directory is empty
	Damaged Cause = "damaged" // a file is missing or fails its checksum
	Corrupt Cause = "corrupt" // the state differs from that of a majority
)

// Causes lists all causes.
var Causes = []Cause{Lost, Damaged, Corrupt}

// Claim is a node's request for admission without operator approval. With a Cause, it asks to replace an existing
// member. Without one it asks to join as a new member, which is denied to removed nodes.
type Claim struct {
	// Cluster is the intended cluster's ID, in case the address has been reassigned by the time the claim arrives. A
	// new node may pass 0, because older releases do not report their cluster ID in advance.
	Cluster uint64 `json:"cluster"`
	// Member is the member to heal. Without a Cause, it is the node's ID as an initial member, or 0.
	Member uint64 `json:"member,omitempty"`
	// Old is the incarnation to replace, so that a late claim cannot displace a successor.
	Old   uint64 `json:"old,omitempty"`
	Cause Cause  `json:"cause,omitempty"`
}

// Reason classifies a Refusal.
type Reason string

// Reasons that may clear up without operator action.
const (
	Unavailable  Reason = "unavailable"   // no leader has decided, or no other reason applies
	NoMajority   Reason = "no-majority"   // the healthy other voters are not a majority
	Busy         Reason = "busy"          // another member is healing
	Running      Reason = "running"       // the leader still hears the old incarnation
	Outdated     Reason = "outdated"      // the membership contradicts the claim
	Unsupported  Reason = "unsupported"   // the cluster version is too low
	OtherCluster Reason = "other-cluster" // the claim has reached a node of another cluster
)

// Reasons that are final.
const (
	Removed  Reason = "removed"  // an operator has removed the member
	Replaced Reason = "replaced" // the new incarnation was a member before
	Limit    Reason = "limit"    // the member has healed too often
)

// Refusal is the rejection of a Claim. Unless it is final, an earlier attempt may still take effect.
type Refusal struct {
	Reason Reason `json:"reason"`
	Detail string `json:"detail"`
}

// Refuse returns a refusal with a formatted detail.
func Refuse(reason Reason, format string, args ...any) *Refusal {
	return &Refusal{reason, fmt.Sprintf(format, args...)}
}

func (r *Refusal) Error() string { return r.Detail }

// IsFinal reports whether the node should stop asking.
func (r *Refusal) IsFinal() bool {
	return r.Reason == Removed || r.Reason == Replaced || r.Reason == Limit
}
