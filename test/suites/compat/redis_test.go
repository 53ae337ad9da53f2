package compat

import (
	"flag"
	"fmt"
	"os"
	"strconv"
	"strings"
	"testing"

	"redoubt/internal/command"
	"redoubt/test/nodetest"
	"redoubt/test/ports"
)

var redisPath = flag.String("redis", "",
	"the server to compare with, in place of the oldest Redis that suits each test")

// startRedis starts a Redis of at least a version for the test, and returns its address.
func startRedis(t *testing.T, minVersion string) (addr string) {
	t.Helper()
	limit := []string{"--proto-max-bulk-len", strconv.Itoa(command.MaxStringBytes)}
	if *redisPath != "" {
		return nodetest.StartSource(t, *redisPath, ports.Redis.Free(t), limit...).Addr
	}
	return nodetest.Redis(t, minVersion, limit...).Addr
}

// redisVersion asks a server for its version.
func redisVersion(t *testing.T, redis target) string {
	t.Helper()
	reply, err := redis.call([]string{"INFO", "server"})
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.SplitSeq(string(reply), "\r\n") {
		if version, ok := strings.CutPrefix(line, "redis_version:"); ok {
			return version
		}
	}
	t.Fatalf("no version in %q", reply)
	return ""
}

// isOld reports whether a version is older than 7.2, which Redoubt follows.
func isOld(version string) bool {
	var major, minor int
	if _, err := fmt.Sscanf(version, "%d.%d", &major, &minor); err != nil {
		return true
	}
	return major < 7 || major == 7 && minor < 2
}

func dialRedis(t *testing.T, addr string) target {
	t.Helper()
	redis, err := dial(addr)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = redis.close() })
	return redis
}

// openTarget returns the tested Redoubt: the server at REDOUBT_ADDR, or a command table in memory.
func openTarget(t *testing.T) target {
	t.Helper()
	var tested target
	if addr := os.Getenv("REDOUBT_ADDR"); addr != "" {
		server, err := dial(addr)
		if err != nil {
			t.Fatal(err)
		}
		tested = server
	} else {
		tested = newLocal(t)
	}
	t.Cleanup(func() {
		if err := start(tested, 2); err != nil { // so that no case leaves settings behind
			t.Error(err)
		}
		if err := tested.close(); err != nil {
			t.Error(err)
		}
	})
	return tested
}
