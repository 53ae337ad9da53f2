// Package status implements the status and health subcommands. It queries a cluster's nodes and prints the results as a
// table or as JSON.
package status

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"redoubt/internal/cluster/alarm"
	"redoubt/internal/cluster/history"
	"redoubt/internal/operator/client"
	"redoubt/internal/shard"
	"redoubt/internal/system/console"
)

// clusterStatus is what status --json prints.
type clusterStatus struct {
	Cluster string       `json:"cluster"`
	Version int64        `json:"cluster_version"`
	Leader  int64        `json:"leader"` // 0: there is none
	Term    int64        `json:"term"`
	Nodes   []nodeStatus `json:"nodes"`
	Alarms  alarm.List   `json:"alarms"` // of all nodes of all shards

	// Waiting is what the node at --addr waits for. Such a node knows no cluster.
	Waiting string `json:"waiting,omitempty"`

	// OtherClusters has the ids of other clusters whose nodes answer at the addresses of members.
	OtherClusters []string `json:"other_clusters,omitempty"`

	// RestoreAwaits is what a restored cluster waits for before it serves keys.
	RestoreAwaits string `json:"restore_awaits,omitempty"`

	Following *followStatus  `json:"following,omitempty"`
	Archive   *archiveStatus `json:"archive,omitempty"`
	Sharding  *shard.Summary `json:"sharding,omitempty"`

	others []nodeStatus // the members of the other shards
}

// nodeStatus is the state of one node. If the node does not reply, the fields hold what the node at --addr knows.
type nodeStatus struct {
	ID          int64  `json:"id"`
	Address     string `json:"address"`
	RaftAddress string `json:"raft_address"`
	Role        string `json:"role"`   // leader, follower, candidate, learner, or down
	Active      bool   `json:"active"` // the leader hears from it
	Term        int64  `json:"term"`
	Index       int64  `json:"index"` // applied
	Lag         int64  `json:"lag"`   // entries behind; -1 if that is unknown
	DataBytes   int64  `json:"data_bytes"`
	DiskBytes   int64  `json:"disk_bytes"`
	Uptime      int64  `json:"uptime_seconds"`
	Version     string `json:"version"`         // build version
	Supports    int64  `json:"cluster_version"` // the newest cluster version that it has announced; 0: none yet
	Priority    int64  `json:"leader_priority,omitempty"`
	ReadOnly    bool   `json:"read_only,omitempty"`
	Machine     string `json:"machine,omitempty"`
	Corrupt     string `json:"corrupt,omitempty"`
	Waiting     string `json:"waiting,omitempty"` // what the node waits for before it starts
	Error       string `json:"error,omitempty"`   // why it did not answer
	// Unreached is the reason why the node at --addr cannot reach this node.
	Unreached string `json:"unreached,omitempty"`
	// StopAwaits is what the node waits for before it stops.
	StopAwaits string `json:"stop_awaits,omitempty"`

	Healings *healingStatus `json:"healings,omitempty"`

	cluster         string   // the id that the node at this address reports
	refusedClusters []string // the ids of both sides, if Unreached is a refusal by another cluster
	match           int64    // the last entry that it has acknowledged to the leader
	archive         *archiveStatus
	shard           shard.ID
	alarms          alarm.List // that this node reports
	answersAt       string     // "" if it does not answer
}

const roleDown = "down"

// Options are the flags of the status command.
type Options struct {
	JSON            bool
	Report          string // the file for a support report, or ""
	ReportArguments bool   // the report may contain keys and values
}

// Show prints the state of the cluster of a node. It returns an error unless the cluster serves.
func Show(node client.Target, opts Options) error {
	cluster, err := askCluster(node)
	if opts.Report != "" {
		if err := writeReport(node, cluster, err, opts); err != nil {
			return fmt.Errorf("--report: %w", err)
		}
	}
	if reason := decodeWaiting(err); reason != "" {
		return showWaiting(node.Env.Stdout(), node.Addr, reason, opts.JSON)
	}
	if err != nil {
		return err
	}
	if opts.JSON {
		err = cluster.printJSON(node.Env.Stdout())
	} else {
		err = cluster.print(node.Env.Stdout(), console.IsTerminal(node.Env.Stdout()))
	}
	return cmp.Or(err, cluster.check())
}

func (c *clusterStatus) printJSON(w io.Writer) error {
	out := json.NewEncoder(w)
	out.SetIndent("", "  ")
	return out.Encode(c)
}

// check returns the reason why status fails, if there is one.
func (c *clusterStatus) check() error {
	switch {
	case len(c.OtherClusters) > 0:
		return fmt.Errorf("the nodes belong to different clusters, %s and %s, which do not share their writes. %s",
			c.Cluster, strings.Join(c.OtherClusters, " and "), history.PlanAdvice)
	case c.Alarms.Has(alarm.Halted):
		return errors.New("the cluster is halted because it has lost acknowledged writes. " + history.PlanAdvice)
	case c.Leader == 0:
		return errors.New("the cluster has no leader: start the nodes that are down, and check that they can reach " +
			"each other. If a majority has lost its data, run `redoubt recover --plan`")
	case c.Alarms.Has(alarm.NoQuorum):
		return errors.New("no majority can store writes: repair the nodes or links that the alarms name")
	case c.Alarms.Has(alarm.Superseded):
		return errors.New("another cluster has replaced this one in the archive. " + history.PlanAdvice)
	case c.RestoreAwaits != "":
		return errors.New("the restored cluster serves no keys yet: it waits for " + c.RestoreAwaits)
	case c.Alarms.StallsRequests():
		return errors.New("requests are waiting for too long: see the alarms")
	}
	return cmp.Or(checkShards(c.Sharding), c.Archive.check())
}

// summarize derives the cluster's status from the node statuses. term is the term reported by the node at --addr.
func (c *clusterStatus) summarize(term int64) {
	var ids []string
	for _, n := range c.Nodes {
		if leads := cmp.Or(n.Term, term); n.Role == "leader" && leads >= c.Term {
			// A former leader may not know its successor yet.
			c.Leader = n.ID
			c.Term = leads
		}
		ids = append(ids, n.cluster)
		ids = append(ids, n.refusedClusters...)
	}
	slices.Sort(ids)
	c.OtherClusters = slices.DeleteFunc(slices.Compact(ids), func(id string) bool {
		return id == "" || id == c.Cluster
	})
	reported := slices.ContainsFunc(c.Nodes, func(n nodeStatus) bool { return n.Active })
	for i, n := range c.Nodes {
		switch {
		case !reported, n.match == 0 && n.answersAt == "":
			c.Nodes[i].Lag = -1
		case n.match == 0: // it has acknowledged nothing to this leader, which therefore counts its whole log
			c.Nodes[i].Lag = max(0, n.Lag-n.Index)
		}
		if n.archive.rank() > c.Archive.rank() {
			c.Archive = n.archive
		}
	}
}
