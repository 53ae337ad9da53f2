package repair

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestVigilNoticesLapses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		v := stallDetector{origin: time.Now()}
		want := func(sure bool, when string) {
			t.Helper()
			if v.isConfirmed() != sure {
				t.Fatalf("%s: sure is %v", when, !sure)
			}
		}
		first, _ := v.beat()
		want(false, "after a start")
		v.confirm(first)
		for range 20 {
			time.Sleep(watchInterval)
			want(true, "while the process runs")
			v.beat()
		}
		time.Sleep(stallMax)
		want(false, "after a lapse")
		v.confirm(first)
		want(false, "after questions from before the lapse")
		second, _ := v.beat()
		v.confirm(first)
		want(false, "after a beat and such questions")
		v.confirm(second)
		want(true, "after new questions")
	})
}
