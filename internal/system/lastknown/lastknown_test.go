package lastknown

import (
	"testing"
	"testing/synctest"
)

func TestBlockedSource(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var v Value[int]
		source := make(chan int, 1)
		check := func(want int, wantFresh bool) {
			t.Helper()
			if got, fresh := v.Get(func() int { return <-source }); got != want || fresh != wantFresh {
				t.Errorf("got %d, %v, want %d, %v", got, fresh, want, wantFresh)
			}
		}
		source <- 1
		check(1, true)
		check(1, false)
		check(1, false)
		source <- 2 // ends the only blocked read
		synctest.Wait()
		source <- 3
		check(3, true)
	})
}
