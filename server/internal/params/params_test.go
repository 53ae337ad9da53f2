package params

import (
	"bytes"
	"slices"
	"strings"
	"testing"

	"go.uber.org/zap"

	"redoubt/fsm"
	"redoubt/internal/redis/resp"
	"redoubt/server/internal/socket/connection"
)

func split(line string) [][]byte { return bytes.Fields([]byte(line)) }

func TestSetChangesAllOrNothing(t *testing.T) {
	var applied int64
	var stored []string
	table := New([]Parameter{Number("n", 1, 0, 9, func(n int64) { applied = n }), {Name: "fixed", Value: "yes"}},
		Settings(func() fsm.Settings { return fsm.Settings{} }))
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
