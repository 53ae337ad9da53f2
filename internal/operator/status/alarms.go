package status

import (
	"fmt"
	"slices"
	"strconv"

	"redoubt/internal/cluster/alarm"
	"redoubt/internal/cluster/health"
	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/redis/redisreply"
	"redoubt/internal/shard"
	"redoubt/internal/system/console"
)

func decodeAlarms(info redisreply.Fields) (list alarm.List) {
	for i := 0; info.Text("alarm"+strconv.Itoa(i)) != ""; i++ {
		list = append(list, alarm.Decode(info.Text("alarm"+strconv.Itoa(i))))
	}
	return list
}

// mergeAlarms combines the alarms of all nodes.
func (c *clusterStatus) mergeAlarms() {
	if c.Sharding != nil {
		for i := range c.Nodes {
			c.Nodes[i].shard = c.Sharding.Self // including nodes that did not respond
		}
	}
	nodes := slices.Concat(c.Nodes, c.others)
	led := map[shard.ID]bool{}
	all := alarm.OfShards(c.Sharding)
	for _, n := range nodes {
		led[n.shard] = led[n.shard] || n.Role == nodeinfo.RoleLeader
	}
	for _, n := range nodes {
		if n.Waiting != "" {
			a := alarm.OfWaiting(n.Waiting)
			a.Shard = n.shard
			a.Node = uint64(n.ID)
			all = append(all, a)
		}
		for _, a := range n.alarms.Credible(uint64(n.ID), led[n.shard]) {
			if a.Name == alarm.Name(shard.FaultDown) {
				a.Evidence = fmt.Sprintf("Node %d of shard %d reports: %s", n.ID, n.shard, a.Evidence)
			}
			all = append(all, a)
		}
	}
	all = slices.DeleteFunc(all, func(a alarm.Alarm) bool {
		fault := shard.Fault(a.Name)
		return (fault == shard.FaultFull || fault == shard.FaultHalted) && led[a.Shard] // its own nodes know more
	})
	for _, n := range nodes {
		all = n.correct(all)
	}
	c.Alarms = alarm.Union(all)
}

// correct revises what other members, which cannot reach the node, conclude from its silence.
func (n *nodeStatus) correct(alarms alarm.List) (corrected alarm.List) {
	knowsReason := n.Waiting != "" || n.alarms.Has(alarm.Halted)
	for _, a := range alarms {
		cause := health.Cause(a.Name)
		switch {
		case a.Shard != n.shard || a.Node != uint64(n.ID) || a.Peer != 0:
		case knowsReason && (cause == health.NodeDown || cause == health.LinkDown || cause == health.Refused):
			continue
		case cause == health.NodeDown && n.answersAt != "":
			a.Name = alarm.Name(health.LinkDown)
			a = alarm.New(a.ID, fmt.Sprintf("Node %d is running, but other members do not hear from it.", n.ID))
		}
		corrected = append(corrected, a)
	}
	return corrected
}

// alarmLines returns the alarms with their remedies. Consequences are indented beneath their cause.
func alarmLines(alarms alarm.List) (lines string) {
	var advised []string // for the current cause
	for _, a := range alarms {
		indent := "    "
		if !a.Consequence {
			indent = ""
			advised = nil
		}
		lines += fmt.Sprintf("%s%s %s: %s\n", indent, a.Level, a.ID, console.Printable(a.Evidence+" "+a.Detail))
		if !slices.Contains(advised, a.Remedy) {
			advised = append(advised, a.Remedy)
			lines += indent + "    " + a.Remedy + "\n"
		}
	}
	return lines
}
