//go:build e2e

package migrate_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"net/http"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"redoubt/test/certs"
	"redoubt/test/internal/harness"
	"redoubt/test/nodetest"
	"redoubt/test/ports"
	"redoubt/test/tier"
)

// newSource starts the first real server that there is.
func newSource(t *testing.T, args ...string) *nodetest.Source {
	t.Helper()
	return nodetest.StartSource(t, nodetest.SourcePrograms(t)[0], ports.Cluster.Free(t), args...)
}

// replicaOf sends REPLICAOF with an address.
func replicaOf(p *harness.Node, addr string) (reply any, err error) {
	p.T.Helper()
	host, port, _ := net.SplitHostPort(addr)
	nodetest.Eventually(p.T, "the cluster knows REPLICAOF", func() bool {
		reply, err = p.DoInTime("REPLICAOF", host, port)
		return err == nil ||
			!strings.Contains(err.Error(), "upgrade") && !strings.Contains(err.Error(), "is refused until") &&
				!strings.HasPrefix(err.Error(), "UNCERTAIN")
	})
	return reply, err
}

// startFollowing makes the cluster follow a server, and waits for its first copy.
func startFollowing(p *harness.Node, addr string) {
	p.T.Helper()
	if _, err := replicaOf(p, addr); err != nil {
		p.T.Fatal(err)
	}
	awaitFollowing(p, "follow_state", "following")
}

// awaitFollowing waits until a field of INFO contains a text, and returns all that are about following.
func awaitFollowing(p *harness.Node, name, text string) (fields map[string]string) {
	p.T.Helper()
	defer func() {
		if p.T.Failed() {
			p.T.Logf("INFO has %q", fields)
		}
	}()
	nodetest.Eventually(p.T, name+" has "+text, func() bool {
		fields = nodetest.Following(p.Addr)
		return strings.Contains(fields[name], text)
	})
	return fields
}

// TestFollow goes the whole way with one node: its keys are replaced, it refuses writes, and takes them again.
func TestFollow(t *testing.T) {
	t.Parallel()
	source, web := newSource(t, "--databases", "20"), ports.Cluster.Free(t)
	p := harness.NewNode(t, 1, "--http-listen", web)
	p.Start()
	p.MustDo("SET", "own", "1")
	source.MustDo("SET", "theirs", "2")
	source.MustDo("EVAL", "redis.call('select', 17) redis.call('set', 'high', 1)", "0")
	caching, watching := harness.Dial(t, p.Addr), harness.Dial(t, p.Addr)
	harness.DoAll(t, caching, []string{"HELLO", "3"}, []string{"CLIENT", "TRACKING", "ON"}, []string{"GET", "own"})
	harness.DoAll(t, watching, []string{"WATCH", "own"})

	startFollowing(p, source.Addr)
	nodetest.AwaitSameKeys(t, p.Addr, source.Addr)
	if line, err := caching.Line(); line != ">2" {
		t.Errorf("a client that caches got %q, %v", line, err)
	}
	if reply, err := watching.Transaction([]string{"GET", "own"}); reply != nil || err != nil {
		t.Errorf("a transaction that watches got %v, %v", reply, err)
	}
	if reply, _ := replicaOf(p, source.Addr); reply != "OK Already connected to specified master" {
		t.Errorf("REPLICAOF again: %v", reply)
	}
	source.MustDo("SET", "durable", "3")
	writer := harness.Dial(t, source.Addr)
	harness.DoAll(t, writer, []string{"SELECT", "18"}, []string{"SET", "higher", "1"})
	if reply, err := writer.Do("WAIT", "1", "0"); reply != 1 || p.MustDo("GET", "durable") != "3" {
		t.Errorf("WAIT at the source: %v, %v", reply, err)
	}
	checkRefusesWrites(t, p, web)
	checkShowsFollowing(t, p, source.Addr, web)

	if reply := p.MustDo("REPLICAOF", "NO", "ONE",
		"FORCE").(string); !strings.HasPrefix(reply, "OK followed "+source.Addr+" up to offset ") ||
		!strings.Contains(reply, "2 keys or commands left out") {
		t.Errorf("REPLICAOF NO ONE: %s", reply)
	}
	p.MustDo("SET", "own", "again")
	nodetest.Eventually(t, "the node has left the source", func() bool {
		return nodetest.Replication(source.Addr)["connected_slaves"] == "0"
	})
	if info := nodetest.Replication(p.Addr); info["role"] != "master" || info["follow_state"] != "ended" {
		t.Errorf("afterwards INFO has %q", info)
	}
}

func checkRefusesWrites(t *testing.T, p *harness.Node, web string) {
	t.Helper()
	for _, args := range [][]string{
		{"SET", "a", "1"}, {"DEL", "missing"}, {"FLUSHALL"}, {"BLPOP", "list", "0"}, {"COPY", "theirs", "a"},
		{"EVAL", "return redis.call('incr', 'a')", "0"}, {"EVAL", "#!lua\nreturn 1", "0"}, {"FUNCTION", "FLUSH"},
		{"MIGRATE", "127.0.0.1", strings.Split(p.Addr, ":")[1], "theirs", "1", "1000"},
	} {
		harness.WantRefusal(t, "READONLY")(p.Do(args...))
	}
	harness.WantRefusal(t, "READONLY")(harness.Dial(t, p.Addr).Transaction([]string{"GET", "a"},
		[]string{"SET", "a", "1"}))
	if reply := p.MustDo("EVAL", "return redis.call('get', 'theirs')", "0"); reply != "2" {
		t.Errorf("a script that reads: %v", reply)
	}
	if status, text := harness.WebRequest(t, http.MethodPut, "http://"+web+"/db/a"); status != http.StatusConflict ||
		!strings.HasPrefix(text, "READONLY") {
		t.Errorf("PUT: %d %s", status, text)
	}
}

func checkShowsFollowing(t *testing.T, p *harness.Node, source, web string) {
	t.Helper()
	const loss = `key "high" in database 17: there are only 16 databases here`
	nodetest.Eventually(t, "the link is up", func() bool {
		return nodetest.Replication(p.Addr)["master_link_status"] == "up"
	})
	info := nodetest.Replication(p.Addr)
	for name, want := range map[string]string{
		"role": "slave", "slave_priority": "0", "replica_announced": "1", "follow_source": source,
		"follow_left_out": "2", "follow_left_out0": loss,
	} {
		if info[name] != want {
			t.Errorf("INFO has %s:%s, want %s", name, info[name], want)
		}
	}
	if out, err := harness.Run("status", "--addr", p.Addr); err != nil || !strings.Contains(out, "follows "+source) ||
		!strings.Contains(out, loss) {
		t.Errorf("redoubt status: %v: %s", err, out)
	}
	nodetest.Eventually(t, "the status page has the losses", func() bool {
		_, text := harness.WebRequest(t, http.MethodGet, "http://"+web+"/status.json")
		return strings.Contains(text, `"left_out":2`)
	})
}

// TestFollowRefuses: what is no Redis that answers leaves the cluster as it is.
func TestFollowRefuses(t *testing.T) {
	t.Parallel()
	source := newSource(t)
	p, other := harness.NewNode(t, 1), harness.NewNode(t, 1)
	p.Start()
	other.Start()
	p.MustDo("SET", "own", "1")
	harness.WantRefusal(t, "connection refused")(replicaOf(p, ports.Cluster.Free(t)))
	harness.WantRefusal(t, "node of Redoubt")(replicaOf(p, other.Addr))
	other.MustDo("ACL", "SETUSER", "default", "-info")
	harness.WantRefusal(t, "node of Redoubt")(replicaOf(p, other.Addr))
	if reply, err := replicaOf(p, strings.Replace(p.Addr, "127.0.0.1", "localhost", 1)); reply != "OK" {
		t.Errorf("the leader's address: %v, %v", reply, err)
	}
	sentinel := harness.Dial(t, p.Addr)
	host, port := source.HostPort()
	harness.DoAll(t, sentinel, []string{"CLIENT", "SETNAME", "sentinel-0123abcd-cmd"})
	harness.WantRefusal(t, "a Sentinel can neither")(sentinel.Do("SLAVEOF", host, port))
	if replies, err := harness.Dial(t, p.Addr).Transaction([]string{"SLAVEOF", host,
		port}); !strings.Contains(fmt.Sprint(replies, err), "neither can a transaction") {
		t.Errorf("a Sentinel without a name: %v, %v", replies, err)
	}
	harness.WantRefusal(t, "does not take this node as a replica")(replicaOf(p,
		newSource(t, "--rename-command", "psync", "hidden").Addr))
	source.MustDo("ACL", "SETUSER", "default", "-psync")
	harness.WantRefusal(t, "does not take this node as a replica")(replicaOf(p, source.Addr))
	source.MustDo("ACL", "SETUSER", "default", "+psync")
	idle := harness.Dial(t, p.Addr)
	harness.DoAll(t, idle, []string{"PING"})
	harness.DoAll(t, sentinel, []string{"CLIENT", "KILL", "TYPE", "normal"})
	harness.DoAll(t, idle, []string{"PING"})
	if reply := p.MustDo("INCR", "own"); reply != 2 {
		t.Errorf("INCR: %v", reply)
	}
	startFollowing(p, source.Addr)
	harness.WantRefusal(t, "a Sentinel can neither")(sentinel.Do("SLAVEOF", "NO", "ONE"))
}

// TestCutOverWithoutSource: only FORCE cuts over from a source that is gone.
func TestCutOverWithoutSource(t *testing.T) {
	t.Parallel()
	source, p := newSource(t), harness.NewNode(t, 1)
	p.Start()
	source.MustDo("SET", "n", "1")
	p.MustDo("CONFIG", "SET", "maxmemory", "1")
	startFollowing(p, source.Addr)
	if above := nodetest.Following(p.Addr)["follow_above_maxmemory"]; above == "0" {
		t.Error("INFO does not warn of maxmemory")
	}
	source.Kill()
	harness.WantRefusal(t, goesOn)(p.DoInTime("REPLICAOF", "NO", "ONE"))
	if reply := p.MustDo("REPLICAOF", "NO", "ONE", "FORCE").(string); !strings.Contains(reply, "may be missing") ||
		!strings.Contains(reply, "above maxmemory") {
		t.Errorf("without the source: %s", reply)
	}
}

// TestSourceRestartsEmpty: the cluster has the only copy then, and keeps it until an operator decides.
func TestSourceRestartsEmpty(t *testing.T) {
	t.Parallel()
	source, p := newSource(t, "--repl-diskless-sync", "yes"), harness.NewNode(t, 1)
	p.Start()
	source.MustDo("MSET", "a", "1", "b", "2", "c", "3")
	startFollowing(p, source.Addr)
	source.Kill()
	source.Start()
	if info := awaitFollowing(p, "follow_state",
		"halted"); !strings.Contains(info["follow_problem"], "0 keys instead of 3") || p.MustDo("DBSIZE") != 3 {
		t.Errorf("the cluster has %v keys, INFO %q", p.MustDo("DBSIZE"), info)
	}
	source.MustDo("SET", "d", "4")
	startFollowing(p, source.Addr)
	nodetest.AwaitSameKeys(t, p.Addr, source.Addr)
}

// TestFollowLogsIn uses TLS and a user with the least rights, whose password changes.
func TestFollowLogsIn(t *testing.T) {
	t.Parallel()
	ca, secure := certs.NewCA(t, "ca"), ports.Cluster.Free(t)
	pair := ca.Issue("source", time.Now().Add(1000*time.Hour))
	source := newSource(t, "--tls-port", strings.Split(secure, ":")[1], "--tls-cert-file", pair.Cert,
		"--tls-key-file", pair.Key,
		"--tls-ca-cert-file", ca.File, "--tls-auth-clients", "no")
	source.MustDo("ACL", "SETUSER", "replica", "on", ">first-secret", "+psync", "+replconf", "+ping")
	source.MustDo("SET", "count", "0")
	p := harness.NewNode(t, 1, "--tls-ca-cert-file", ca.File, "--masteruser", "replica", "--masterauth", "wrong-secret",
		"--log-level", "debug")
	p.Start()
	harness.WantRefusal(t, "tls-replication")(replicaOf(p, secure))
	p.MustDo("CONFIG", "SET", "tls-replication", "yes", "slowlog-log-slower-than", "0")
	harness.WantRefusal(t, "WRONGPASS")(replicaOf(p, secure))
	p.MustDo("CONFIG", "SET", "masterauth", "first-secret")
	startFollowing(p, secure)

	source.MustDo("ACL", "SETUSER", "replica", "resetpass", ">second-secret")
	source.MustDo("CLIENT", "KILL", "USER", "replica")
	source.MustDo("INCR", "count")
	awaitFollowing(p, "follow_problem", "WRONGPASS")
	p.MustDo("CONFIG", "SET", "masterauth", "second-secret")
	nodetest.AwaitSameKeys(t, p.Addr, source.Addr)
	if info := awaitFollowing(p, "follow_state", "following"); info["follow_full_syncs"] != "1" {
		t.Errorf("INFO has %q", info)
	}
	if shown := fmt.Sprint(p.Output(), p.MustDo("INFO", "everything"),
		p.MustDo("SLOWLOG", "GET", "-1")); strings.Contains(shown, "-secret") {
		t.Errorf("a password is shown: %s", shown)
	}
}

// largeValues makes values of each type that take several pieces.
const largeValues = `
for i = 1, 12000 do
	local text = redis.sha1hex(i) .. redis.sha1hex(-i) .. redis.sha1hex(i .. 'x')
	redis.call('rpush', 'list', text)
	redis.call('sadd', 'set', text)
	redis.call('zadd', 'zset', i % 100, text)
	redis.call('hset', 'hash', i, text)
	redis.call('append', 'string', text)
	redis.call('xadd', 'stream', i .. '-1', 'f', text)
	if i % 3 == 0 then redis.pcall('hpexpireat', 'hash', 4000000000000 + i, 'fields', 1, i) end
end
redis.call('xgroup', 'create', 'stream', 'group', 0)
redis.call('xreadgroup', 'group', 'group', 'alice', 'count', 500, 'streams', 'stream', '>')
redis.call('xdel', 'stream', '12000-1')
redis.call('setrange', 'zeros', 3000000, 'end')
local noise = {}
for i = 1, 300000 do noise[i] = struct.pack('I4', math.random(0, 2^30) * 4 + i % 4) end
redis.call('set', 'noise', table.concat(noise)) -- it is not compressed
for _, key in ipairs({'list', 'set', 'zset', 'hash', 'string', 'stream'}) do redis.call('pexpireat', key, 4100000000000) end`

func TestFollowLargeValues(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	for _, program := range nodetest.SourcePrograms(t) {
		t.Run(filepath.Base(program), func(t *testing.T) {
			source := nodetest.StartSource(t, program, ports.Cluster.Free(t))
			source.MustDo("EVAL", largeValues, "0")
			p := harness.NewNode(t, 1)
			p.Start()
			startFollowing(p, source.Addr)
			nodetest.AwaitSameKeys(t, p.Addr, source.Addr)
			p.MustDo("RAFT", "VERIFY")
		})
	}
}

// writeTo writes to servers until stop is called: counters, transactions, scripts, and keys that expire. Nodes of a
// Redis Cluster refuse the keys of others.
func writeTo(t *testing.T, addrs ...string) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	var writers sync.WaitGroup
	for _, addr := range addrs {
		writers.Go(func() {
			for ctx.Err() == nil {
				c, err := nodetest.Dial(addr)
				for ; err == nil && ctx.Err() == nil; time.Sleep(2 * time.Millisecond) {
					tag := "{" + strconv.Itoa(rand.N(30)) + "}"
					_, _ = c.Transaction([]string{"INCR", tag + "count"}, []string{"RPUSH", tag + "list", "x"},
						[]string{"SPOP", tag + "set"})
					_, _ = c.Do("EVAL", "redis.call('sadd', KEYS[1], math.random(1000), math.random(1000))", "1",
						tag+"set")
					_, _ = c.Do("SET", tag+"short", "1", "NX", "PX", "20")
					_, _ = c.Do("EVAL", "redis.call('incrby', KEYS[2], redis.call('incr', KEYS[1]))", "2",
						tag+"short", tag+"sum")
					_, err = c.Do("PING")
				}
				c.Close()
				time.Sleep(10 * time.Millisecond)
			}
		})
	}
	stop = func() {
		cancel()
		writers.Wait()
	}
	t.Cleanup(stop)
	return stop
}

// awaitProgress waits until the cluster has executed something that the source has not sent yet, and returns INFO.
func awaitProgress(p *harness.Node, source string) map[string]string {
	p.T.Helper()
	goal, _ := strconv.Atoi(nodetest.Replication(source)["master_repl_offset"])
	nodetest.Eventually(p.T, "the cluster goes on", func() bool {
		offset, _ := strconv.Atoi(nodetest.Following(p.Addr)["follow_offset"])
		return offset > goal
	})
	return awaitFollowing(p, "follow_state", "following")
}

// TestFollowThroughKills kills the node with the connection, all nodes, and the source, under load.
func TestFollowThroughKills(t *testing.T) {
	t.Parallel()
	source := newSource(t, "--repl-backlog-size", "100mb", "--appendonly", "yes")
	c := harness.StartCluster(t)
	stop := writeTo(t, source.Addr)
	startFollowing(c.Others(c.Leader(t))[0], source.Addr)
	loads := awaitProgress(c[0], source.Addr)["follow_full_syncs"]
	for range 2 {
		id, _ := strconv.Atoi(awaitProgress(c[0], source.Addr)["follow_node"])
		killed := c[max(id, 1)-1]
		killed.Kill()
		awaitProgress(c.Others(killed)[0], source.Addr)
		killed.Start()
	}
	for _, p := range c {
		p.Kill()
	}
	for _, p := range c {
		p.Launch()
	}
	if info := awaitProgress(c[0], source.Addr); info["follow_full_syncs"] != loads {
		t.Errorf("a new copy was loaded: %q", info)
	}
	stop()
	nodetest.AwaitSameKeys(t, c[1].Addr, source.Addr)

	stop = writeTo(t, source.Addr)
	awaitProgress(c[0], source.Addr)
	source.Kill()
	awaitFollowing(c[0], "follow_problem", "connection refused")
	harness.WantRefusal(t, "READONLY")(c[0].DoInTime("SET", "a", "1"))
	source.Start()
	awaitFollowing(c[0], "follow_state", "following")
	awaitProgress(c[0], source.Addr)
	stop()
	for _, p := range c {
		nodetest.AwaitSameKeys(t, p.Addr, source.Addr)
	}
	nodetest.Eventually(t, "the cluster follows nobody", func() bool { // the leader may change
		_, err := c[1].Do("REPLICAOF", "NO", "ONE")
		return err == nil
	})
	nodetest.Eventually(t, "a write is answered", func() bool {
		_, err := c[2].Do("SET", "a", "1")
		if err != nil && strings.HasPrefix(err.Error(), "READONLY") {
			t.Fatal(err)
		}
		return err == nil
	})
}

// TestFollowKilledWhileLoading: nobody sees a part of a copy, and the next one is whole.
func TestFollowKilledWhileLoading(t *testing.T) {
	t.Parallel()
	source := newSource(t, "--rdb-key-save-delay", "100000", "--rdbcompression", "no")
	source.MustDo("EVAL", "for i = 1, 600 do redis.call('setrange', i, 100000, 'x') end", "0")
	p := harness.NewNode(t, 1)
	p.Start()
	p.MustDo("SET", "own", "1")
	if _, err := replicaOf(p, source.Addr); err != nil {
		t.Fatal(err)
	}
	nodetest.Eventually(t, "some keys are loaded", func() bool {
		keys, _ := strconv.Atoi(nodetest.Following(p.Addr)["follow_loaded_keys"])
		return keys > 0
	})
	if info := nodetest.Replication(p.Addr); info["replica_announced"] != info["follow_has_copy"] {
		t.Errorf("Sentinels would name a node without a copy to readers: %q", info)
	}
	p.MustDo("RAFT", "SNAPSHOT")
	p.MustDo("RAFT", "VERIFY")
	p.Kill()
	p.Start()
	if keys := p.MustDo("KEYS", "*"); fmt.Sprint(keys) != "[own]" {
		t.Errorf("the node has %.100v", keys)
	}
	source.MustDo("EVAL", "for i = 11, 600 do redis.call('del', i) end", "0")
	source.MustDo("CONFIG", "SET", "rdb-key-save-delay", "0")
	source.MustDo("CLIENT", "KILL", "TYPE", "replica")
	nodetest.AwaitSameKeys(t, p.Addr, source.Addr)
	p.MustDo("RAFT", "VERIFY")
}

// newRedisCluster starts three masters, and a replica of the first one.
func newRedisCluster(t *testing.T, program string) (nodes []*nodetest.Source) {
	t.Helper()
	for i, slots := range [][2]string{{"0", "5000"}, {"5001", "11000"}, {"11001", "16383"}, {}} {
		_, bus, _ := net.SplitHostPort(ports.Cluster.Free(t))
		n := nodetest.StartSource(t, program, ports.Cluster.Free(t), "--cluster-enabled", "yes", "--cluster-port", bus,
			"--repl-backlog-size", "100mb")
		if slots[0] != "" {
			n.MustDo("CLUSTER", "SET-CONFIG-EPOCH", strconv.Itoa(i+1))
			n.MustDo("CLUSTER", "ADDSLOTSRANGE", slots[0], slots[1])
		}
		host, port := n.HostPort()
		for _, before := range nodes {
			before.MustDo("CLUSTER", "MEET", host, port, bus)
		}
		nodes = append(nodes, n)
	}
	for _, n := range nodes {
		nodetest.Eventually(t, "the Redis Cluster is complete", func() bool {
			return strings.Contains(n.MustDo("CLUSTER", "INFO").(string), "cluster_state:ok")
		})
	}
	nodes[3].MustDo("CLUSTER", "REPLICATE", nodes[0].MustDo("CLUSTER", "MYID").(string))
	nodetest.Eventually(t, "the replica is known", func() bool {
		return nodetest.Replication(nodes[3].Addr)["master_link_status"] == "up" &&
			strings.Contains(nodes[0].MustDo("CLUSTER", "NODES").(string), "slave")
	})
	return nodes
}

// TestFollowRedisCluster follows three masters while one is replaced, a slot moves, and one is flushed.
func TestFollowRedisCluster(t *testing.T) {
	t.Parallel()
	programs := nodetest.SourcePrograms(t)
	nodes := newRedisCluster(t, programs[len(programs)-1])
	stop := writeTo(t, nodes[0].Addr, nodes[1].Addr, nodes[2].Addr)
	p := harness.NewNode(t, 1, "--cluster-face")
	p.Start()
	startFollowing(p, nodes[0].Addr)
	nodetest.Eventually(t, "all masters have keys", func() bool { return p.MustDo("DBSIZE").(int) >= 90 })
	stop()
	nodetest.AwaitSameKeys(t, p.Addr, nodes[0].Addr, nodes[1].Addr, nodes[2].Addr)

	loads, offset := nodetest.Following(p.Addr)["follow_full_syncs"], func(n *nodetest.Source) string {
		return nodetest.Replication(n.Addr)["master_repl_offset"]
	}
	nodes[0].MustDo("CONFIG", "SET", "repl-ping-replica-period", "3600")
	nodetest.Eventually(t, "the replica has everything", func() bool { return offset(nodes[0]) == offset(nodes[3]) })
	nodes[0].Kill()
	nodes[3].MustDo("CLUSTER", "FAILOVER", "TAKEOVER")
	masters := []string{nodes[3].Addr, nodes[1].Addr, nodes[2].Addr}
	nodes[3].MustDo("SET", "{b}new", "1") // slot 3300
	nodetest.AwaitSameKeys(t, p.Addr, masters...)
	if info := nodetest.Following(p.Addr); info["follow_full_syncs"] != loads {
		t.Errorf("a new copy was loaded: %q", info)
	}

	from, to := nodes[3], nodes[1]
	fromID, toID := from.MustDo("CLUSTER", "MYID").(string), to.MustDo("CLUSTER", "MYID").(string)
	host, port := to.HostPort()
	nodetest.Eventually(t, "the new master is known", func() bool {
		_, err := nodetest.Do(to.Addr, nodetest.Patience, "CLUSTER", "SETSLOT", "3300", "IMPORTING", fromID)
		return err == nil
	})
	from.MustDo("CLUSTER", "SETSLOT", "3300", "MIGRATING", toID)
	from.MustDo("MIGRATE", host, port, "{b}new", "0", "60000")
	awaitFollowing(p, "follow_problem", "slots of the Redis Cluster are moving")
	if reply := p.MustDo("GET", "{b}new"); reply != "1" {
		t.Errorf("the key that moves is %v", reply)
	}
	for _, n := range []*nodetest.Source{to, from, nodes[2]} {
		n.MustDo("CLUSTER", "SETSLOT", "3300", "NODE", toID)
	}
	to.MustDo("INCR", "{b}new")
	nodetest.AwaitSameKeys(t, p.Addr, masters...)
	nodes[2].MustDo("FLUSHALL")
	nodetest.AwaitSameKeys(t, p.Addr, masters...)
	p.MustDo("RAFT", "VERIFY")
}
