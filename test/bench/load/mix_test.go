package load

import (
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"redoubt/test/nodetest"
)

func TestMixTimesSetsAndCountsErrors(t *testing.T) {
	var gets, sets atomic.Int64
	addr := nodetest.Serve(t, func(args []any) string {
		if args[0] == "GET" {
			gets.Add(1)
			return "$-1\r\n"
		}
		if ttl, _ := strconv.Atoi(args[4].(string)); ttl < 3 || ttl > 6 || len(args[2].(string)) != 7 {
			t.Errorf("got %q", args)
		}
		if sets.Add(1)%2 == 0 {
			return "-OOM no\r\n"
		}
		return "+OK\r\n"
	})
	r, err := Mix{Depth: 10, GetsPerSet: 4, Keys: 9, Size: 7, TTL: 3}.Run(t.Context(), addr, 2, 60*time.Millisecond)
	if n := sets.Load(); err != nil || gets.Load() != 4*n || r.Latency.TotalCount() != n/2 || int64(r.Errors) != n/2 ||
		r.Nils != r.Gets {
		t.Errorf("%d SETs and %d GETs gave %+v, %v", n, gets.Load(), r, err)
	}
}
