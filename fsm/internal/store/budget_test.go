package store

import (
	"fmt"
	"strings"
	"testing"
)

// TestCachesShareOneBudget reads a state that could fill either cache several times.
func TestCachesShareOneBudget(t *testing.T) {
	const budget = 8 << 20
	f := newFixture(t, Options{CacheBytes: budget, BlockCacheBytes: 1, RowInfoBytes: 1 << 20})
	value := strings.Repeat("x", 2000)
	for i := range 3 * budget / len(value) {
		f.write(fmt.Sprint(i), value)
	}
	f.must(f.s.Flush())
	f.checkAll()
	f.s.Tick(0)
	f.checkAll()
	rows, blocks := f.s.Cache().Stats().Bytes, f.s.Metrics().BlockCache.Size
	if rows < budget*3/4 || blocks < budget/64 || rows+blocks > budget+budget/rebalanceSteps+2*int64(f.o.MemTableBytes) {
		t.Errorf("rows take %d bytes, and blocks %d", rows, blocks)
	}
}
