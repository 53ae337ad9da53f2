package status

import (
	"cmp"
	"fmt"
	"sync"

	"redoubt/internal/operator/client"
	"redoubt/internal/redis/redisreply"
	"redoubt/internal/shard"
)

// askCluster gets the list of members from one node, and then the state of each member.
func askCluster(node client.Target) (*clusterStatus, error) {
	conn, err := node.Dial()
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	members, err := decodeMembers(conn.Do("RAFT", "NODES"))
	if err != nil {
		return nil, fmt.Errorf("RAFT NODES: %w", err)
	}
	status, err := redisreply.ToFields(conn.Do("RAFT", "STATUS"))
	if err != nil {
		return nil, fmt.Errorf("RAFT STATUS: %w", err)
	}
	c := &clusterStatus{
		Cluster: status.Text("cluster"),
		Version: status.Number("version"),
		Nodes:   make([]nodeStatus, len(members)),
	}
	c.RestoreAwaits = status.Text("restore_awaits")
	hintEndpoints(node.Dialer, members)
	var asked sync.WaitGroup
	for i, m := range members {
		asked.Go(func() { c.Nodes[i] = askMember(node, m, c.Cluster) })
	}
	c.Following = askFollowing(conn)
	c.Sharding = askShards(conn)
	others := membersOfOtherShards(c.Sharding)
	c.others = make([]nodeStatus, len(others))
	for i, m := range others {
		asked.Go(func() { c.others[i] = askMember(node, m, "") })
	}
	asked.Wait()
	c.summarize(status.Number("term"))
	c.mergeAlarms()
	return c, nil
}

// askMember queries a member directly to complete its RAFT NODES entry. cluster is "" for a member of another shard,
// which is identified by its shard number instead.
func askMember(node client.Target, m member, cluster string) nodeStatus {
	n := m.nodeStatus
	n.Role = roleDown
	n.Error = "it has no address for clients"
	for i, addr := range m.addresses(node) {
		if i > 0 && n.Unreached != "" && !resolves(node.At(addr)) {
			break
		}
		err := n.ask(node.At(addr), cluster)
		if err == nil {
			n.Error = ""
			return n
		}
		n.Error = err.Error()
		n.Waiting = decodeWaiting(err)
		if n.Waiting != "" {
			return n
		}
	}
	if n.Active { // it is only out of reach from here
		n.Role = m.Role
	}
	return n
}

// ask gets the state of a node from the node itself.
func (n *nodeStatus) ask(node client.Target, cluster string) error {
	conn, err := node.Dial()
	if err != nil {
		return err
	}
	defer conn.Close()
	raft, err := redisreply.ToFields(conn.Do("RAFT", "STATUS"))
	if err != nil {
		return err
	}
	n.cluster = raft.Text("cluster")
	if cluster != "" && n.cluster != cluster {
		return fmt.Errorf("a node of cluster %s answers at %s", n.cluster, node.Addr)
	}
	if id := raft.Number("id"); id != n.ID {
		return fmt.Errorf("node %d answers at this address", id)
	}
	info, err := redisreply.ToInfo(conn.Do("INFO", "server", "memory", "stats", "archive", "sharding", "alarms"))
	if err != nil {
		return err
	}
	in := shard.ID(info.Number("shard_id"))
	if cluster == "" && in != n.shard {
		return fmt.Errorf("a node of shard %d answers at this address", in)
	}
	n.shard = in
	n.answersAt = node.Addr
	n.alarms = decodeAlarms(info)
	n.DataBytes = info.Number("used_memory")
	n.Role = raft.Text("role")
	n.Term = raft.Number("term")
	n.Index = raft.Number("applied")
	n.Corrupt = raft.Text("corrupt")
	n.StopAwaits = raft.Text("stop_awaits")
	n.Machine = raft.Text("machine")
	n.Priority = raft.Number("leader_priority")
	n.ReadOnly = raft.Number("read_only") == 1
	n.Version = cmp.Or(info.Text("redoubt_build"), info.Text("redoubt_version")) // redoubt_build is more detailed
	n.Uptime = info.Number("uptime_in_seconds")
	n.DiskBytes = info.Number("disk_bytes")
	n.archive = newArchiveStatus(n.ID, raft.Number("leader"), info)
	return nil
}
