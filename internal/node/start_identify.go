package node

import (
	"slices"

	"github.com/cockroachdb/pebble/v2/vfs"

	"redoubt/fsm"
	"redoubt/internal/node/datadir"
	"redoubt/internal/node/start"
	"redoubt/internal/storage/engine"
	"redoubt/raftnode"
)

// identifyByState adds the cluster and the incarnation that the state shows to a directory whose file NODE is
// unreadable. Otherwise the directory of another cluster, or of a replaced incarnation, could heal.
func (s *starter) identifyByState(dir start.Directory) start.Directory {
	if dir.Condition != start.Damaged || dir.ClusterID != 0 {
		return dir
	}
	roster, err := storedRoster(s.cfg.env().FS, s.cfg.DataDir)
	if err != nil { // nothing tells the directory from a lost one
		return dir
	}
	dir.ClusterID = roster.ClusterID
	// Addresses can pass from one member to another, and a readmitted founder has another id, so both have to match.
	i := slices.IndexFunc(roster.Members, func(m raftnode.Member) bool {
		return m.RaftAddr == s.settings.Addr && (s.settings.FounderID == 0 || m.ID == s.settings.FounderID)
	})
	if i >= 0 {
		dir.Incarnation = roster.Members[i].Incarnation
	}
	return dir
}

// storedRoster reads the membership in the state of a data directory. It writes nothing.
func storedRoster(fs vfs.FS, root string) (roster raftnode.Roster, err error) {
	defer engine.Catch(&err)
	state, err := datadir.StateIn(fs, root)
	if err != nil {
		return roster, err
	}
	_, meta, err := fsm.Inspect(fs, state)
	if err != nil {
		return roster, err
	}
	return raftnode.DecodeRoster(meta)
}
