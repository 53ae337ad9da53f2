// Package shardtest runs sharded clusters for tests. It is separate from nodetest so that other modules can import
// nodetest without depending on the state machine.
package shardtest

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"redoubt/fsm"
	"redoubt/internal/shard"
	"redoubt/test/nodetest"
	"redoubt/test/ports"
)

// Shards is a sharded cluster of whole nodes.
type Shards struct {
	T        *testing.T
	Program  string   // see nodetest.Invocation
	Flags    []string // of the nodes that are prepared from now on
	Env      []string // likewise
	Password string   // of the default user, for the calls of these helpers
	All      []*Shard
}

// Shard is one Raft group of whole nodes.
type Shard struct {
	ID    shard.ID // its position in Shards.All, from 1
	Nodes []*nodetest.Process
	Peers []string // the addresses at which the nodes listen for each other

	shards *Shards
}

// NewShards returns a cluster without nodes.
func NewShards(t *testing.T, program string, flags ...string) *Shards {
	return &Shards{T: t, Program: program, Flags: flags}
}

// StartShards starts a cluster, and waits until all shards have joined. Slots may still be moving.
func StartShards(t *testing.T, program string, shards, nodes int, flags ...string) *Shards {
	t.Helper()
	c := NewShards(t, program, flags...)
	home := c.Found(nodes, "--sharding")
	nodetest.Eventually(t, "sharding is on", func() bool {
		return !slices.ContainsFunc(home.Nodes, func(p *nodetest.Process) bool { return c.ViewOf(p) == nil })
	})
	for range shards - 1 {
		c.Add(nodes)
	}
	return c
}

// Prepare adds a cluster that is not started, and knows nothing of the others.
func (c *Shards) Prepare(nodes int, flags ...string) *Shard {
	c.T.Helper()
	var founders []*nodetest.Process
	for i := range nodes {
		founders = append(founders, c.NewNode(i+1, flags...))
	}
	group := nodetest.ClusterOf(c.T, ports.Shards, founders...)
	s := &Shard{ID: shard.ID(len(c.All) + 1), Nodes: group.Nodes, Peers: group.Peers, shards: c}
	c.All = append(c.All, s)
	return s
}

// FreeAddr returns an address on the loopback interface that no other test uses.
func FreeAddr(t testing.TB) string { return ports.Shards.Free(t) }

// NewNode prepares a node with the flags of the cluster, which belongs to no shard yet.
func (c *Shards) NewNode(id int, flags ...string) *nodetest.Process {
	c.T.Helper()
	p := nodetest.NewProcess(c.T, c.Program, id, FreeAddr(c.T),
		slices.Concat([]string{"--min-free-disk=0"}, c.Flags, flags)...)
	if !slices.ContainsFunc(p.Args, func(arg string) bool { return strings.HasPrefix(arg, "--sentinel-port") }) {
		p.Env = append(p.Env, "REDOUBT_SENTINEL_PORT=0")
	}
	p.Env = append(p.Env, c.Env...)
	return p
}

// Found is Prepare, and starts the nodes.
func (c *Shards) Found(nodes int, flags ...string) *Shard {
	c.T.Helper()
	s := c.Prepare(nodes, flags...)
	s.Start()
	return s
}

// ShardOf returns the flag with which a cluster becomes a shard of this one.
func (c *Shards) ShardOf() string { return "--shard-of=" + strings.Join(c.Home().Addrs(), ",") }

// Add founds a shard, and waits until it can get slots.
func (c *Shards) Add(nodes int, flags ...string) *Shard {
	c.T.Helper()
	s := c.Found(nodes, append([]string{c.ShardOf()}, flags...)...)
	s.AwaitJoined()
	return s
}

// Home returns the first shard.
func (c *Shards) Home() *Shard { return c.All[0] }

// Shard returns a shard by its id.
func (c *Shards) Shard(id shard.ID) *Shard { return c.All[id-1] }

// Start starts all nodes that do not run, and waits until they answer.
func (c *Shards) Start() {
	c.T.Helper()
	for _, s := range c.All {
		s.Launch()
	}
	for _, s := range c.All {
		s.Start()
	}
}

// Kill ends all nodes as kill -9 does.
func (c *Shards) Kill() {
	for _, s := range c.All {
		s.Kill()
	}
}

// DoAt runs one command at an address, after it has logged in.
func (c *Shards) DoAt(addr string, args ...string) (any, error) {
	conn, err := nodetest.Dial(addr)
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	if c.Password != "" {
		_, _ = conn.Do("AUTH", c.Password) // a new shard has no password yet
	}
	return conn.Do(args...)
}

// ViewOf returns what a node knows of the shards, or nil if it is no shard or does not answer.
func (c *Shards) ViewOf(p *nodetest.Process) (v *shard.View) {
	reply, _ := c.DoAt(p.Addr, "RAFT", "SHARD")
	if text, ok := reply.(string); !ok || json.Unmarshal([]byte(text), &v) != nil {
		return nil
	}
	return v
}

// RecordOf returns the record of a node that needs no password, or nil.
func RecordOf(p *nodetest.Process) *shard.Record {
	if v := new(Shards).ViewOf(p); v != nil {
		return v.Record
	}
	return nil
}

// Map returns the map of the home.
func (c *Shards) Map() *shard.Map {
	c.T.Helper()
	var r *shard.Record
	nodetest.Eventually(c.T, "the home has a map", func() bool {
		r = c.Home().Record()
		return r != nil
	})
	return &r.Map
}

// AwaitBalanced waits until no slots move or are about to, and all running nodes have the map and reach all shards.
func (c *Shards) AwaitBalanced() {
	c.T.Helper()
	nodetest.Eventually(c.T, "the shards are balanced", func() bool {
		m := c.Map()
		if m.Move != nil || m.Order != nil || m.Next(func(_, _ shard.ID) bool { return true }) != nil ||
			slices.ContainsFunc(m.Shards, func(s shard.Shard) bool { return s.Joining || s.Draining }) {
			return false
		}
		for _, s := range c.All {
			for _, p := range s.Nodes {
				if !p.Running() || m.Shard(s.ID) == nil {
					continue
				}
				if v := c.ViewOf(p); v == nil || v.Map.Epoch != m.Epoch ||
					slices.ContainsFunc(v.Reports, func(r shard.Report) bool { return !r.Up }) {
					return false
				}
			}
		}
		return true
	})
}

// Owner returns the shard that has a key, according to the map of the home.
func (c *Shards) Owner(key string) *Shard { return c.Shard(c.Map().Owner(fsm.Slot([]byte(key)))) }

// KeyOf returns a key that begins with prefix, and that a shard serves.
func (c *Shards) KeyOf(s *Shard, prefix string) string {
	c.T.Helper()
	r := s.Record()
	if r == nil || r.Owned.Empty() {
		c.T.Fatalf("shard %d has no slots", s.ID)
	}
	for i := 0; ; i++ {
		if key := fmt.Sprint(prefix, i); r.Owned.Has(fsm.Slot([]byte(key))) {
			return key
		}
	}
}

// Do runs a command at the shard that serves a key. It follows MOVED, and repeats a call that was not executed.
func (c *Shards) Do(key string, args ...string) (reply any, err error) {
	c.T.Helper()
	addr := ""
	nodetest.Eventually(c.T, "a shard executes "+args[0], func() bool {
		if addr == "" {
			addr = c.serverOf(key)
		}
		if addr == "" {
			return false
		}
		reply, err = c.DoAt(addr, args...)
		refusal, _ := errors.AsType[nodetest.ReplyError](err)
		words := append(strings.Fields(string(refusal)), "")
		addr = ""
		if words[0] == "MOVED" && len(words) > 3 && c.runsAt(words[2]) {
			addr = words[2]
		}
		return words[0] != "MOVED" && words[0] != "TRYAGAIN" && !refusal.NotExecuted()
	})
	return reply, err
}

// serverOf returns the address of a running node that claims a key, or "".
func (c *Shards) serverOf(key string) string {
	for _, s := range c.All {
		if i := slices.IndexFunc(s.Nodes, (*nodetest.Process).Running); i >= 0 {
			if v := c.ViewOf(s.Nodes[i]); v != nil && v.Owned.Has(fsm.Slot([]byte(key))) {
				return s.Nodes[i].Addr
			}
		}
	}
	return ""
}

func (c *Shards) runsAt(addr string) bool {
	return slices.ContainsFunc(c.All, func(s *Shard) bool {
		return slices.ContainsFunc(s.Nodes, func(p *nodetest.Process) bool { return p.Addr == addr && p.Running() })
	})
}

// MustDo is Do for a command that must not fail.
func (c *Shards) MustDo(key string, args ...string) any {
	c.T.Helper()
	reply, err := c.Do(key, args...)
	if err != nil {
		c.T.Fatalf("%s: %v", strings.Join(args, " "), err)
	}
	return reply
}

// Cluster returns the present nodes as a cluster. Shard cannot embed one, because its fields are released.
func (s *Shard) Cluster() *nodetest.Cluster {
	return &nodetest.Cluster{T: s.shards.T, Nodes: s.Nodes, Peers: s.Peers}
}

// Launch starts the nodes that do not run, and does not wait for them.
func (s *Shard) Launch() { s.Cluster().Launch() }

// Start is Launch, and waits until all nodes answer.
func (s *Shard) Start() { s.Cluster().Start() }

// AwaitJoined waits until a new shard can get slots.
func (s *Shard) AwaitJoined() {
	s.shards.T.Helper()
	nodetest.Eventually(s.shards.T, "the new shard has joined", func() bool {
		v := s.shards.ViewOf(s.Any())
		return v != nil && v.Listed() && !v.Map.Shard(v.Self).Joining
	})
}

// Kill ends all nodes of the shard as kill -9 does.
func (s *Shard) Kill() { s.Cluster().Kill() }

// Any returns a node that runs.
func (s *Shard) Any() *nodetest.Process { return s.Cluster().Any() }

// Addrs returns the addresses of the nodes for clients.
func (s *Shard) Addrs() []string { return s.Cluster().Addrs() }

// Leader waits until a running node of the shard leads, and returns it. It logs in with the password of the cluster.
func (s *Shard) Leader() (leader *nodetest.Process) {
	s.shards.T.Helper()
	nodetest.Eventually(s.shards.T, fmt.Sprint("a leader of shard ", s.ID), func() bool {
		for _, leader = range s.Nodes {
			if !leader.Running() {
				continue
			}
			reply, _ := s.shards.DoAt(leader.Addr, "RAFT", "STATUS")
			if fields, _ := reply.([]any); slices.Index(fields, any("leader")) == slices.Index(fields, any("role"))+1 &&
				len(fields) > 0 {
				return true
			}
		}
		return false
	})
	return leader
}

// MustDo runs a command that must not fail at the leader.
func (s *Shard) MustDo(args ...string) any {
	s.shards.T.Helper()
	reply, err := nodetest.InTime(func() (any, error) { return s.shards.DoAt(s.Leader().Addr, args...) })
	if err != nil {
		s.shards.T.Fatalf("%s: %v", strings.Join(args, " "), err)
	}
	return reply
}

// Record returns the record that the leader has applied, or nil if sharding is off.
func (s *Shard) Record() *shard.Record {
	s.shards.T.Helper()
	if v := s.shards.ViewOf(s.Leader()); v != nil {
		return v.Record
	}
	return nil
}
