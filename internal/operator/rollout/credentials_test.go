package rollout

import (
	"io"
	"os"
	"sync/atomic"
	"testing"
	"time"

	"github.com/gomodule/redigo/redis"

	"redoubt/internal/system/network"
	"redoubt/test/nodetest"
)

func TestSlowPodIsRelaxedToo(t *testing.T) {
	var relaxed [2]atomic.Bool
	var logins atomic.Int64
	r := &Rollout{
		Network:  network.System,
		Layout:   Layout{Name: "redoubt", Replicas: 2, Shards: 1, Port: 6379},
		Patience: time.Hour,
		Out:      io.Discard,
	}
	pods := map[string]string{}
	for i := range relaxed {
		pods[r.Addr(1, i)] = nodetest.Serve(t, func(args []any) string {
			if args[1] == "SET" {
				relaxed[i].Store(true)
				return "+OK\r\n"
			}
			return string(nodetest.Command("peer-tls", "auto"))
		})
	}
	r.Login = func(addr string) (redis.Conn, error) {
		if addr == r.Addr(1, 0) {
			if attempt := logins.Add(1); attempt < 3 {
				return nil, os.ErrDeadlineExceeded
			}
		}
		return redis.Dial("tcp", pods[addr])
	}
	if err := r.relaxTLS(t.Context()); err != nil || !relaxed[0].Load() || !relaxed[1].Load() {
		t.Errorf("relaxed: %v and %v; %v", relaxed[0].Load(), relaxed[1].Load(), err)
	}
}
