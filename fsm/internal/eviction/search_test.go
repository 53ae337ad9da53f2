package eviction

import (
	"math/rand/v2"
	"testing"
)

func TestPoolKeepsTheBestSamplesOnce(t *testing.T) {
	s := search{cursor: &place{}}
	const samples = 3 * poolSize
	for range 2 {
		for _, score := range rand.New(rand.NewPCG(1, 2)).Perm(samples) {
			s.addToPool(sample{hash: uint64(score), score: int64(score)})
		}
	}
	if len(s.cursor.pool) != poolSize {
		t.Fatalf("the pool has %d samples", len(s.cursor.pool))
	}
	for i, c := range s.cursor.pool {
		if want := int64(samples - poolSize + i); c.score != want {
			t.Fatalf("sample %d has the score %d, want %d", i, c.score, want)
		}
	}
}
