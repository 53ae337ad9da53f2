package info

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/command/following"
	"redoubt/internal/redis/replication"
	"redoubt/server/internal/remote/topology"
	"redoubt/server/internal/syntax"
)

// infoReplication shows the leader as the master of the other nodes, with log indexes as offsets. While the cluster
// follows a server, all nodes are shown as replicas of that server.
func infoReplication(t *infoText) {
	st := &t.sample.Status
	c := t.Topology.Cluster(t.client.Conn().IsTLS())
	record := t.Source.Status()
	id := fmt.Sprintf("%040x", st.ClusterID)
	offset := int64(st.Applied)
	switch {
	case record.Active && !t.Source.Hidden():
		infoSource(t, record)
		offset = record.Copy.Offset()
		if len(record.Copy.Masters) == 1 {
			id = cmp.Or(record.Copy.Masters[0].ID, id)
		}
	case c.View.Role == nodeinfo.RoleLeader || t.Modes.Master.Load():
		infoReplicas(t, c.Nodes.Others())
	default:
		infoMaster(t, c.View)
	}
	infoFollowing(t, record)
	t.line("master_failover_state", "no-failover")
	t.line("master_replid", id)
	t.line("master_replid2", strings.Repeat("0", 40))
	t.line("master_repl_offset", offset)
	t.line("second_repl_offset", -1)
	t.line("repl_backlog_active", 1) // the log
	t.line("repl_backlog_size", st.LogBytes)
	t.line("repl_backlog_first_byte_offset", st.FirstIndex)
	t.line("repl_backlog_histlen", max(st.LastIndex+1, st.FirstIndex)-st.FirstIndex)
}

// infoReplicas writes a line for each live follower. The lag is in seconds.
func infoReplicas(t *infoText, followers topology.Nodes) {
	followers = slices.DeleteFunc(followers, func(p topology.Node) bool { return p.Down })
	t.line("role", "master")
	t.line("connected_slaves", len(followers))
	for i, p := range followers {
		t.line("slave"+strconv.Itoa(i), fmt.Sprintf("ip=%s,port=%d,state=online,offset=%d,lag=%d",
			p.Host, p.Port, p.Match, int64(p.Heard.Seconds())))
	}
}

func infoMaster(t *infoText, view nodeinfo.View) {
	st := &t.sample.Status
	host, port := topology.LeaderAddr(view)
	age := st.StalenessMS
	if age > 0 {
		age /= 1000
	}
	t.line("role", "slave")
	t.line("master_host", host)
	t.line("master_port", port)
	if view.Leader != 0 {
		t.line("master_link_status", "up")
	} else {
		t.line("master_link_status", "down")
	}
	t.line("master_last_io_seconds_ago", age)
	t.line("master_sync_in_progress", 0)
	t.line("slave_read_repl_offset", st.Commit)
	t.line("slave_repl_offset", st.Applied)
	if view.Leader == 0 {
		t.line("master_link_down_since_seconds", age)
	}
	t.line("slave_priority", topology.ReplicaPriority(st.Role != "learner"))
	t.line("slave_read_only", syntax.OneIf(st.ReadOnly)) // otherwise writes are forwarded
	t.line("replica_announced", 1)
	t.line("connected_slaves", 0)
}

// infoSentinel writes the Sentinel section of INFO.
func infoSentinel(t *infoText) {
	c := t.Topology.Cluster(t.client.Conn().IsTLS())
	status := "ok"
	if c.View.Leader == 0 {
		status = "odown"
	}
	t.line("sentinel_masters", 1)
	t.line("sentinel_tilt", 0)
	t.line("sentinel_tilt_since_seconds", -1)
	t.line("sentinel_running_scripts", 0)
	t.line("sentinel_scripts_queue_length", 0)
	t.line("sentinel_simulate_failure_flags", 0)
	if master := c.Nodes.Master(); master != nil {
		t.line("master0", fmt.Sprintf("name=%s,status=%s,address=%s,slaves=%d,sentinels=%d",
			t.SentinelMaster, status, master.Addr(), len(c.Nodes.Replicas()), len(c.Nodes)))
	}
}

// infoSource writes the fields of a Redis replica, while the cluster follows a server.
func infoSource(t *infoText, f *following.Following) {
	host, port := syntax.SplitAddr(f.Addr)
	up := f.State() == following.StateUp
	idle := int64(-1)
	if f.Link.HeardAt != 0 {
		idle = max(t.Engine.TimeOfDay().UnixMilli()-f.Link.HeardAt, 0) / 1000
	}
	t.line("role", "slave")
	t.line("master_host", host)
	t.line("master_port", port)
	if up {
		t.line("master_link_status", "up")
		t.line("master_last_io_seconds_ago", idle)
	} else {
		t.line("master_link_status", "down")
		t.line("master_last_io_seconds_ago", -1)
		t.line("master_link_down_since_seconds", idle)
	}
	t.line("master_sync_in_progress", syntax.OneIf(f.State() == following.StateLoading))
	t.lines(f.Copy.Offset(), "slave_read_repl_offset", "slave_repl_offset")
	if l := &f.Link; f.State() == following.StateLoading {
		t.line("master_sync_total_bytes", l.Total)
		t.line("master_sync_read_bytes", l.Read)
		t.line("master_sync_left_bytes", max(l.Total-l.Read, 0))
		t.line("master_sync_perc", fmt.Sprintf("%.2f", 100*float64(min(l.Read, l.Total))/float64(max(l.Total, 1))))
		t.line("master_sync_last_io_seconds_ago", idle)
	}
	t.line("slave_priority", 0) // no Sentinel may promote this node
	t.line("slave_read_only", 1)
	// Sentinels name only announced replicas to readers
	t.line("replica_announced", syntax.OneIf(len(f.Copy.Masters) > 0 && !f.Asked))
	t.line("connected_slaves", 0)
}

// infoFollowing writes the fields about following that Redis lacks. They remain after following has ended.
func infoFollowing(t *infoText, f *following.Following) {
	if f.Addr == "" {
		return
	}
	latest := f.Latest()
	t.line("follow_source", f.Addr)
	t.line("follow_state", f.State())
	t.line("follow_problem", noFields.Replace(f.Link.Problem))
	t.line("follow_node", f.Node)
	t.line("follow_has_copy", syntax.OneIf(len(f.Copy.Masters) > 0))
	t.line("follow_loaded_keys", latest.Keys)
	t.line("follow_loaded_bytes", f.Link.Read)
	t.line("follow_offset", f.Copy.Offset())
	t.line("follow_behind_bytes", f.Behind())
	t.line("follow_lag_ms", f.LagMS())
	t.line("follow_above_maxmemory", t.Source.AboveMaxMemory())
	t.line("follow_full_syncs", f.Loads)
	t.line("follow_partial_syncs", f.Resumed)
	for i, m := range latest.Masters {
		t.line("follow_master"+strconv.Itoa(i),
			fmt.Sprintf("addr=%s,replid=%s,offset=%d,slots=%s", m.Addr, m.ID, max(m.Offset, 0), m.Slots))
	}
	t.line("follow_left_out", latest.Lost)
	for i, what := range latest.Named {
		t.line("follow_left_out"+strconv.Itoa(i), noFields.Replace(what))
	}
}

// infoRedisReplicas describes the Redis replicas. Sentinels would promote them if they were in the section
// Replication, or in any line that begins with "slave".
func infoRedisReplicas(t *infoText) {
	r := t.Replication()
	t.line("replicate_for", r.Target.String())
	t.line("write_fence", syntax.OneIf(r.IsFenced()))
	if r.Target == replication.None {
		if r.Refusal != "" {
			t.line("replica_refusal", r.Refusal)
		}
		return
	}
	if r.IsFenced() {
		t.line("fence_offset", r.FenceOffset)
	}
	t.line("stream_id", r.ID.String())
	t.line("stream_offset", r.Offset)
	t.sample.Server.Replication = r
	t.metrics("stream_backlog_bytes", "replica_full_syncs", "replica_partial_syncs")
	t.line("replica_refusal", r.Refusal)
	t.metrics("attached_replicas")
	for i, replica := range r.Replicas {
		state := "online"
		if replica.Offset == 0 {
			state = "syncing"
		}
		t.line("replica"+strconv.Itoa(i), fmt.Sprintf("ip=%s,port=%d,state=%s,offset=%d,lag=%d",
			replica.Host, replica.Port, state, replica.Offset, int(replica.Lag.Seconds())))
	}
}
