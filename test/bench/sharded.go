package main

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"redoubt/internal/redis/slots"
)

// sharded is a cluster with shards. The first one is the home.
type sharded struct {
	b       *bench
	shards  []*cluster
	cgroups []string
	plain   bool // each shard is one node, for plain clients
}

// add starts a shard, and waits until it has joined.
func (s *sharded) add() error {
	role := "--sharding"
	if len(s.shards) > 0 {
		role = "--shard-of=" + strings.Join(s.shards[0].addrs(), ",")
	}
	nodes, flags := 1, []string{role, "--sentinel-port=0"}
	if !s.plain {
		nodes, flags = s.b.shardNodes, append(flags, "--cluster-face")
	}
	c, err := s.b.newCluster(nodes, flags...)
	if err != nil {
		return err
	}
	s.shards = append(s.shards, c)
	if err := c.launch(); err != nil {
		return err
	}
	return s.await("new shard", func(v shardView) bool {
		return len(v.Map.Shards) == len(s.shards) && !v.Map.Shards[len(s.shards)-1].Joining
	})
}

func (s *sharded) close() {
	for _, c := range s.shards {
		c.close()
	}
	for _, dir := range s.cgroups {
		_ = os.Remove(dir) // an empty cgroup does no harm
	}
}

// home returns a node of the home.
func (s *sharded) home() *node { return s.shards[0].nodes[0] }

// shardView is a part of the reply to RAFT SHARD. The type shard.View would make this module depend on Pebble.
type shardView struct {
	Map struct {
		Move   *struct{}
		Shards []struct {
			Slots   slots.Set
			Joining bool
		}
	}
	Reports []struct{ Bytes int64 }
}

func (v shardView) balanced() bool {
	for _, shard := range v.Map.Shards {
		if shard.Slots.Len() < slots.Count/len(v.Map.Shards) {
			return false
		}
	}
	return v.Map.Move == nil
}

// view returns what the home knows of the shards.
func (s *sharded) view() (v shardView, err error) {
	reply, err := s.home().do("RAFT SHARD")
	if err != nil {
		return v, err
	}
	text, _ := reply.(string)
	err = json.Unmarshal([]byte(text), &v)
	return v, err
}

func (s *sharded) await(what string, ok func(shardView) bool) error {
	return until(s.b.ctx, settleTimeout, what, func() error {
		v, err := s.view()
		if err == nil && !ok(v) {
			return fmt.Errorf("the map is %+v", v.Map)
		}
		return err
	})
}

// cpuTime returns the total CPU time of all nodes.
func (s *sharded) cpuTime() (sum time.Duration, err error) {
	for _, c := range s.shards {
		used, err := c.cpuTime()
		if err != nil {
			return 0, err
		}
		sum += used
	}
	return sum, nil
}

// limit puts the nodes of each shard into a cgroup with the quota of --shard-cores, as if they had their own machines.
func (s *sharded) limit() error {
	if s.b.shardCores == 0 {
		return nil
	}
	const period = 20_000 // µs; the default would stop a shard for 70 ms at a time
	quota := int(s.b.shardCores * period)
	root := "/sys/fs/cgroup/cpu"
	limits := [][2]string{{"cpu.cfs_period_us", fmt.Sprint(period)}, {"cpu.cfs_quota_us", fmt.Sprint(quota)}}
	if _, err := os.Stat(root); err != nil {
		root = "/sys/fs/cgroup"
		limits = [][2]string{{"cpu.max", fmt.Sprint(quota, period)}}
	}
	for _, c := range s.shards {
		dir, err := os.MkdirTemp(root, "redoubt-shard")
		if err != nil {
			return err
		}
		s.cgroups = append(s.cgroups, dir)
		settings := slices.Clone(limits)
		for _, nd := range c.nodes {
			settings = append(settings, [2]string{"cgroup.procs", strconv.Itoa(nd.pid())})
		}
		for _, setting := range settings {
			if err := os.WriteFile(filepath.Join(dir, setting[0]), []byte(setting[1]), 0); err != nil {
				return err
			}
		}
	}
	return nil
}
