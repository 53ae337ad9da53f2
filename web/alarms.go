package web

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"redoubt/server"
)

// alarm is a problem that needs an operator's attention.
type alarm struct {
	Level string `json:"level"` // "critical" if service is impaired, otherwise "warning"
	Text  string `json:"text"`
}

// clockSkewMax is the clock skew at which the page shows an alarm.
const clockSkewMax = 2 * time.Second

// certificateNotice is how long before the expiry of a certificate the page shows an alarm.
const certificateNotice = 7 * 24 * time.Hour

// The levels of alarms.
const critical, warning = "critical", "warning"

type alarms []alarm

func (list *alarms) add(when bool, level, format string, args ...any) {
	if when {
		*list = append(*list, alarm{level, fmt.Sprintf(format, args...)})
	}
}

// findAlarms lists the problems, critical ones first.
func findAlarms(s *status, r *server.Report) []alarm {
	list := alarms{}
	add := list.add
	add(r.Status.RestoreAwaits != "", critical, "The restored cluster serves no keys yet. It waits for %s.",
		r.Status.RestoreAwaits)
	add(r.Status.Corrupt != "", critical,
		"This node's state is corrupt, and it has stopped serving keys. Replace the node.")
	add(r.View.Leader == 0, critical, "This node knows no leader, so reads and writes fail.")
	add(r.View.Leader != 0 && !r.View.Live, critical, "The leader, node %d, is not responding to this node.",
		r.View.Leader)
	add(s.Cluster.Space == "low", critical,
		"Too many nodes are low on disk space. Writes that grow the data set are rejected.")
	add(s.Cluster.Space == "none", critical, "Too many nodes have no disk space left. All writes are rejected.")
	list.addShards(r.Shards)
	if f := s.Following; f != nil {
		add(f.Problem != "", critical, "Replication from %s is not making progress: %s", f.Source, f.Problem)
		add(true, warning, "The cluster follows %s and rejects writes until you send REPLICAOF NO ONE.", f.Source)
		add(f.LeftOut > 0, warning, "%d keys or commands of the source were skipped.", f.LeftOut)
	}
	voters := 0
	up := 0
	oldest := uint32(0)
	newest := uint32(0)
	for i, m := range s.Members {
		if r.Members[i].Voter {
			voters++
			if m.State == "up" {
				up++
			}
		}
		add(m.State == "corrupt" && !m.Self, critical, "Node %d is corrupt. Replace that node.", m.ID)
		add(m.State == "down" && m.HeardMS != nil, warning, "Node %d is down: the leader has lost contact with it.",
			m.ID)
		add(m.State == "down" && m.HeardMS == nil, warning, "Node %d is down, or this node cannot reach it.", m.ID)
		add(m.Space == "low" || m.Space == "none", warning, "Node %d is low on disk space.", m.ID)
		if v := m.Version; v != 0 {
			newest = max(newest, v)
			if oldest == 0 || v < oldest {
				oldest = v
			}
		}
	}
	add(r.View.Leader != 0 && voters > 1 && up == voters/2+1 && up < voters, warning,
		"Only %d of %d voters are up. If one more fails, the cluster becomes unavailable.", up, voters)
	add(oldest != newest, warning, "The nodes support different cluster versions, from %d to %d.", oldest, newest)
	skew := time.Duration(s.Node.ClockSkewMS) * time.Millisecond
	add(skew.Abs() >= clockSkewMax, warning, "This node's clock is off by %v.", skew.Round(time.Second))
	add(!s.Snapshot.OK, warning, "The last snapshot of this node failed.")
	add(s.Memory.Max > 0 && s.Memory.Data > s.Memory.Max, warning, "The data set exceeds maxmemory.")
	for _, k := range s.Keys {
		m := r.Status.FSM.Memory.Internal.Database(k.DB)
		add(m.Over() && !m.Evictable, warning, "Database %d exceeds its limit, and refuses writes.", k.DB)
	}
	list.addArchive(&r.Status.Archive)
	for _, file := range slices.Sorted(maps.Keys(r.CertificateExpiry)) {
		end := r.CertificateExpiry[file]
		add(time.Until(end) < certificateNotice, warning, "A certificate in %s is valid only until %s.",
			file, end.UTC().Format(time.RFC3339))
	}
	return list
}
