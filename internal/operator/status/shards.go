package status

import (
	"encoding/json"
	"fmt"

	"github.com/dustin/go-humanize"
	"github.com/gomodule/redigo/redis"
	"github.com/jedib0t/go-pretty/v6/table"

	"redoubt/internal/redis/redisreply"
	"redoubt/internal/shard"
)

// askShards returns nil unless sharding is on, and the user may run SHARD LIST.
func askShards(conn redis.Conn) *shard.Summary {
	// Without shards, SHARD LIST would count as an error in the node's statistics.
	if info, err := redisreply.ToInfo(conn.Do("INFO", "sharding")); err == nil && info.Number("sharding_enabled") == 0 {
		return nil
	}
	text, err := redis.Bytes(conn.Do("SHARD", "LIST", "JSON"))
	summary := new(shard.Summary)
	if err != nil || json.Unmarshal(text, summary) != nil {
		return nil
	}
	return summary
}

func membersOfOtherShards(s *shard.Summary) (all []member) {
	if s == nil {
		return nil
	}
	for i := range s.Shards {
		for _, m := range s.Shards[i].Members {
			n := nodeStatus{ID: int64(m.ID), Address: m.ClientAddr, RaftAddress: m.PeerAddr, shard: s.Shards[i].ID}
			if n.shard != s.Self {
				all = append(all, member{nodeStatus: n, tlsAddress: m.TLSAddr})
			}
		}
	}
	return all
}

func (n *nodeStatus) name() string {
	if n.shard == 0 {
		return fmt.Sprintf("node %d", n.ID)
	}
	return fmt.Sprintf("node %d of shard %d", n.ID, n.shard)
}

// checkShards returns an error if some slots are not served.
func checkShards(s *shard.Summary) error {
	if s == nil {
		return nil
	}
	for _, p := range s.Problems() {
		if p.Impairs {
			return fmt.Errorf("not all slots are served. %s", p.Text)
		}
	}
	return nil
}

// rangesWidth is the width at which the ranges of a shard are cut off. The JSON has all of them.
const rangesWidth = 40

// shardLines returns the table of the shards and the lines below it, if sharding is on.
func shardLines(s *shard.Summary, others []nodeStatus) string {
	if s == nil {
		return ""
	}
	t := table.NewWriter()
	t.SetStyle(table.StyleLight)
	t.AppendHeader(table.Row{"shard", "leader", "nodes up", "slots", "ranges", "keys", "data", "writes/s", "state"})
	for i := range s.Shards {
		one := &s.Shards[i]
		ranges, up := one.Slots.String(), 0
		if len(ranges) > rangesWidth {
			ranges = ranges[:rangesWidth] + "..."
		}
		for _, m := range one.Members {
			if m.Up && one.State != shard.StateDown {
				up++
			}
		}
		leader := one.Leader.ClientAddr
		if leader == "" {
			leader = one.Leader.TLSAddr
		}
		state := string(one.State)
		if one.Full && one.State == shard.StateOK {
			state = "full"
		}
		t.AppendRow(table.Row{
			one.ID, leader, fmt.Sprintf("%d of %d", up, len(one.Members)), one.Slots.Len(), ranges,
			humanize.Comma(one.Keys), humanize.IBytes(uint64(one.Bytes)), humanize.Comma(one.Writes), state,
		})
	}
	lines := fmt.Sprintf("these nodes are shard %d of:\n%s\n%s\n", s.Self, t.Render(), s.Activity())
	if s.Spread != "" {
		lines += "only these keys are spread: database " + s.Spread + "\n"
	}
	for _, n := range others {
		if n.Error != "" {
			lines += fmt.Sprintf("%s could not be asked: %s\n", n.name(), n.Error)
		}
	}
	return lines
}
