package hotkeys

import (
	"cmp"
	"slices"
)

// A table holds fewer than tableKeys keys, each truncated to keyBytes.
const tableKeys, keyBytes = 2048, 1024

// table finds the heavy keys of a stream by the algorithm of Misra and Gries. It underestimates a key by at most
// 2/tableKeys of the total weight, and is exact for a key that it has never dropped.
type table map[string]*counter

type counter struct {
	weight int64
	credit int64 // the weight, less what prune has charged
}

// Key is a key with its cost.
type Key struct {
	Name   []byte
	Weight int64
}

func (t table) add(key []byte, weight int64) {
	if weight <= 0 {
		return
	}
	key = key[:min(len(key), keyBytes)]
	c := t[string(key)]
	if c == nil {
		c = &counter{}
		t[string(key)] = c
	}
	c.weight += weight
	c.credit += weight
	if len(t) == tableKeys {
		t.prune()
	}
}

// prune drops the lighter half of the keys. It charges the others, so that keys which become hot later can stay.
func (t table) prune() {
	credits := make([]int64, 0, len(t))
	for _, c := range t {
		credits = append(credits, c.credit)
	}
	slices.Sort(credits)
	for key, c := range t {
		c.credit -= credits[len(credits)/2]
		if c.credit <= 0 {
			delete(t, key)
		}
	}
}

// heaviest returns up to n keys, by descending weight.
func (t table) heaviest(n int) (keys []Key) {
	for name, c := range t {
		keys = append(keys, Key{Name: []byte(name), Weight: c.weight})
	}
	slices.SortFunc(keys, func(a, b Key) int {
		return cmp.Or(cmp.Compare(b.Weight, a.Weight), slices.Compare(a.Name, b.Name))
	})
	return keys[:min(n, len(keys))]
}
