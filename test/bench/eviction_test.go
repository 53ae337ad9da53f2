package main

import (
	"slices"
	"testing"
)

func TestHitRateMarks(t *testing.T) {
	var tab table
	tab.hits("allkeys-lru", "Zipf", []hits{{percent: 70}, {percent: 68.5}, {percent: 80}})
	tab.hits("allkeys-random", "Zipf", []hits{{percent: 70, lost: 5}, {percent: 70, lost: 9}, {percent: 67.5}})
	tab.hits("volatile-lfu", "moving", []hits{{percent: 70, lost: 1}, {percent: 70}, {percent: 70, lost: 4}})
	want := []string{"eviction: allkeys-random, Zipf, points behind: 2.500, wanted ≤ 2",
		"eviction: volatile-lfu, moving, more keys lost: 3.000, wanted ≤ 0"}
	if !slices.Equal(tab.missed, want) {
		t.Errorf("missed: %q, want %q", tab.missed, want)
	}
}
