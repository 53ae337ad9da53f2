package raftnode

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"

	pb "go.etcd.io/raft/v3/raftpb"

	"redoubt/internal/cluster/gate"
	"redoubt/internal/cluster/healing"
	"redoubt/internal/cluster/history"
	"redoubt/internal/storage/damage"
)

// Member is one node of the group, as recorded in the log.
type Member struct {
	ID uint64 `json:"id"`
	// RaftAddr is the address for other nodes, ClientAddr the one for clients. ClientAddr is empty if the
	// node has none or has not announced itself yet.
	RaftAddr   string `json:"raft_addr"`
	ClientAddr string `json:"client_addr,omitempty"`
	// Incarnation is random and created with the data directory. A node that lost its directory, and with it
	// its votes and acknowledged entries, has a new one. It is 0 until the node has announced itself.
	Incarnation uint64 `json:"incarnation,omitempty"`
	// Learner marks a member that gets the log but does not vote.
	Learner bool `json:"learner,omitempty"`
	// Promote tells the leader to make this learner a voter once it has caught up.
	Promote bool `json:"promote,omitempty"`
	// Version is the newest cluster version that the member agrees to: see version.go. Until it has announced
	// itself, this is 0, or the version to which the cluster has risen without this founder.
	Version uint32 `json:"version,omitempty"`
	// Program is the version of the program on the member: see Program. 0 until it has announced itself.
	Program uint32 `json:"program,omitempty"`
	// Run and Starts identify the process that is the member: see copies.go. They are 0 before version 2.
	Run    uint64 `json:"run,omitempty"`
	Starts uint64 `json:"starts,omitempty"`
}

// membership is the group's own data in the state machine. It is stored in the same batch as the effects of
// the entries up to the applied index.
type membership struct {
	ClusterID uint64   `json:"cluster_id"`
	Members   []Member `json:"members"` // ascending by ID
	// LastID is the highest id ever assigned. Ids up to it that belong to no member were removed and are
	// never assigned again. A higher id belongs to a member that this node has not heard of yet.
	LastID uint64 `json:"last_id,omitempty"`
	// Gone has the incarnations of the members removed last, the latest at the end. From gate.Healing on it also has
	// replaced incarnations.
	Gone []uint64 `json:"gone,omitempty"`
	// Version is the version of the cluster; 0 means 1.
	Version uint32 `json:"version,omitempty"`
	// Attendance has the members that were ever absent: see absence.go.
	Attendance map[uint64]attendance `json:"attendance,omitempty"`
	// Ledger records healings and removals. It is empty before gate.Healing.
	Ledger healing.Ledger `json:"ledger,omitzero"`
	// Ancestors has the clusters from which this one descends by restores, its parent first. It lacks those that were
	// restored before gate.Ancestors.
	Ancestors []uint64 `json:"ancestors,omitempty"`
	// History is empty before gate.Epochs.
	History history.State `json:"history,omitzero"`

	index uint64 // the applied index at which the applier has published this membership; not stored
}

// removedMax is how many removed incarnations are remembered. They are needed only while a request to join
// may still be in progress.
const removedMax = 64

// ancestorsMax is how many ancestors are remembered.
const ancestorsMax = 64

// InitialMembership encodes the membership of a new cluster: the group's data in the state at
// raftlog.InitialPosition, before any entry.
func InitialMembership(clusterID uint64, members []Member) ([]byte, error) {
	return InitialMembershipUpTo(VersionMax, clusterID, members)
}

// InitialMembershipUpTo is InitialMembership for a founder with the given Config.VersionLimit.
func InitialMembershipUpTo(versionLimit uint32, clusterID uint64, members []Member) ([]byte, error) {
	ms := membership{ClusterID: clusterID, Members: sorted(members)}
	ms.LastID = ms.Members[len(ms.Members)-1].ID
	if len(members) == 1 { // there is no member whose build could be older
		ms.Version = versionLimit
	}
	return json.Marshal(ms)
}

// SucceedingMembership is InitialMembership for a new cluster that takes over the state of another one with
// the membership old. The cluster version is kept, and this build must know it.
func SucceedingMembership(old []byte, clusterID uint64, members []Member) ([]byte, error) {
	before, err := decodeMembership(old)
	if err != nil {
		return nil, err
	}
	ms := membership{ClusterID: clusterID, Members: sorted(members), Version: before.Version}
	if ms.version() >= gate.Ancestors {
		ancestors := slices.Insert(before.Ancestors, 0, before.ClusterID)
		ms.Ancestors = ancestors[:min(len(ancestors), ancestorsMax)]
	}
	ms.LastID = ms.Members[len(ms.Members)-1].ID
	return json.Marshal(ms)
}

// MembershipFrom returns the membership meta with a cluster version of at least version. Replay raises the version of
// the state, but not that of the membership, which is what keeps older builds out.
func MembershipFrom(version uint32, meta []byte) ([]byte, error) {
	ms, err := decodeMembership(meta)
	if err != nil || version <= ms.version() {
		return meta, err
	}
	if err := checkVersion(version); err != nil {
		return nil, err
	}
	ms.Version = version
	return json.Marshal(ms)
}

func sorted(members []Member) []Member {
	return slices.SortedFunc(slices.Values(members), func(a, b Member) int { return cmp.Compare(a.ID, b.ID) })
}

// StateVersion returns the cluster version in the group's own data of a state.
func StateVersion(meta []byte) (uint32, error) {
	ms, err := decodeMembership(meta)
	return ms.version(), err
}

// StateCluster returns the id of the cluster in the group's own data of a state.
func StateCluster(meta []byte) (uint64, error) {
	ms, err := decodeMembership(meta)
	return ms.ClusterID, err
}

// Members returns the members in the group's own data of a state.
func Members(meta []byte) ([]Member, error) {
	ms, err := decodeMembership(meta)
	return ms.Members, err
}

func decodeMembership(meta []byte) (membership, error) {
	var ms membership
	err := json.Unmarshal(meta, &ms)
	if newer := checkVersion(ms.version()); newer != nil { // the format of other fields may have changed
		return ms, newer
	}
	if err != nil {
		return ms, fmt.Errorf("malformed membership in the state: %w", err)
	}
	if ms.ClusterID == 0 || len(ms.Members) == 0 {
		return ms, damage.Errorf("membership in the state is empty: %q", meta)
	}
	for _, m := range ms.Members { // states written before members could change lack it
		ms.LastID = max(ms.LastID, m.ID)
	}
	return ms, nil
}

// FindMember finds the member with this incarnation in what Group.Membership has returned.
func FindMember(meta []byte, incarnation uint64) (clusterID, id uint64, err error) {
	ms, err := decodeMembership(meta)
	if err != nil {
		return 0, 0, err
	}
	for _, m := range ms.Members {
		if m.Incarnation == incarnation && incarnation != 0 {
			return ms.ClusterID, m.ID, nil
		}
	}
	return 0, 0, fmt.Errorf("no member has the incarnation %016x", incarnation)
}

// GetsVote reports whether the member with this incarnation is a voter or is to become one, according to what
// Group.Membership has returned. It also returns the id of the member.
func GetsVote(meta []byte, incarnation uint64) (id uint64, votes bool) {
	ms, _ := decodeMembership(meta) // FindMember reports the error
	for _, m := range ms.Members {
		if m.Incarnation == incarnation {
			return m.ID, !m.Learner || m.Promote
		}
	}
	return 0, false
}

// PeersOf returns where the group's own data of a state has the other members than the node itself.
func PeersOf(meta []byte, self uint64) (map[uint64]string, error) {
	ms, err := decodeMembership(meta)
	peers := make(map[uint64]string)
	for _, m := range ms.Members {
		if m.ID != self {
			peers[m.ID] = m.RaftAddr
		}
	}
	return peers, err
}

func (ms membership) find(id uint64) (Member, bool) {
	for _, m := range ms.Members {
		if m.ID == id {
			return m, true
		}
	}
	return Member{}, false
}

// with returns a copy in which m replaces the member of the same id. An incarnation that is known is never
// replaced: a node that lost its data must be added or replaced by an operator.
func (ms membership) with(m Member) (membership, bool) {
	i := slices.IndexFunc(ms.Members, func(o Member) bool { return o.ID == m.ID })
	if i < 0 {
		return ms, false
	}
	old := ms.Members[i]
	if old.Incarnation != 0 && old.Incarnation != m.Incarnation || old.outdates(m.Run, m.Starts) {
		return ms, false
	}
	m.Learner, m.Promote = old.Learner, old.Promote // an announcement does not change the role
	if m == old {
		return ms, false
	}
	ms.Members = slices.Clone(ms.Members)
	ms.Members[i] = m
	return ms, true
}

// removed reports whether id belonged to a former member.
func (ms membership) removed(id uint64) bool {
	_, is := ms.find(id)
	return !is && id <= ms.LastID
}

// voters counts the voting members that match.
func (ms membership) voters(match func(Member) bool) int {
	n := 0
	for _, m := range ms.Members {
		if !m.Learner && match(m) {
			n++
		}
	}
	return n
}

func everyMember(Member) bool { return true }

func (ms membership) confState() *pb.ConfState {
	cs := &pb.ConfState{}
	for _, m := range ms.Members {
		if m.Learner {
			cs.Learners = append(cs.Learners, m.ID)
		} else {
			cs.Voters = append(cs.Voters, m.ID)
		}
	}
	return cs
}
