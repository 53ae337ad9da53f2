package web

import "redoubt/internal/shard"

// shardsStatus describes all shards.
type shardsStatus struct {
	*shard.Summary
	Activity string `json:"activity"`
}

func newShards(s *shard.Summary) *shardsStatus {
	if s == nil {
		return nil
	}
	return &shardsStatus{s, s.Activity()}
}
