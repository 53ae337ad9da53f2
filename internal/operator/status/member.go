package status

import (
	"regexp"
	"strings"
	"time"

	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/redis/redisreply"
)

// member is a node as another one describes it.
type member struct {
	nodeStatus
	self       bool
	tlsAddress string
	reachedAt  string // the IP address and port at which the describing node reaches it
}

// clusterID matches the ids in the reason for which a node refuses a peer of another cluster. The nodes of all releases
// report these ids only as a part of that text.
var clusterID = regexp.MustCompile(`of cluster ([0-9a-f]{16})`)

// decodeMembers decodes the reply to RAFT NODES. It returns err if that is not nil.
func decodeMembers(reply any, err error) ([]member, error) {
	list, err := redisreply.ToFieldsList(reply, err)
	var members []member
	for _, fields := range list {
		members = append(members, decodeMember(fields))
	}
	return members, err
}

func decodeMember(f redisreply.Fields) member {
	m := member{
		nodeStatus: nodeStatus{
			ID:          f.Number("id"),
			Address:     f.Text("address"),
			RaftAddress: f.Text("raft_address"),
			Role:        strings.Replace(f.Text("role"), "voter", "follower", 1),
			Active:      f.Number("active") == 1,
			Lag:         f.Number("lag"),
			Supports:    f.Number("version"),
			Unreached:   nodeinfo.InFlags(f.Text("unreached")),
			Healings:    decodeHealings(f),
			match:       f.Number("match"),
		},
		self:       f.Number("self") == 1,
		tlsAddress: f.Text("tls_address"),
		reachedAt:  f.Text("reached_at"),
	}
	for _, match := range clusterID.FindAllStringSubmatch(m.Unreached, -1) {
		m.refusedClusters = append(m.refusedClusters, match[1])
	}
	return m
}

// decodeHealings reads a member of RAFT NODES. It returns nil for a member that has never healed.
func decodeHealings(m redisreply.Fields) *healingStatus {
	if m.Number("healings") == 0 {
		return nil
	}
	return &healingStatus{
		Count:        m.Number("healings"),
		LastCause:    m.Text("last_healing_cause"),
		LastAt:       time.Unix(m.Number("last_healing_time"), 0).UTC(),
		Underway:     m.Number("healing_underway") == 1,
		LimitReached: m.Number("healing_limit_reached") == 1,
	}
}
