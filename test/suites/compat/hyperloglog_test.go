package compat

import (
	"bytes"
	"fmt"
	"testing"
)

// TestHyperLogLog compares the bytes and the estimates of a growing HyperLogLog with those of a running Redis.
func TestHyperLogLog(t *testing.T) {
	addr := startRedis(t, "7.0")
	redis, tested := dialRedis(t, addr), openTarget(t)
	n := 0
	for size := 1; n < 60000; size += 3 {
		add := []string{"PFADD", "h"}
		for range size {
			add = append(add, fmt.Sprint("element ", n))
			n++
		}
		for _, call := range [][]string{add, {"GET", "h"}, {"PFCOUNT", "h", "none"}} {
			want, err := redis.call(call)
			if err != nil {
				t.Fatal(err)
			}
			got, err := tested.call(call)
			if err != nil {
				t.Fatal(err)
			}
			if !bytes.Equal(got, want) {
				t.Fatalf("%s after %d elements:\n%q, Redis:\n%q", call[0], n, got, want)
			}
		}
	}
}
