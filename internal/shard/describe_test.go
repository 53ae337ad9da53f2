package shard

import "testing"

func TestHaltedShardIsAProblem(t *testing.T) {
	halted := summarize(&Shard{ID: 2}, &Report{Up: true, Halted: true})
	s := Summary{Self: Home, Shards: []ShardSummary{halted}}
	if p := s.Problems(); halted.State != StateHalted || len(p) != 1 || p[0].Fault != FaultHalted || !p[0].Impairs {
		t.Errorf("the state is %s, and the problems are %+v", halted.State, p)
	}
}
