package await

import (
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

func TestMutexServesWaitersInTurn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var mu Mutex
		var order []int
		var holders sync.WaitGroup
		begun := time.Now()
		for i := range 4 {
			holders.Go(func() {
				mu.Lock()
				defer mu.Unlock()
				order = append(order, i)
				time.Sleep(time.Second)
			})
			synctest.Wait()
		}
		holders.Wait()
		if took := time.Since(begun); !slices.Equal(order, []int{0, 1, 2, 3}) || took != 4*time.Second {
			t.Errorf("the holders were %v, and took %v", order, took)
		}
	})
}
