package connection

import (
	"testing"
	"time"

	"redoubt/internal/redis/resp"
)

// request encodes a call as clients send it.
func request(args ...string) string { return string(resp.BulkArray(args).Append(nil, 2)) }

func eventually(t testing.TB, what string, condition func() bool) {
	t.Helper()
	for end := time.Now().Add(20 * time.Second); !condition(); time.Sleep(time.Millisecond) {
		if time.Now().After(end) {
			t.Fatal("timed out waiting for: ", what)
		}
	}
}
