package raftnode

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"

	pb "go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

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
	// Version is the newest cluster version that the member agrees to: see version.go. Until it has announced itself,
	// this is 0, or the version to which the cluster has risen without this initial member.
	Version uint32 `json:"version,omitempty"`
	// Program is the version of the program on the member: see Program. 0 until it has announced itself.
	Program uint32 `json:"program,omitempty"`
	// Run and Starts identify the process that is the member: see admission.go. They are 0 before version 2.
	Run    uint64 `json:"run,omitempty"`
	Starts uint64 `json:"starts,omitempty"`
}

// membership is the group's replicated metadata. The state machine stores it atomically with the applied entries.
type membership struct {
	ClusterID uint64   `json:"cluster_id"`
	Members   []Member `json:"members"` // ascending by ID
	// LastID is the highest id ever assigned. Ids up to it that belong to no member were removed and are
	// never assigned again. A higher id belongs to a member that this node has not heard of yet.
	LastID uint64 `json:"last_id,omitempty"`
	// Gone lists the most recently removed incarnations, oldest first. From gate.Healing on, it includes replaced ones.
	Gone []uint64 `json:"gone,omitempty"`
	// Version is the cluster version; 0 means 1.
	Version uint32 `json:"version,omitempty"`
	// Attendance holds the members that were ever absent: see delivery.go.
	Attendance map[uint64]attendance `json:"attendance,omitempty"`
	// Ledger records healings and removals. It is empty before gate.Healing.
	Ledger healing.Ledger `json:"ledger,omitzero"`
	// Ancestors lists the clusters that this one was restored from, most recent first. Restores before gate.Ancestors
	// are not recorded.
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

// InitialMembershipUpTo is InitialMembership for an initial member with the given Config.VersionLimit.
func InitialMembershipUpTo(versionLimit uint32, clusterID uint64, members []Member) ([]byte, error) {
	ms := membership{ClusterID: clusterID, Members: sorted(members)}
	ms.LastID = ms.Members[len(ms.Members)-1].ID
	if len(members) == 1 { // there is no member whose build could be older
		ms.Version = versionLimit
	}
	return json.Marshal(ms)
}

// SucceedingMembership is like InitialMembership, for a new cluster that inherits another cluster's state. old is that
// cluster's membership. The cluster version is preserved, and this build must support it.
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

// StateVersion returns the cluster version from a state's group metadata.
func StateVersion(meta []byte) (uint32, error) {
	ms, err := decodeMembership(meta)
	return ms.version(), err
}

// StateCluster returns the cluster ID from a state's group metadata.
func StateCluster(meta []byte) (uint64, error) {
	ms, err := decodeMembership(meta)
	return ms.ClusterID, err
}

// Members returns the members from a state's group metadata.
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

// FindMember looks up a member by incarnation in meta, the result of Group.Membership.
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

// PeersOf returns the Raft addresses of all members except self, from a state's group metadata.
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

// with returns a copy in which m replaces the member of the same ID. An incarnation that is known is never replaced: a
// node that lost its data must be added or replaced by an operator.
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

// Op is the kind of a Change.
type Op string

// The kinds of changes.
const (
	// OpAdd adds a learner. ID 0 means the next free ID. A node that joins with an incarnation takes over a member that
	// an operator has added for the same address and that has no incarnation yet.
	OpAdd Op = "add"
	// OpRemove removes a member permanently.
	OpRemove Op = "remove"
	// OpPromote makes a learner that has caught up a voter.
	OpPromote Op = "promote"
	// OpDemote makes a voter a learner, which then stays one.
	OpDemote Op = "demote"
	// OpReplace gives a member that lost its data directory a new incarnation. The member returns as a
	// learner, and votes again once it has caught up if it was a voter before.
	OpReplace Op = "replace"
)

// Change is a membership change. Member fields that Op does not need are ignored.
type Change struct {
	Op     Op     `json:"op"`
	Member Member `json:"member"`
	// Description describes the joining node's program: see Program. If it is nil, the handshake checks the program
	// later. Only the leader uses it; it is not logged.
	Description []byte `json:"says,omitempty"`
	// Claim is set by Claim. Only the leader uses it; it is not logged.
	Claim *healing.Claim `json:"claim,omitempty"`
	// Healing marks an OpReplace that the node itself has requested, and that also sets its RaftAddr. Only the leader
	// sets it.
	Healing healing.Event `json:"healing,omitzero"`
}

func (c Change) isHealing() bool { return c.Op == OpReplace && c.Healing.Cause != "" }

// IDMax is the highest id, so that an operator cannot use up all IDs. Raft reserves the largest values.
const IDMax = 1 << 32

// change returns the membership after c, the same on every node. It returns false if c has no effect. A
// change that would leave no voter has none, since raft would panic.
func (ms membership) change(c Change) (membership, bool) {
	after, changes := ms.changed(c)
	if !changes || after.voters(everyMember) == 0 {
		return ms, false
	}
	was, _ := ms.find(c.Member.ID)
	return after.recorded(c, was), true
}

// changed is change without the ledger, and without the check that a voter remains.
func (ms membership) changed(c Change) (membership, bool) {
	i := slices.IndexFunc(ms.Members, func(m Member) bool { return m.ID == c.Member.ID })
	if (c.Op == OpAdd) != (i < 0) || c.Op == OpAdd && c.Member.ID <= ms.LastID {
		return ms, false
	}
	ms.Members = slices.Clone(ms.Members)
	switch c.Op {
	case OpAdd: // the leader has chosen an id above all others
		ms.Members = append(ms.Members, c.Member)
		ms.LastID = c.Member.ID
		return ms, true
	case OpRemove:
		ms = ms.withGone(ms.Members[i].Incarnation)
		ms.Members = slices.Delete(ms.Members, i, i+1)
		return ms, true
	}
	m := &ms.Members[i]
	was := *m
	switch c.Op {
	case OpPromote:
		m.Learner = false
		m.Promote = false
	case OpDemote:
		m.Learner = true
		m.Promote = false
	case OpReplace:
		m.Learner, m.Promote = true, m.Promote || !m.Learner
		m.Incarnation = c.Member.Incarnation
		m.ClientAddr = ""
		m.Run = 0
		m.Starts = 0
		if c.isHealing() {
			m.RaftAddr = c.Member.RaftAddr
		}
	default:
		return ms, false
	}
	return ms, *m != was
}

// withGone returns a copy that remembers the incarnation of a former member.
func (ms membership) withGone(incarnation uint64) membership {
	if incarnation != 0 {
		ms.Gone = append(slices.Clone(ms.Gone), incarnation)
		ms.Gone = ms.Gone[max(0, len(ms.Gone)-removedMax):]
	}
	return ms
}

// after reports whether the membership already reflects c, and returns the affected member.
func (ms membership) after(c Change) (Member, bool) {
	if c.Op == OpAdd {
		for _, m := range ms.Members {
			if m.Incarnation == c.Member.Incarnation && (m.Incarnation != 0 || m.RaftAddr == c.Member.RaftAddr) &&
				(c.Member.ID == 0 || c.Member.ID == m.ID) {
				return m, true
			}
		}
		return Member{}, false
	}
	m, is := ms.find(c.Member.ID)
	switch c.Op {
	case OpRemove:
		return Member{}, ms.removed(c.Member.ID)
	case OpPromote:
		return m, is && !m.Learner
	case OpDemote:
		return m, is && m.Learner && !m.Promote
	}
	return m, is && m.Incarnation == c.Member.Incarnation
}

// replacedSince returns the members whose incarnation has changed since before. Either incarnation may be unknown,
// because a node's first snapshot can predate its initial membership.
func (ms *membership) replacedSince(before *membership) (replaced []Member) {
	for _, m := range ms.Members {
		if old := before.incarnationOf(m.ID); old != 0 && m.Incarnation != 0 && old != m.Incarnation {
			replaced = append(replaced, m)
		}
	}
	return replaced
}

// conf returns the change as raft's ConfChange.
func (c Change) conf() (*pb.ConfChange, error) {
	kinds := map[Op]pb.ConfChangeType{
		OpAdd:     pb.ConfChangeAddLearnerNode,
		OpRemove:  pb.ConfChangeRemoveNode,
		OpPromote: pb.ConfChangeAddNode,
		OpDemote:  pb.ConfChangeAddLearnerNode,
		OpReplace: pb.ConfChangeAddLearnerNode,
	}
	kind, ok := kinds[c.Op]
	if !ok {
		return nil, newerEntry(fmt.Sprintf("change of members %q", c.Op))
	}
	context, err := json.Marshal(c)
	return &pb.ConfChange{Type: kind.Enum(), NodeId: new(c.Member.ID), Context: context}, err
}

// decodeChange decodes an entry that changes the members. The part for raft must agree with the part for the
// group.
func decodeChange(data []byte) (Change, *pb.ConfChange, error) {
	var c Change
	cc := &pb.ConfChange{}
	if err := proto.Unmarshal(data, cc); err != nil {
		return c, nil, fmt.Errorf("%w: change of members: %w", errEntry, err)
	}
	if err := json.Unmarshal(cc.GetContext(), &c); err != nil {
		return c, nil, fmt.Errorf("%w: change of members: %w", errEntry, err)
	}
	want, err := c.conf()
	if err != nil {
		return c, nil, err
	}
	if id := c.Member.ID; want.GetType() != cc.GetType() || id != cc.GetNodeId() || id == 0 || id > IDMax {
		return c, nil, fmt.Errorf("%w: change of members: raft is told something else", errEntry)
	}
	return c, want, nil
}

// Roster is what a node that is not a member needs to know about a membership.
type Roster struct {
	ClusterID uint64
	Members   []Member
	LastID    uint64 // the highest id ever assigned
	Version   uint32 // of the cluster
	Ledger    healing.Ledger
	Ancestors []uint64 // the clusters from which this one descends by restores
	Epochs    []history.Epoch
	// Incarnations are those of all past and present members.
	Incarnations []uint64
}

// DecodeRoster decodes what Group.Membership has returned.
func DecodeRoster(meta []byte) (Roster, error) {
	ms, err := decodeMembership(meta)
	return Roster{
		ClusterID:    ms.ClusterID,
		Members:      ms.Members,
		LastID:       ms.LastID,
		Version:      ms.version(),
		Ledger:       ms.Ledger,
		Ancestors:    ms.Ancestors,
		Epochs:       ms.History.Epochs,
		Incarnations: ms.incarnations(),
	}, err
}
