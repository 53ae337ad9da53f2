package status

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"unicode"

	"redoubt/internal/cluster/alarm"
	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/redis/redisreply"
	"redoubt/internal/shard"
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
	for _, n := range nodes {
		led[n.shard] = led[n.shard] || n.Role == nodeinfo.RoleLeader
	}
	all := alarm.OfShards(c.Sharding)
	for _, n := range nodes {
		if n.Waiting != "" {
			a := alarm.OfWaiting(n.Waiting)
			a.Shard = n.shard
			a.Node = uint64(n.ID)
			all = append(all, a)
		}
		// To an isolated node, everybody else seems to be down.
		isolated := led[n.shard] && n.alarms.Has(alarm.NoLeader)
		for _, a := range n.alarms {
			if a.Name == alarm.Name(shard.FaultDown) {
				a.Evidence = fmt.Sprintf("Node %d of shard %d reports: %s", n.ID, n.shard, a.Evidence)
			}
			if !isolated || a.Node == uint64(n.ID) {
				all = append(all, a)
			}
		}
	}
	c.Alarms = slices.DeleteFunc(alarm.Union(all), func(a alarm.Alarm) bool {
		return a.Name == alarm.Name(shard.FaultFull) && led[a.Shard] // its own nodes name the limit
	})
}

func alarmLines(alarms alarm.List) (lines string) {
	for _, a := range alarms {
		// Evidence may quote the errors of other servers, which must not control the terminal.
		evidence := strings.Join(strings.FieldsFunc(a.Evidence, unicode.IsControl), " ")
		lines += fmt.Sprintf("%s %s: %s\n    %s\n", a.Level, a.ID, evidence, a.Remedy)
	}
	return lines
}
