package status

import (
	"fmt"
	"time"

	"github.com/dustin/go-humanize/english"
)

// healingStatus summarises one node's healing history.
type healingStatus struct {
	Count        int64     `json:"count"`
	LastCause    string    `json:"last_cause"`
	LastAt       time.Time `json:"last_at"`
	Underway     bool      `json:"underway"`
	LimitReached bool      `json:"limit_reached"`
}

// healingLines returns the remarks on the healings of a node.
func (n *nodeStatus) healingLines() string {
	h := n.Healings
	if h == nil {
		return ""
	}
	lines := fmt.Sprintf("node %d has healed %s, last at %s, when its data directory was %s\n",
		n.ID, english.Plural(int(h.Count), "time", ""), h.LastAt.Format(time.RFC3339), h.LastCause)
	if h.Underway {
		lines += fmt.Sprintf("node %d has not regained its vote yet: no other node can heal until then\n", n.ID)
	}
	if h.LimitReached {
		lines += fmt.Sprintf("node %d may not heal again: check its disk and its volume, then send RAFT READMIT %s\n",
			n.ID, n.RaftAddress)
	}
	return lines
}
