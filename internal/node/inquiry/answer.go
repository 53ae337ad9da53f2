// Package inquiry lets a starting node discover what is running at the addresses it knows. An Agent sends the
// inquiries, and answers those of other nodes until its own node has a data directory. An inquiry has no side effects
// on the node that receives it, whichever release that node runs.
package inquiry

import (
	"encoding/json"
	"fmt"

	"redoubt/internal/cluster/history"
	"redoubt/internal/node/datadir"
	"redoubt/internal/node/join"
	"redoubt/internal/redis/resp"
	"redoubt/raftnode"
	"redoubt/raftnode/raftlog"
	"redoubt/raftnode/transport"
)

// State classifies what is running at an address.
type State string

// The states that the asker infers.
const (
	Absent      State = "absent"      // the port is closed, or the name does not exist
	Unreachable State = "unreachable" // the machine or the name server does not respond
	Silent      State = "silent"      // the connection is accepted, but there is no answer
	Unclear     State = "unclear"     // the inquiry is rejected, or the answer is not understood
	// Incompatible is a member of some cluster whose build cannot talk to this one. It may hold the only copy.
	Incompatible State = "incompatible"
)

// The states that nodes report.
const (
	Empty         State = "empty"   // the node has no data
	Bad           State = "bad"     // the node's data is unusable
	Loading       State = "loading" // the node is opening its data
	Bootstrapping State = "unborn"  // the node has bootstrapped, but has neither voted nor logged anything
	Member        State = "member"  // the node runs as a member of a cluster with a history
)

// Answer is the result of querying one address. Unknown fields are zero. Nodes exchange it as JSON.
type Answer struct {
	// The asker sets these fields.
	Addr       string `json:"-"` // as given in the Round
	At         string `json:"-"` // what Addr has resolved to
	ClientPort bool   `json:"-"` // Addr is among Round.Clients
	Self       bool   `json:"-"` // the asker has reached itself
	Err        error  `json:"-"` // why there is no answer

	State   State  `json:"state"`
	AgentID string `json:"desk,omitempty"` // identifies the answering Agent

	// The settings of the node.
	RaftAddr      string            `json:"raft_addr,omitempty"`
	ClientAddr    string            `json:"client_addr,omitempty"`
	ClientTLSAddr string            `json:"client_tls_addr,omitempty"`
	Founders      map[uint64]string `json:"founders,omitempty"`
	Installation  string            `json:"installation,omitempty"`

	// Where it listens for clients. The advertised addresses may be meant for another network.
	ClientListen    string `json:"client_listen,omitempty"`
	ClientTLSListen string `json:"client_tls_listen,omitempty"`

	// The identity of its data directory. An initial member without one reports its configured ID.
	NodeID      uint64              `json:"node_id,omitempty"`
	Incarnation uint64              `json:"incarnation,omitempty"`
	ClusterID   uint64              `json:"cluster_id,omitempty"`
	Parent      datadir.Parent      `json:"parent,omitzero"`    // the cluster from which ClusterID was restored
	Created     int64               `json:"created,omitempty"`  // see datadir.Identity
	Restored    bool                `json:"restored,omitempty"` // the directory itself was restored or recovered
	Quarantine  *datadir.Quarantine `json:"hold,omitempty"`     // inherited by joining nodes

	// What a running node knows about its cluster. A waiting node may send the Membership of its directory.
	Membership []byte `json:"membership,omitempty"` // as of Index, or of a later entry
	Index      uint64 `json:"index,omitempty"`
	Leader     uint64 `json:"leader,omitempty"` // 0 while the node is halted

	Timeline history.Timeline `json:"timeline,omitzero"`
	// Met maps node IDs to the incarnations that connected before Membership recorded any.
	Met map[uint64]uint64 `json:"met,omitempty"`

	// A starting node's archive state, and what it is waiting for.
	Archive string `json:"archive,omitempty"`
	Waiting string `json:"waiting,omitempty"`

	// Releases up to 0.10.0 send none of the following.
	Copy *history.Copy `json:"copy,omitempty"` // use Data
	// Choice is the ID of the recovery token with which the node waits. IsReady is set if it is about to build.
	Choice  uint32 `json:"choice,omitempty"`
	IsReady bool   `json:"ready,omitempty"`
	// Claimant is the address of a possible member that has moved: see raftnode.Claimant.
	Claimant string `json:"claimant,omitempty"`
	// Shards has the Raft addresses of all shards that the node knows. Shard is 0 if it does not know its own number.
	Shard  uint32              `json:"shard,omitempty"`
	Shards map[uint32][]string `json:"shards,omitempty"`
	// ArchiveAt is the configured location. ArchiveForks is set if only a new timeline can continue that archive.
	// ArchiveOwner is set if the cluster's timeline belongs to another installation.
	ArchiveAt    string `json:"archive_at,omitempty"`
	ArchiveOwner string `json:"archive_owner,omitempty"`
	// Known has the Raft addresses at which a starting node has found or expects the other members.
	Known        []string `json:"known,omitempty"`
	ArchiveForks bool     `json:"archive_forks,omitempty"`
	// ArchivedUntil is when the archive of an empty initial member was last written, in Unix milliseconds.
	ArchivedUntil int64  `json:"archived_until,omitempty"`
	FreeBytes     uint64 `json:"free_bytes,omitempty"`
}

// Roster decodes Membership. It is zero if that is missing or unreadable.
func (a Answer) Roster() raftnode.Roster {
	roster, err := raftnode.DecodeRoster(a.Membership)
	if err != nil {
		return raftnode.Roster{}
	}
	return roster
}

// Data describes the node's directory, as well as its release allows.
func (a Answer) Data() history.Copy {
	if a.Copy != nil {
		return *a.Copy
	}
	id := datadir.Identity{NodeID: a.NodeID, ClusterID: a.ClusterID, Incarnation: a.Incarnation, Parent: a.Parent}
	c := id.Copy()
	c.Holder.Addr = a.RaftAddr
	c.Installation = a.Installation
	c.Incarnations = a.Roster().Incarnations
	c.Timeline = a.Timeline
	switch {
	case a.State == Bad:
		c.Defect = "it runs an earlier release, which does not describe its data"
	case c.Durable == 0:
		c.Timeline = history.Timeline{Durable: a.Index, LastWrite: history.Write{Index: a.Index}}
	}
	return c
}

// Encode returns the answer as nodes send it.
func (a Answer) Encode() ([]byte, error) { return json.Marshal(a) }

// Reply returns the answer as the reply to a RAFT JOIN for which join.IsInquiry holds.
func (a Answer) Reply(gate *join.Gate, request [][]byte) resp.Reply {
	keys, refusal := gate.CheckProof(request)
	if refusal.IsError() {
		return refusal
	}
	encoded, err := a.Encode()
	if err != nil {
		return resp.NewError("ERR " + err.Error())
	}
	return join.Answer(keys, encoded)
}

func decode(encoded []byte) Answer {
	var a Answer
	if err := json.Unmarshal(encoded, &a); err != nil {
		return Answer{State: Unclear, Err: fmt.Errorf("malformed answer: %w", err)}
	}
	switch a.State {
	case Empty, Bad, Loading, Bootstrapping, Member:
		return a
	}
	return Answer{State: Unclear, Err: fmt.Errorf("it reports the unknown state %.40q", a.State)}
}

// StateOf infers a running node's state from its hello.
func StateOf(h transport.Hello) State {
	if h.Last == raftlog.InitialPosition.Index && h.Term <= raftlog.InitialPosition.Term {
		return Bootstrapping
	}
	return Member
}
