package embedding_test

import (
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"

	"redoubt"
)

// One writer increments a counter under a lock. A transaction that has watched the lock must not see that.
func TestWatchOfLockThatComesAndGoes(t *testing.T) {
	t.Parallel()
	nodes := cluster(t, 3, nil)
	for i := range 30 {
		n, holder := nodes[i%3], nodes[i/3%3]
		w, err := n.Watch(background, "lock")
		if err != nil {
			t.Fatal(err)
		}
		before, _ := n.Do(background, "INCRBY", "n", 0).Int()
		var holding sync.WaitGroup
		holding.Go(func() {
			holder.Pipeline(background, redoubt.Cmd{"SET", "lock", 1}, redoubt.Cmd{"INCR", "n"},
				redoubt.Cmd{"DEL", "lock"})
		})
		if i%2 == 0 {
			holding.Wait()
		}
		got, err := w.Atomic(background, redoubt.Cmd{"GET", "n"}, redoubt.Cmd{"INCR", "ran"})
		holding.Wait()
		if !errors.Is(err, redoubt.ErrChanged) && (err != nil || got[0].String() != fmt.Sprint(before)) {
			t.Fatalf("the counter was %d, and the transaction got %v, %v", before, got, err)
		}
	}
}

func TestWatchIgnoresOtherKeys(t *testing.T) {
	t.Parallel()
	nodes := cluster(t, 3, nil)
	var stopped atomic.Bool
	var churning sync.WaitGroup
	defer churning.Wait()
	defer stopped.Store(true)
	for _, n := range nodes {
		churning.Go(func() {
			for !stopped.Load() {
				n.Pipeline(background, redoubt.Cmd{"SET", "other", 1}, redoubt.Cmd{"DEL", "other"})
			}
		})
	}
	for i := range 30 {
		w, err := nodes[i%3].Watch(background, "lock", "flag")
		if err == nil {
			_, err = w.Atomic(background, redoubt.Cmd{"INCR", "ran"})
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	if got := text(nodes[0], "GET", "ran"); got != "30" {
		t.Errorf("%s transactions ran", got)
	}
}
