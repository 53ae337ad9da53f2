package shard

import "redoubt/fsm"

// View is an immutable snapshot of what a node knows about all shards.
type View struct {
	*Record          // the local shard's record, as applied by this node
	Reports []Report // one for each of Map.Shards, in that order
}

// Report is the latest status received from a shard. A shard that is down retains its last known members and leader.
type Report struct {
	ID      ID
	Group   uint64
	Up      bool   // the node is in contact with the shard, and the shard has a leader
	Leader  uint64 // the node ID of the leader, or of the last one; 0 if none was ever known
	Term    uint64
	Members []Member

	Epoch     uint64 // the epoch of the shard's copy of the map
	Version   uint32 // its cluster version
	Suspended bool
	Halted    bool     `json:",omitempty"` // it has lost acknowledged writes: see package history
	In        Incoming // its last incoming move

	LastMessage uint64 `json:",omitempty"` // see fsm.Settings

	Keys      int64    // excluding hidden rows
	Bytes     int64    // the size of its data set
	MaxMemory int64    // 0: no limit
	Full      bool     // it refuses writes because of maxmemory, or of the limit of a database
	Evicting  bool     // it has evicted keys in the last minutes
	Hidden    fsm.Size // the rows that are arriving, or wait to be deleted
	Writes    int64    // logged requests per second; a pipeline counts once
	Commands  int64    // commands per second at the reporting node

	Databases map[int]fsm.DBStats `json:",omitempty"` // those that have keys
}

// Member is a node of a shard.
type Member struct {
	ID              uint64 `json:"id"`
	Voter           bool   `json:"voter"`
	Up              bool   `json:"up"`
	PeerAddr        string `json:"raft_address"`
	ClientAddr      string `json:"address,omitempty"`
	TLSAddr         string `json:"tls_address,omitempty"`
	SentinelAddr    string `json:"sentinel_address,omitempty"`
	SentinelTLSAddr string `json:"sentinel_tls_address,omitempty"`
}

// Report returns the report of a shard, or nil. v may be nil.
func (v *View) Report(id ID) *Report {
	for i := 0; v != nil && i < len(v.Reports); i++ {
		if v.Reports[i].ID == id {
			return &v.Reports[i]
		}
	}
	return nil
}

// IsUp reports whether a shard is reachable and has a leader. v may be nil.
func (v *View) IsUp(id ID) bool {
	r := v.Report(id)
	return r != nil && r.Up
}

// OthersUp returns the other shards that are up. v may be nil.
func (v *View) OthersUp() (ids []ID) {
	for i := 0; v != nil && i < len(v.Reports); i++ {
		if r := &v.Reports[i]; r.Up && r.ID != v.Self {
			ids = append(ids, r.ID)
		}
	}
	return ids
}

// Master returns the current or most recent leader, or nil if none is known.
func (r *Report) Master() *Member {
	for i := range r.Members {
		if r.Members[i].ID == r.Leader {
			return &r.Members[i]
		}
	}
	return nil
}

// AddDatabases adds the other shards' last reported database statistics to own, the local shard's.
func (v *View) AddDatabases(own *[fsm.Databases]fsm.DBStats) {
	for i := range v.Reports {
		if v.Reports[i].ID == v.Self {
			continue
		}
		for db := range own {
			sum, part := &own[db], v.Reports[i].Databases[db]
			sum.Keys += part.Keys
			sum.Expires += part.Expires
			sum.FieldsExpire += part.FieldsExpire
			if part.Expires > 0 {
				share := float64(part.Expires) / float64(sum.Expires)
				sum.AverageTTL += int64(share * float64(part.AverageTTL-sum.AverageTTL))
			}
		}
	}
}
