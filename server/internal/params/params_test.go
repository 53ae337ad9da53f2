package params

import (
	"bytes"
	"slices"
	"strings"
	"testing"

	"go.uber.org/zap"

	"redoubt/fsm"
	"redoubt/internal/redis/resp"
	"redoubt/internal/settings/dynamic"
	"redoubt/server/internal/socket/connection"
)

func split(line string) [][]byte { return bytes.Fields([]byte(line)) }

func TestSetChangesAllOrNothing(t *testing.T) {
	var applied int64
	var stored []string
	n := Parameter{Name: "n", Value: "1", Check: Int(0, 9), Apply: func(v string) { applied = MustInt(v) }}
	table := New([]Parameter{n, {Name: "fixed", Value: "yes"}},
		Declared(dynamic.NewValues(), func() fsm.Settings { return fsm.Settings{} }, nil))
	logReply := resp.NewError("CLUSTERDOWN no leader")
	set := func(line string) resp.Reply {
		return table.Set(t.Context(), split(line), func(pairs []string) resp.Reply {
			stored = pairs
			return logReply
		}, nil)
	}
	for _, line := range []string{"n 5 fixed no", "n 5 N 6", "n 5 other 1", "n 10", "n", "n 5 maxmemory x"} {
		if reply := set(line); !strings.HasPrefix(reply.Text, "ERR") || applied != 0 || stored != nil {
			t.Errorf("%s: got %q, applied %d, stored %q", line, reply.Text, applied, stored)
		}
	}
	if reply := set("n 5 maxmemory 1kb"); reply.Text != logReply.Text || applied != 0 {
		t.Errorf("without a leader: got %q, applied %d", reply.Text, applied)
	}
	logReply = resp.OK
	if reply := set("N 5 fixed YES maxmemory 1kb"); reply.IsError() || applied != 5 ||
		!slices.Equal(stored, []string{"maxmemory", "1024"}) {
		t.Errorf("got %q, applied %d, stored %q", reply.Text, applied, stored)
	}
	if got := table.Get(split("n ?")).Elems; len(got) != 2 || got[1].Text != "5" {
		t.Errorf("got %v", got)
	}
	if cluster, node := table.Scope(split("maxmemory 1")); !cluster || node {
		t.Errorf("the scope of maxmemory is cluster %v, node %v", cluster, node)
	}
}

func TestBufferLimitsKeepTheLastValue(t *testing.T) {
	var limit connection.PushLimit
	table := New(BufferLimits(new(connection.PushLimit), &limit))
	for _, value := range []string{"pubsub 1mb 2k 3", "normal 0 0 0"} {
		table.Load(map[string]string{"client-output-buffer-limit": value}, zap.NewNop())
		if limit.Hard.Load() != 1<<20 || limit.Soft.Load() != 2000 || limit.Seconds.Load() != 3 {
			t.Errorf("after %q the limits are %d, %d and %d",
				value, limit.Hard.Load(), limit.Soft.Load(), limit.Seconds.Load())
		}
	}
}

func TestDefaultsAreValid(t *testing.T) {
	table := New(Declared(dynamic.NewValues(), nil, nil))
	for i, s := range dynamic.All {
		if table.byName[s.Name] != table.all[i] {
			t.Errorf("%s is declared twice", s.Name)
		}
		if got, err := table.all[i].Check(s.DefaultText); err != nil || got != s.DefaultText {
			t.Errorf("%s: the default %q becomes %q: %v", s.Name, s.DefaultText, got, err)
		}
	}
}

func TestChangesReachOnlyTheirOwnValues(t *testing.T) {
	values, other := dynamic.NewValues(), dynamic.NewValues()
	setting := dynamic.ReplBacklogSize
	var seen []int64
	setting.Watch(values, func(n int64) { seen = append(seen, n) })
	New(Declared(values, nil, nil)).Load(map[string]string{setting.Name: "1kb"}, zap.NewNop())
	if !slices.Equal(seen, []int64{setting.Default, 1024}) || setting.Get(other) != setting.Default {
		t.Errorf("the watcher saw %v, and the other server has %d", seen, setting.Get(other))
	}
}
