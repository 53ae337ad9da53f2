package status

import (
	"slices"
	"strings"
	"testing"

	"redoubt/internal/cluster/alarm"
	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/operator/client"
	"redoubt/internal/redis/redisreply"
)

func TestAddressesOfMember(t *testing.T) {
	node := client.Target{Addr: "127.0.0.1:6379"}
	for _, c := range []struct {
		client, raft, unreached string
		want                    []string
	}{
		{"127.0.0.1:6380", "node2:16379", "", []string{"127.0.0.1:6380", "node2:6379"}},
		{"127.0.0.1:6380", "node2:16379", "EOF", []string{"127.0.0.1:6380", "node2:6379"}}, // it may wait to start
		{"127.0.0.1:6380", "127.0.0.1:16380", "", []string{"127.0.0.1:6380"}},
		{"node2:6380", "node2:16379", "", []string{"node2:6380"}},
		{"", "node2:16379", "", nil},
	} {
		member := redisreply.Fields{
			"address": []byte(c.client), "raft_address": []byte(c.raft), "unreached": []byte(c.unreached),
		}
		if got := decodeMember(member).addresses(node); !slices.Equal(got, c.want) {
			t.Errorf("%+v: %q", c, got)
		}
	}
}

func TestVotersThatShareAMachine(t *testing.T) {
	c := clusterStatus{Nodes: []nodeStatus{
		{ID: 1, Role: "leader", Machine: "a"}, {ID: 2, Role: "follower", Machine: "b"},
		{ID: 3, Role: "follower", Machine: "a"},
		{ID: 4, Role: "learner", Machine: "b"}, {ID: 5, Role: "follower"}, {ID: 6, Role: "follower"},
	}}
	const want = "the voters 1 and 3 share the machine \"a\", and fail together\n"
	if got := c.machineLines(); got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func raised(name alarm.Name, node uint64) alarm.Alarm {
	return alarm.New(alarm.ID{Name: name, Node: node}, "Why.")
}

func TestNodesThatAnswerAreNotDown(t *testing.T) {
	seen := alarm.List{raised("node-down", 2), raised("peer-refused", 3), raised("node-down", 4), raised("node-down", 5)}
	c := clusterStatus{Nodes: []nodeStatus{
		{ID: 1, Role: "leader", answersAt: "a", alarms: seen},
		{ID: 2, answersAt: "b"},
		{ID: 3, Waiting: "its peers"},
		{ID: 4, answersAt: "d", alarms: alarm.List{raised(alarm.Halted, 0)}},
		{ID: 5},
	}}
	c.mergeAlarms()
	for i, want := range []string{"", "link-down", "waiting", "", "node-down"} {
		if got := strings.Join(c.Alarms.About(0, uint64(i+1)), " "); got != want {
			t.Errorf("node %d has the alarms %q, want %q", i+1, got, want)
		}
	}
}

func TestStateOfHaltedNode(t *testing.T) {
	n := nodeStatus{ID: 1, Role: roleDown, alarms: alarm.List{raised(alarm.Halted, 0)}}
	if got, _ := n.state(nil); got != "halted" {
		t.Errorf("the state is %q", got)
	}
}

func TestReportsOfStaleNodes(t *testing.T) {
	shipping := &archiveStatus{State: nodeinfo.ArchiveShipping, leaderless: true}
	failing := &archiveStatus{State: nodeinfo.ArchiveFailing, Error: "why"}
	c := clusterStatus{Nodes: []nodeStatus{
		{ID: 1, answersAt: "a", Index: 538, Lag: 1283, archive: shipping},
		{ID: 2, answersAt: "b", Role: "leader", Active: true, match: 1283, archive: failing},
		{ID: 3, Lag: 1283},
	}}
	c.summarize(1)
	if c.Nodes[0].Lag != 745 || c.Nodes[1].Lag != 0 || c.Nodes[2].Lag != -1 || c.check() == nil {
		t.Errorf("status fails with %v for %+v", c.check(), c.Nodes)
	}
}

func TestWaitingRequests(t *testing.T) {
	a := raised("requests-waiting", 2)
	a.Detail = "On key \x1b[2J\u009b\x9b\u202ejobs,detail=private, mostly from mailer."
	a.NamesClient = true
	a = alarm.Decode(a.Encode())
	c := clusterStatus{Leader: 1, Alarms: alarm.Union(alarm.List{raised("requests-waiting", 1), a})}
	want := "critical requests-waiting, node 2: Why. On key  [2J ? jobs,detail=private, mostly from mailer.\n" +
		"    " + a.Remedy + "\n    critical requests-waiting, node 1: Why.\n"
	if got := alarmLines(c.Alarms); got != want || c.check() == nil {
		t.Errorf("status fails with %v, and prints:\n%s", c.check(), got)
	}
	a.Level = alarm.Warning
	c.Alarms = alarm.List{a}
	if err := c.check(); err != nil {
		t.Errorf("a warning fails status: %v", err)
	}
	info := []byte("alarm0:" + a.Encode() + "\r\nnext:1\r\n")
	if got, want := formatInfo(info, false), "alarm0:"+c.Alarms.Redacted()[0].Encode()+"\nnext:1\n"; got != want {
		t.Errorf("the report has %q, want %q", got, want)
	}
	if got := formatInfo(info, true); !strings.Contains(got, "private") {
		t.Errorf("the report with arguments has %q", got)
	}
}
