package rollout

import (
	"errors"
	"strings"
	"testing"

	"redoubt/internal/shard"
	"redoubt/raftnode"
)

// groupOf has a member for each letter: V is a voter, L a learner, F a foreign voter, and ? is vacant. Lower case means
// down.
func groupOf(letters string, replicas int) *group {
	g := &group{Layout: Layout{Name: "r", Replicas: replicas, Shards: 1}, number: 1}
	for i, letter := range letters {
		is := func(set string) bool { return strings.ContainsRune(set, letter) }
		m := member{
			id:      int64(20 - i),
			name:    g.pod(1, i),
			ordinal: i,
			votes:   is("VvFf"),
			active:  is("VLF"),
			vacant:  is("?"),
		}
		if is("Ff") {
			m.ordinal = foreign
		}
		g.members = append(g.members, m)
	}
	return g
}

func TestPlan(t *testing.T) {
	for _, test := range []struct {
		members  string
		replicas int
		isSafe   bool
		next     string
	}{
		{"VVV", 3, true, ""},
		{"V", 1, true, ""},
		{"VVv", 3, true, ""}, // the update begins with the pod that is down
		{"VvV", 3, false, ""},
		{"LVV", 3, false, ""},
		{"vVVVV", 5, true, ""},
		{"vvVVV", 5, false, ""},
		{"VVV??", 5, true, ""},
		{"VVVF", 3, true, ""},
		{"VVf", 2, false, ""},
		{"VVVLl", 3, true, ""},
		{"VVVVv", 3, true, "demote r-4 (node 16)"},
		{"vVVVV", 3, false, "demote r-3 (node 17)"},
		{"VvvVV", 3, false, "demote r-3 (node 17)"},
		{"vVV", 1, false, "demote r-1 (node 19)"},
		{"VVV?", 5, true, "add r-4"},
	} {
		g := groupOf(test.members, test.replicas)
		next := ""
		if s := g.resizing(); s != nil {
			next = s.purpose
		}
		if err := g.checkQuorum(); (err == nil) != test.isSafe || next != test.next {
			t.Errorf("%+v: the objection is %v, and the next step %q", test, err, next)
		}
	}
}

func TestShardsAreFoundByAddress(t *testing.T) {
	g := groupOf("V", 1)
	g.Shards = 2
	g.record = &shard.Record{Map: shard.Map{Shards: []shard.Shard{
		{ID: 4, Peers: []string{"elsewhere-1:16379"}},
		{ID: 5, Peers: []string{g.RaftAddr(2, 0)}},
		{ID: 2, Peers: []string{"far:16379", g.RaftAddr(3, 0)}},
	}}}
	if s := g.draining(); s == nil || s.args[1] != int64(2) {
		t.Errorf("the step is %+v", s)
	}
}

func TestLocate(t *testing.T) {
	for _, l := range []Layout{{Name: "redoubt"}, {Name: "node7-shard2"}, {Compose: true}} {
		for _, want := range [][2]int{{1, 0}, {1, 11}, {2, 0}, {12, 3}} {
			addr := l.RaftAddr(want[0], want[1])
			if shard, ordinal := l.locate(addr); [2]int{shard, ordinal} != want {
				t.Errorf("%s is pod %d of shard %d", addr, ordinal, shard)
			}
		}
		for _, addr := range []string{
			"", "127.0.0.1:16379", "node0:16379", "other-0.other-peers:16379", "redoubt-0.redoubt-peers.far:16379",
		} {
			if shard, _ := l.locate(addr); shard != 0 {
				t.Errorf("%s is of shard %d", addr, shard)
			}
		}
	}
}

func TestOlderImageIsRefusedAtOnce(t *testing.T) {
	g := groupOf("VVV", 3)
	g.version = raftnode.VersionMax + 1
	if err := new(Rollout).checkSeen(t.Context(), g); !errors.As(err, new(final)) {
		t.Errorf("the error is %v", err)
	}
}
