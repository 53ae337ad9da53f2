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

func (list *alarms) addShards(s *shard.Summary) {
	if s == nil {
		return
	}
	for _, p := range s.Problems() {
		list.add(p.Impairs, critical, "%s", p.Text)
		list.add(!p.Impairs, warning, "%s", p.Text)
	}
}
