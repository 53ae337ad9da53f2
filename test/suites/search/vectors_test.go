//go:build e2e

package search_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"

	"redoubt/internal/cluster/gate"
	"redoubt/test/nodetest"
	"redoubt/test/tier"
)

const (
	approximation = "search-approximate-vectors"
	manyVectors   = 11_000
)

func vectorOf(i int) string {
	r := rand.New(rand.NewPCG(uint64(i), 0))
	v := make([]byte, 32)
	for j := range v {
		v[j] = byte(r.Uint32())
	}
	return string(v)
}

func setVector(i int) []string { return []string{"HSET", strconv.Itoa(i), "v", vectorOf(i)} }

func fillVectors(t *testing.T, p *nodetest.Process) {
	p.MustDo(strings.Fields("FT.CREATE i SCHEMA v VECTOR HNSW 8 TYPE UINT8 DIM 32 DISTANCE_METRIC L2 EF_RUNTIME 1")...)
	load(t, dial(t, p), manyVectors, setVector)
}

func nearest(p *nodetest.Process, k, i int) string {
	return fmt.Sprint(p.MustDo("FT.SEARCH", "i", fmt.Sprintf("*=>[KNN %d @v $q]", k), "NOCONTENT",
		"PARAMS", "2", "q", vectorOf(i), "DIALECT", "2"))
}

func answers(p *nodetest.Process) (all []string) {
	for i := range 20 {
		all = append(all, nearest(p, 10, -1-i))
	}
	return all
}

func awaitPartitions(t *testing.T, p *nodetest.Process) {
	t.Helper()
	nodetest.Eventually(t, "the field is partitioned", func() bool {
		reply, _ := p.Do("FT.INFO", "i")
		return strings.Contains(fmt.Sprint(reply), "approximate 1")
	})
}

// TestPartitionsSurviveKills kills the leader when the steps have begun, and all nodes after further writes.
func TestPartitionsSurviveKills(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	nodes := start(t, 3)
	fillVectors(t, nodes[0])
	leader := nodetest.Leader(t, nodes, nil)
	leader.Kill()
	leader.Start()
	for _, p := range nodes {
		awaitPartitions(t, p)
	}
	load(t, dial(t, nodes[1]), 500, func(i int) []string { return []string{"DEL", strconv.Itoa(i)} })
	for i := manyVectors; i < manyVectors+100; i++ {
		nodes[i%3].MustDo(setVector(i)...)
		if got := nearest(nodes[(i+1)%3], 1, i); got != fmt.Sprintf("[1 %d]", i) {
			t.Errorf("the vector of %d finds %s", i, got)
		}
	}
	want := answers(nodes[0])
	for _, p := range nodes {
		p.Kill()
	}
	for _, p := range nodes {
		p.Launch()
	}
	for _, p := range nodes {
		p.AwaitAnswer()
		p.AwaitCaughtUp()
		if got := answers(p); !slices.Equal(got, want) {
			t.Errorf("node %d answers %v, want %v", p.ID, got, want)
		}
		p.MustDo("RAFT", "VERIFY")
	}
}

func TestUpgradedClusterStaysExact(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	const limit = "--max-cluster-version="
	p := start(t, 1, fmt.Sprint(limit, gate.Documents))[0]
	fillVectors(t, p)
	exact := answers(p)
	if _, err := p.Do("CONFIG", "SET", approximation, "yes"); !strings.Contains(fmt.Sprint(err), "upgrade") {
		t.Errorf("the setting before the upgrade: %v", err)
	}
	p.Kill()
	p.Args = slices.DeleteFunc(p.Args, func(arg string) bool { return strings.HasPrefix(arg, limit) })
	p.Start()
	nodetest.Eventually(t, "the version rises", func() bool {
		_, err := p.Do("FT.SYNDUMP", "i")
		return err == nil
	})
	if got := p.MustDo("CONFIG", "GET", approximation).([]any)[1]; got != "no" || !slices.Equal(answers(p), exact) {
		t.Errorf("the setting is %v after the upgrade, or the answers have changed", got)
	}
	p.MustDo("CONFIG", "SET", approximation, "yes")
	awaitPartitions(t, p)
	if slices.Equal(answers(p), exact) {
		t.Error("EF_RUNTIME 1 misses nothing")
	}
	p.MustDo("CONFIG", "SET", approximation, "no")
	if !slices.Equal(answers(p), exact) {
		t.Error("the answers are not exact again")
	}
}
