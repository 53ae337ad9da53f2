package shards_test

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"redoubt/internal/shard"
	"redoubt/test/certs"
	"redoubt/test/internal/scenario"
	"redoubt/test/nodetest"
	"redoubt/test/shardtest"
)

// fill writes keys all over the slots, and returns a function that checks them.
func fill(t *testing.T, c *shardtest.Shards, count int) (check func()) {
	t.Helper()
	for i := range count {
		c.Home().MustDo("SET", fmt.Sprint("filled", i), fmt.Sprint(i))
	}
	return func() {
		t.Helper()
		for i := range count {
			if key := fmt.Sprint("filled", i); c.MustDo(key, "GET", key) != fmt.Sprint(i) {
				t.Fatalf("%s is lost", key)
			}
		}
	}
}

func awaitOutput(t *testing.T, p *nodetest.Process, text string) {
	t.Helper()
	nodetest.Eventually(t, "the node prints "+text, func() bool { return strings.Contains(p.LastOutput(), text) })
}

func TestClusterWithDataGrows(t *testing.T) { scenario.Run(t, testClusterWithDataGrows) }

func testClusterWithDataGrows(t *testing.T) {
	c := shardtest.NewShards(t, "", "--cluster-face", "--appendfsync=everysec")
	home := c.Found(1)
	check := fill(t, c, 100)

	second := c.Prepare(1, c.ShardOf())
	second.Launch()
	awaitOutput(t, second.Nodes[0], "sharding is off")
	if _, err := second.Nodes[0].Do("SET", "k", "v"); err == nil || !strings.HasPrefix(err.Error(), "LOADING") {
		t.Fatalf("SET at a cluster that is no shard yet: %v", err)
	}
	home.MustDo("CONFIG", "SET", "sharding", "yes")
	nodetest.Eventually(t, "the map has two shards", func() bool { return len(c.Map().Shards) == 2 })
	c.AwaitBalanced()
	check()
	if a, b := home.MustDo("DBSIZE").(int), second.MustDo("DBSIZE").(int); a == 0 || b == 0 || a+b != 100 {
		t.Errorf("the shards have %d and %d keys", a, b)
	}

	c.Kill()
	c.Start()
	c.AwaitBalanced()
	check()
	if m := c.Map(); m.LastID != 2 {
		t.Errorf("after a restart the last shard is %d", m.LastID)
	}
}

func secretFlag(t *testing.T, secret string) string {
	t.Helper()
	name := filepath.Join(t.TempDir(), "secret")
	if err := os.WriteFile(name, []byte(strings.Repeat(secret, 8)), 0o600); err != nil {
		t.Fatal(err)
	}
	return "--cluster-secret-file=" + name
}

func TestRefusedShards(t *testing.T) {
	secret := secretFlag(t, "right")
	startHome := func(t *testing.T) *shardtest.Shards { return start(t, 1, 1, secret) }
	for _, test := range []struct {
		name, message string
		flags         []string
		hasData       bool
	}{
		{"wrong secret", "is not that of this node", []string{secretFlag(t, "wrong")}, false},
		{"no secret", "this cluster has a secret", nil, false},
		{"keys", "a new shard must be empty", []string{secret}, true},
		{"other cluster", "a shard of another cluster", []string{secret, "--sharding"}, true},
	} {
		runCase(t, test.name, startHome, func(c *shardtest.Shards, t *testing.T) {
			epoch := c.Map().Epoch
			other := shardtest.NewShards(t, "")
			p := other.Prepare(1, test.flags...).Nodes[0]
			if test.hasData {
				p.Start()
				p.MustDo("SET", "k", "v")
				if slices.Contains(test.flags, "--sharding") {
					other.Map()
				}
				p.Kill()
			}
			p.Args = append(p.Args, c.ShardOf())
			p.Launch()
			awaitOutput(t, p, test.message)
			if test.hasData && p.MustDo("GET", "k") != "v" {
				t.Error("the key is lost")
			}
			if m := c.Map(); m.Epoch != epoch {
				t.Errorf("the map has changed: %+v", m)
			}
		})
	}
}

func TestShardOutlivesHomeAndMembers(t *testing.T) { scenario.Run(t, testShardOutlivesHomeAndMembers) }

func testShardOutlivesHomeAndMembers(t *testing.T) {
	c := start(t, 1, 1, "--cluster-face")
	second := c.Add(3)
	c.AwaitBalanced()
	key := c.KeyOf(second, "k")
	count := 0
	write := func() {
		t.Helper()
		second.Leader()
		count++
		if c.MustDo(key, "INCR", key) != count {
			t.Fatalf("%s has lost a write", key)
		}
	}
	write()
	second.Leader().Kill()
	nodetest.Eventually(t, "the home knows the new leader", func() bool {
		r := c.ViewOf(c.Home().Any()).Report(second.ID)
		return r.Up && r.Master().ClientAddr == second.Leader().Addr
	})

	c.Home().Kill()
	nodetest.Eventually(t, "the home counts as down", func() bool { return !c.ViewOf(second.Any()).Report(1).Up })
	second.Kill()
	second.Start()
	write()

	// The home returns to a shard that has none of the addresses in its map.
	raft := shardtest.FreeAddr(t)
	fresh := c.NewNode(4, "--raft-listen", raft, "--join", second.Leader().Addr, c.ShardOf())
	fresh.Start()
	old := second.Nodes
	second.Nodes = append(old, fresh)
	for _, p := range old {
		nodetest.Eventually(t, "a founder is removed", func() bool {
			v := c.ViewOf(fresh)
			if v == nil ||
				!slices.ContainsFunc(v.Report(v.Self).Members,
					func(m shard.Member) bool { return m.ID == 4 && m.Voter }) {
				return false
			}
			_, _ = fresh.Do("RAFT", "REMOVE", fmt.Sprint(p.ID))
			return !slices.ContainsFunc(v.Report(v.Self).Members, func(m shard.Member) bool {
				return m.ID == uint64(p.ID)
			})
		})
		p.Kill()
	}
	second.Nodes = []*nodetest.Process{fresh}
	c.Home().Start()
	nodetest.Eventually(t, "the map has the new address", func() bool {
		return slices.Equal(c.Map().Shard(second.ID).Peers, []string{raft})
	})
	c.AwaitBalanced()
	write()
}

func TestShardsWithTLSAndPassword(t *testing.T) { scenario.Run(t, testShardsWithTLSAndPassword) }

func testShardsWithTLSAndPassword(t *testing.T) {
	ca := certs.NewCA(t, "nodes")
	pair := ca.Issue("node", time.Now().Add(time.Hour))
	c := shardtest.NewShards(t, "", secretFlag(t, "right"), "--peer-tls=require", "--peer-tls-cert-file="+pair.Cert,
		"--peer-tls-key-file="+pair.Key, "--peer-tls-ca-cert-file="+ca.File, "--tls-cert-file="+pair.Cert,
		"--tls-key-file="+pair.Key,
		"--tls-ca-cert-file="+ca.File)
	c.Password = "sesame"
	secure := shardtest.FreeAddr(t)
	home := c.Found(1, "--sharding", "--requirepass=sesame", "--tls-listen="+secure)
	check := fill(t, c, 20)
	second := c.Found(1, "--shard-of="+secure, "--tls")
	third := c.Prepare(1, "--shard-of="+second.Nodes[0].Addr) // not the home
	third.Start()
	nodetest.Eventually(t, "the map has three shards", func() bool { return len(c.Map().Shards) == 3 })
	c.AwaitBalanced()
	check()
	key := c.KeyOf(third, "k")
	second.MustDo("SET", key, "routed")
	if got := home.MustDo("GET", key); got != "routed" {
		t.Errorf("GET through the home: %v", got)
	}
	if _, err := third.Any().Do("GET", key); err == nil || !strings.HasPrefix(err.Error(), "NOAUTH") {
		t.Errorf("GET without the password of the home: %v", err)
	}
}
