package server

import (
	"net"
	"strings"
	"testing"

	"redoubt/internal/cluster/nodeinfo"
)

const (
	noSentinelHere = "-ERR unknown command 'sentinel', with args beginning with: 'masters' \r\n"
	leaderAt7002   = "*2\r\n$9\r\n127.0.0.1\r\n$4\r\n7002\r\n"
)

// step is a call and what its reply has; "!" stands before what it must not have.
type step struct{ call, has string }

// play makes the calls that a program begins a connection with.
func (c *client) play(t *testing.T, steps []step) {
	t.Helper()
	for _, step := range steps {
		got := c.call(strings.Fields(step.call)...)
		if text, not := strings.CutPrefix(step.has, "!"); strings.Contains(got, text) == not {
			t.Errorf("%s: got %q, want %q", step.call, got, step.has)
		}
	}
}

// TestToolsFindADatabase: at the port for data these programs would otherwise take the node for a Sentinel.
func TestToolsFindADatabase(t *testing.T) {
	s := startServer(t, Config{})
	s.engine.leaderIs2()
	for program, steps := range map[string][]step{
		"RedisInsight": {{"info", "redis_mode:standalone"}, {"client setname insight", "+OK"},
			{"sentinel masters", noSentinelHere},
			{"cluster info", "-ERR"}, {"sentinel masters", noSentinelHere}},
		"Ray": {{"INFO SENTINEL", "$0\r\n"}, {"GET DUMMY", "$-1"}},
		"redis_exporter": {{"CLIENT SETNAME redis_exporter", "+OK"}, {"INFO ALL", "!# Sentinel"},
			{"CONFIG GET databases", "databases"},
			{"sentinel masters", noSentinelHere}},
		"StackExchange.Redis": {{"CLIENT SETNAME app", "+OK"}, {"CONFIG GET timeout", "timeout"},
			{"CONFIG GET databases", "databases"},
			{"sentinel masters", noSentinelHere}, {"INFO replication", "role:slave"},
			{"INFO server", "redis_mode:standalone"},
			{"CLUSTER NODES", "-ERR"}, {"ECHO id", "id"}},
	} {
		t.Run(program, func(t *testing.T) { s.dial(t).play(t, steps) })
	}
}

// TestLibrariesAskThePortForData: many programs have the nodes' ports for data in their list of Sentinels.
func TestLibrariesAskThePortForData(t *testing.T) {
	s := startServer(t, Config{})
	s.engine.leaderIs2()
	const whichMaster = "SENTINEL get-master-addr-by-name mymaster"
	for library, steps := range map[string][]step{
		"redis-py": {{"CLIENT SETINFO LIB-NAME redis-py", "+OK"}, {"SENTINEL MASTERS", "7002"},
			{"SENTINEL SLAVES mymaster", "7001"},
			{"INFO SENTINEL", "sentinel_masters:1"}},
		"go-redis": {{"HELLO 3", "standalone"}, {"CLIENT SETINFO LIB-NAME go-redis", "+OK"},
			{whichMaster, leaderAt7002}, {"SENTINEL SENTINELS mymaster", "7002"}},
		"ioredis": {{whichMaster, leaderAt7002}, {"SENTINEL SENTINELS mymaster", "7002"}},
		"fred": {{"PING", "PONG"}, {"CLIENT SETNAME fred", "+OK"}, {"CLIENT ID", ":"}, {"INFO server", "redis_version"},
			{whichMaster, leaderAt7002}, {"SENTINEL MASTERS", "7002"}},
		"Redisson": {{"PING", "PONG"}, {whichMaster, leaderAt7002}, {"SENTINEL SLAVES mymaster", "7001"},
			{"GET key", "$-1"}, {whichMaster, leaderAt7002}},
	} {
		t.Run(library, func(t *testing.T) { s.dial(t).play(t, steps) })
	}
	c := s.dial(t)
	c.play(t, []step{{"CONFIG SET sentinel-face no", "+OK"}})
	s.dial(t).play(t, []step{{"sentinel masters", noSentinelHere}, {"PING", "PONG"}})
}

// TestSentinelPort: redis-rs looks at ROLE, and StackExchange.Redis at the mode.
func TestSentinelPort(t *testing.T) {
	s := startServer(t, Config{})
	s.engine.leaderIs2()
	s.engine.set(func(st *nodeinfo.Status) { st.Members[1].SentinelAddr = "127.0.0.1:27002" })
	c := dialAddr(t, s.sentinel)
	c.play(t, []step{
		{"ROLE", "*2\r\n$8\r\nsentinel\r\n*1\r\n$8\r\nmymaster\r\n"}, {"SENTINEL MASTERS", "7002"},
		{"INFO server", "redis_mode:sentinel"},
		{"INFO", "# Sentinel\r\nsentinel_masters:1\r\n"},
		{"INFO", "name=mymaster,status=ok,address=127.0.0.1:7002,slaves=1,sentinels=2\r\n"},
		{"INFO all", "!# Keyspace"}, {"INFO replication", "$0\r\n"}, {"HELLO 2", "sentinel"}, {"HELLO 2", "!role"},
		{"SENTINEL SENTINELS mymaster", "27002"}, {"SENTINEL REPLICAS mymaster", "!27002"},
		{"GET key", "-ERR unknown command 'GET', with args beginning with: 'key' "},
		{"SHUTDOWN", "-ERR unknown command"},
		{"PUBLISH news x", "-ERR Only HELLO messages are accepted by Sentinel instances."},
		{"PUBLISH __sentinel__:hello x", ":1"}, {"SENTINEL get-master-addr-by-name mymaster", leaderAt7002},
		{"QUIT", "+OK"},
	})
}

// TestWhoGetsSentinelEvents: a client of data that wants all messages gets none of the node's own, and a Sentinel's
// client none of other clients.
func TestWhoGetsSentinelEvents(t *testing.T) {
	s := startServer(t, Config{})
	data := s.dial(t)
	asked := s.dial(t)
	port := dialAddr(t, s.sentinel)
	asked.play(t, []step{{"SENTINEL MYID", "$40"}})
	for _, c := range []*client{data, asked, port} {
		c.play(t, []step{{"PSUBSCRIBE *", ":1"}})
	}
	s.broker.PublishEvent("+switch-master", "x")
	s.dial(t).play(t, []step{{"PUBLISH news y", ":2"}})
	s.broker.PublishEvent("+sdown", "z")
	news := "*4\r\n$8\r\npmessage\r\n$1\r\n*\r\n$4\r\nnews\r\n$1\r\ny\r\n"
	switched, down := "*4\r\n$8\r\npmessage\r\n$1\r\n*\r\n$14\r\n+switch-master\r\n$1\r\nx\r\n",
		"*4\r\n$8\r\npmessage\r\n$1\r\n*\r\n$6\r\n+sdown\r\n$1\r\nz\r\n"
	data.want(news)
	asked.want(switched + news + down)
	port.want(switched + down)
	data.play(t, []step{{"PUNSUBSCRIBE", "punsubscribe"}}) // nothing came in between
}

// TestAskingOthersWhoLeads: a node that does not know the leader asks another one, and names none if that one does not
// know either.
func TestAskingOthersWhoLeads(t *testing.T) {
	status := "*6\r\n$4\r\nterm\r\n:5\r\n$6\r\nleader\r\n:0\r\n$14\r\nleader_address\r\n$0\r\n\r\n"
	s := startNode(t, 1, Config{SentinelMaster: "m"}, func(e *fakeEngine) {
		e.status.Leader = 0
		e.status.Role = "follower"
		e.status.Term = 4
		e.relay = func(to uint64, _ []byte) (func(net.Conn), error) {
			return func(c net.Conn) { _, _ = c.Write([]byte(status)) }, nil
		}
	})
	c := s.dial(t)
	c.play(t, []step{
		{"SENTINEL get-master-addr-by-name m", "*-1\r\n"}, {"SENTINEL MASTERS", "*0\r\n"}, {"ROLE", "slave\r\n$0"},
	})
	s.engine.set(func(*nodeinfo.Status) {
		status = strings.Replace(strings.Replace(status, ":0", ":3", 1), "$0\r\n", "$6\r\nnode:3", 1)
	})
	c.play(t, []step{
		{"SENTINEL get-master-addr-by-name m", "*2\r\n$4\r\nnode\r\n$1\r\n3\r\n"},
		{"ROLE", "*5\r\n$5\r\nslave\r\n$4\r\nnode\r\n:3\r\n$9\r\nconnected"},
		{"INFO replication", "master_host:node\r\nmaster_port:3\r\nmaster_link_status:up"},
	})
}

// TestMasterFace: some clients refuse to use a follower alone.
func TestMasterFace(t *testing.T) {
	s := startServer(t, Config{MasterFace: true})
	s.engine.leaderIs2()
	s.dial(t).play(t, []step{
		{"INFO REPLICATION", "role:master\r\nconnected_slaves:1\r\nslave0:ip=127.0.0.1,port=7002"}, {"ROLE", "master"},
		{"HELLO 2", "master"}, {"CONFIG SET master-face no", "+OK"}, {"INFO REPLICATION", "role:slave"},
	})
}

func TestSwitchDependsOnLibrary(t *testing.T) {
	s := startServer(t, Config{})
	for library, want := range map[string]string{"rueidis": "leader", "go-redis(,go1)": "steady", "": "steady"} {
		c := s.dial(t)
		c.send(request("CLIENT", "SETINFO", "LIB-NAME", library) + request("SUBSCRIBE", "+switch-master"))
		c.want("+OK\r\n" + subscribed("subscribe", "+switch-master", 1))
		s.broker.PublishSwitch("leader", true)
		s.broker.PublishSwitch("steady", false)
		c.send(request("PING"))
		c.want(request("message", "+switch-master", want) + request("pong", ""))
	}
}
