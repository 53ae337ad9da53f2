package shards_test

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"redoubt/fsm"
	"redoubt/internal/redis/slots"
	"redoubt/internal/shard"
	"redoubt/test/internal/scenario"
	"redoubt/test/nodetest"
	"redoubt/test/shardtest"
	"redoubt/test/tier"
)

// operator sends the commands of an operator to one shard.
type operator struct {
	t *testing.T
	c *shardtest.Shards
	s *shardtest.Shard
}

// try returns the reply to a command, or its error, as text.
func (o operator) try(command string) string {
	reply, err := o.c.DoAt(o.s.Any().Addr, strings.Fields(command)...)
	if err != nil {
		return err.Error()
	}
	return fmt.Sprint(reply)
}

func (o operator) want(command, want string) {
	o.t.Helper()
	if got := o.try(command); !strings.Contains(got, want) {
		o.t.Fatalf("%s at shard %d: %.600q, want %q", command, o.s.ID, got, want)
	}
}

func (o operator) await(command, want string) {
	o.t.Helper()
	nodetest.Eventually(o.t, command+" has "+want, func() bool { return strings.Contains(o.try(command), want) })
}

func (o operator) summary() (s shard.Summary) {
	o.t.Helper()
	if text := o.try("SHARD LIST JSON"); json.Unmarshal([]byte(text), &s) != nil {
		o.t.Fatalf("SHARD LIST JSON: %s", text)
	}
	return s
}

func TestClusterGrowsAndShrinks(t *testing.T) { scenario.Run(t, testClusterGrowsAndShrinks) }

func TestClusterGrowsAndShrinksOnProcesses(t *testing.T) {
	tier.E2E(t)
	t.Parallel()
	testClusterGrowsAndShrinks(t)
}

func testClusterGrowsAndShrinks(t *testing.T) {
	const keys = 500
	c := shardtest.NewShards(t, "")
	home := operator{t, c, c.Found(1)}
	home.s.MustDo("EVAL", "for i = 1, ARGV[1] do redis.call('SET', 'k' .. i, i) end", "0", strconv.Itoa(keys))
	wantData := func(at operator) {
		t.Helper()
		at.want("DBSIZE", strconv.Itoa(keys))
		for i := 1; i <= keys; i += 7 {
			at.want(fmt.Sprint("GET k", i), strconv.Itoa(i))
		}
	}
	home.want("SHARD LIST", "ERR sharding is off")
	home.want("CONFIG SET move-pause 2s", "ERR sharding is off")
	home.want("MOVE k1 3", "1")
	home.want("CONFIG SET sharding yes", "other databases have keys")
	home.s.MustDo("EVAL", "redis.call('SELECT', 3) redis.call('MOVE', 'k1', 0)", "0")
	home.want("CONFIG SET sharding yes", "OK")
	home.want("CONFIG GET sharding", "yes")
	home.want("REPLICAOF "+strings.Replace(shardtest.FreeAddr(t), ":", " ", 1), "a sharded cluster cannot follow")

	second := operator{t, c, c.Add(1)}
	c.AwaitBalanced()
	wantData(second)
	second.want("INFO sharding", "shard_id:2\r\nshard_state:ok\r\nshard_slots:8192\r\nshards:2\r\n")
	second.want("SHARD LIST", "[id 2 state ok slots 8192-16383 slot_count 8192 leader "+second.s.Any().Addr)
	nodetest.Eventually(t, "SHARD LIST counts all keys", func() bool {
		s := second.summary().Shards
		return s[0].Keys > 0 && s[1].Keys > 0 && s[0].Keys+s[1].Keys == keys
	})
	home.want("CONFIG SET sharding no", "the only shard")
	second.want("SHARD REMOVE 1", "the home shard cannot be removed")

	second.want("SHARD REMOVE 2", "OK")
	second.await("GET k1", "removed from its cluster and can be stopped")
	second.want("INFO sharding", "shard_state:removed")
	if !strings.Contains(second.s.Any().Output(), "its nodes can be stopped") {
		t.Error("the log of the removed shard does not say that it can be stopped")
	}
	second.s.Kill()
	wantData(home)
	home.want("CONFIG SET sharding no", "OK")
	home.want("INFO sharding", "sharding_enabled:0")
	wantData(home)
	home.want("MOVE k1 3", "1")
}

func TestMistakesOfOperators(t *testing.T) { scenario.Run(t, testMistakesOfOperators) }

func testMistakesOfOperators(t *testing.T) {
	c := start(t, 2, 1)
	c.AwaitBalanced()
	home, second := operator{t, c, c.Home()}, operator{t, c, c.Shard(2)}
	for command, want := range map[string]string{
		"SHARD MOVE 0 5 2": "SHARD BALANCE OFF first", "SHARD MOVE 0 16384 2": "out of range slot",
		"SHARD MOVE 5 0 2": "is greater than",
		"SHARD MOVE 0 5 x": "Invalid shard id", "SHARD MOVE 0 5 9": "no shard 9", "SHARD REMOVE 9": "no shard 9",
		"SHARD BALANCE 1":          "syntax error",
		"CONFIG SET move-pause 0s": "between 1ms and 1h",
	} {
		second.want(command, want)
	}
	second.want("SHARD BALANCE OFF", "OK")

	// The slot has more keys than one move may have, and a pass over them takes longer than the shortest move-pause.
	key := c.KeyOf(home.s, "large")
	slot := fsm.Slot([]byte(key))
	move := fmt.Sprintf("SHARD MOVE %d %[1]d 2", slot)
	for batch := range 6 {
		home.s.MustDo("EVAL",
			"for i = 1, 10000 do redis.call('SET', '{' .. KEYS[1] .. '}' .. ARGV[1] .. ':' .. i, i) end", "1", key,
			strconv.Itoa(batch))
	}
	second.want("CONFIG SET maxmemory 100kb", "OK")
	home.want("CONFIG GET maxmemory", "[maxmemory 0]")
	home.want(move, "the target is full")
	second.want("SHARD LIST", "the target is full")
	second.want("CONFIG SET maxmemory 0", "OK")

	second.want("CONFIG SET move-pause 1ms", "OK")
	second.want("CONFIG GET move-pause", "1ms")
	second.want(move, "too large to move")
	if s := home.summary(); s.Stuck != (slots.Range{First: slot, Last: slot}).Set() ||
		s.Problem.Cause != shard.CauseLarge || s.Order != nil {
		t.Errorf("the slot %d is not reported as stuck: %+v", slot, s.Problem)
	}
	home.want("CONFIG SET move-pause 30s", "OK")
	second.want(move, "OK")
	if s := home.summary(); !s.Shards[1].Slots.Has(slot) || !s.Stuck.Empty() {
		t.Errorf("the slot %d has not moved: %+v", slot, s.Problem)
	}

	second.s.Kill()
	home.await("INFO sharding", "shards_down:1")
	home.want("SHARD REMOVE 2", "its keys would be lost")
	second.s.Start()
	home.await("DBSIZE", "60000")
}

func TestUsersAndSettingsOfAllShards(t *testing.T) { scenario.Run(t, testUsersAndSettingsOfAllShards) }

func testUsersAndSettingsOfAllShards(t *testing.T) {
	c := shardtest.NewShards(t, "")
	c.Password = "first"
	home := operator{t, c, c.Found(1, "--requirepass=first")}
	home.want("ACL SETUSER early on >pw +@all ~*", "OK")
	home.want("CONFIG SET hash-max-listpack-entries 7", "OK")

	// A shard that its home has not admitted has no users, and must not let the open default user do anything.
	passwordFile := filepath.Join(t.TempDir(), "password")
	if err := os.WriteFile(passwordFile, []byte(c.Password), 0o600); err != nil {
		t.Fatal(err)
	}
	second := operator{t, c, c.Prepare(1, c.ShardOf(), "--join-password-file="+passwordFile)}
	second.s.Launch()
	second.await("INFO sharding", "shard_state:joining")
	stranger, subscriber := dialShard(t, second.s), dialShard(t, second.s)
	if err := subscriber.Send("SUBSCRIBE", "c"); err != nil {
		t.Fatal(err)
	}
	for _, command := range []string{
		"GET k", "ACL SETUSER evil on nopass +@all", "CONFIG SET maxmemory 1", "SHARD LIST",
	} {
		if _, err := stranger.Do(strings.Fields(command)...); err == nil || !strings.HasPrefix(err.Error(), "LOADING") {
			t.Fatalf("%s at a joining shard: %v", command, err)
		}
	}
	home.want("CONFIG SET sharding yes", "OK")
	second.await("ACL USERS", "[default early]")
	if _, err := stranger.Do("GET", "k"); err == nil || !strings.HasPrefix(err.Error(), "NOAUTH") {
		t.Fatalf("a client that has connected while the shard joined: %v", err)
	}
	if reply, err := subscriber.Receive(); err == nil || !strings.HasPrefix(err.Error(), "NOAUTH") {
		t.Fatalf("a subscription that has waited while the shard joined: %v, %v", reply, err)
	}
	second.want("CONFIG GET hash-max-listpack-entries", "7")
	c.AwaitBalanced()

	second.want("ACL SETUSER app on >pw +get +set ~*", "OK")
	home.want("ACL USERS", "app")
	second.want("ACL SETUSER app nonsense", "Syntax error")
	app := dialShard(t, second.s, []string{"AUTH", "app", "pw"}, []string{
		"SET", c.KeyOf(home.s, "k"), "routed as the same user",
	})
	if _, err := app.Do("ACL", "DELUSER", "early"); err == nil || !strings.HasPrefix(err.Error(), "NOPERM") {
		t.Errorf("ACL DELUSER without the right to it: %v", err)
	}
	admin := dialShard(t, second.s, []string{"AUTH", "first"}, []string{"CONFIG", "SET", "requirepass", "next"},
		[]string{"MULTI"})
	if _, err := admin.Do("ACL", "SETUSER", "x"); err == nil || !strings.Contains(err.Error(), "inside a transaction") {
		t.Errorf("ACL SETUSER in a transaction: %v", err)
	}
	c.Password = "next"
	second.want("CONFIG SET notify-keyspace-events Ex", "OK")
	home.want("CONFIG GET notify-keyspace-events", "xE")

	second.s.Kill()
	home.want("ACL DELUSER app", "UNCERTAIN the home shard has the change, but shards [2] do not")
	home.want("CONFIG SET hash-max-listpack-entries 9", "UNCERTAIN")
	second.s.Start()
	second.await("ACL USERS", "[default early]")
	second.await("CONFIG GET hash-max-listpack-entries", "9")

	home.s.Kill()
	second.await("INFO sharding", "shards_down:1")
	second.want("ACL SETUSER late", "CLUSTERDOWN The home shard is unreachable; nothing was changed")
	second.want("SHARD LIST", "[id 1 state down")
	home.s.Start()
	home.await("ACL USERS", "[default early]")
}

// dialShard connects to a shard, and makes calls that must succeed.
func dialShard(t *testing.T, s *shardtest.Shard, calls ...[]string) *nodetest.Conn {
	t.Helper()
	conn, err := nodetest.Dial(s.Any().Addr)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(conn.Close)
	for _, args := range calls {
		if _, err := conn.Do(args...); err != nil {
			t.Fatalf("%q: %v", args, err)
		}
	}
	return conn
}

// The tools either cover all shards or refuse.
func TestToolsWithShards(t *testing.T) { scenario.Run(t, testToolsWithShards) }

func testToolsWithShards(t *testing.T) {
	const keys = 300
	c := start(t, 1, 1)
	c.Home().MustDo("EVAL", "for i = 1, ARGV[1] do redis.call('SET', 'k' .. i, i) end", "0", strconv.Itoa(keys))
	dir, addr := t.TempDir(), c.Home().Any().Addr
	rdb, commands := filepath.Join(dir, "all.rdb"), filepath.Join(dir, "all.aof")
	tool := func(succeeds bool, want string, args ...string) {
		t.Helper()
		out, err := tryTool(args...)
		if (err == nil) != succeeds || !strings.Contains(out, want) {
			t.Errorf("redoubt %s: %v\n%s\nwant %q", strings.Join(args, " "), err, out, want)
		}
	}
	tool(true, "written", "export", "--addr", addr, "--rdb", rdb)
	single := shardtest.NewShards(t, "").Found(1)
	single.MustDo("SET", "k1", "until it serves")
	tool(true, "300 keys written", "import", "--addr", single.Any().Addr, rdb)
	c.Add(1)
	c.AwaitBalanced()

	export := []string{"export", "--addr", addr, "--out", commands}
	compare := []string{"compare", "--addr", addr, "--with", single.Any().Addr}
	tool(false, "one shard only", "export", "--addr", addr, "--rdb", rdb+"2")
	c.Home().MustDo("DEL", "k1")
	c.Home().MustDo("DEL", "k2")
	tool(true, "300 keys written", "import", "--addr", addr, rdb)
	tool(true, "300 keys written", export...)
	tool(true, "300", compare...)

	for _, s := range c.All {
		s.MustDo("CONFIG", "SET", "cluster-face", "yes")
	}
	tool(true, "300 keys written, from 2 masters", export...)
	tool(true, "300", compare...)
	tool(false, "--plain-listen", "import", "--addr", addr, rdb)
	c.Home().MustDo("ACL", "SETUSER", "reader", "on", ">pw", "+@read", "+@connection", "~*")
	tool(false, "does not name the masters", slices.Concat(export, []string{"--user=reader", "--password=pw"})...)
}
