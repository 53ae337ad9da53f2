package raftnode

import "redoubt/internal/cluster/healing"

// Roster is what a node that is not a member needs to know about a membership.
type Roster struct {
	ClusterID uint64
	Members   []Member
	LastID    uint64 // the highest id ever assigned
	Version   uint32 // of the cluster
	Ledger    healing.Ledger
	// Internal is no part of the API.
	Internal rosterInternal
}

type rosterInternal struct {
	Ancestors []uint64 // the clusters from which this one descends by restores
}

// DecodeRoster decodes what Group.Membership has returned.
func DecodeRoster(meta []byte) (Roster, error) {
	ms, err := decodeMembership(meta)
	return Roster{
		ClusterID: ms.ClusterID,
		Members:   ms.Members,
		LastID:    ms.LastID,
		Version:   ms.version(),
		Ledger:    ms.Ledger,
		Internal:  rosterInternal{Ancestors: ms.Ancestors},
	}, err
}
