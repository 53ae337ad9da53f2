package rollout

import (
	"context"
	"math"
	"testing"

	"redoubt/internal/cluster/history"
	"redoubt/internal/node/inquiry"
)

func TestTokenIsDueOnlyOnEvidence(t *testing.T) {
	const old, later, down = 7, 8, math.MaxUint64
	layout := Layout{Name: "redoubt", Replicas: 3, Shards: 1}
	step := history.Step{
		Source:  history.Source{Kind: history.FromArchive},
		Members: layout.raftAddrs(1),
		Consent: history.Consent{Replaces: []uint64{old}},
	}
	for clusters, want := range map[[3]uint64]bool{
		{old, old, old}:    true,
		{0, 0, 0}:          true,
		{down, down, old}:  true,
		{down, down, down}: false,
		{0, down, down}:    false,
		{0, later, later}:  false,
		{old, later, down}: false,
	} {
		r := &Rollout{Layout: layout, Choice: &history.Choice{Steps: []history.Step{step}}}
		r.Inquire = func(_ context.Context, addrs []string) (answers []inquiry.Answer) {
			for i, addr := range addrs {
				a := inquiry.Answer{Addr: addr, RaftAddr: addr, ClusterID: clusters[i]}
				if clusters[i] == later {
					a.Parent.ClusterID = old
				}
				if clusters[i] == down {
					a = inquiry.Answer{Addr: addr, RaftAddr: "another pod at a stale address", ClusterID: old}
				}
				answers = append(answers, a)
			}
			return answers
		}
		if got := r.isDue(r.ask(t.Context(), step.Members)); got != want {
			t.Errorf("with the clusters %v, the token is due: %v", clusters, got)
		}
	}
}
