package compat

import (
	"context"
	"flag"
	"fmt"
	"net"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"

	"redoubt"
	"redoubt/server"
	"redoubt/test/nodetest"
	"redoubt/test/ports"
	"redoubt/test/tier"
)

var followRuns = flag.Uint64("follow.runs", tier.Pick[uint64](8, 8, 16),
	"cases that TestFollowRandomCalls sends to each server")

// TestFollowRandomCalls has a node follow real servers that execute random calls, and compares all keys: after the
// commands that the server has sent for them, and now and then after a new copy.
func TestFollowRandomCalls(t *testing.T) {
	tier.E2E(t)
	random := readGrammar(t, "random", "replicas")
	for _, program := range nodetest.SourcePrograms(t) {
		t.Run(filepath.Base(program), func(t *testing.T) {
			source := nodetest.StartSource(t, program, ports.Redis.Free(t))
			node, redis := startFollower(t, nil), dialRedis(t, source.Addr)
			host, port := source.HostPort()
			for seed := range *followRuns {
				if seed%4 == 0 {
					source.MustDo("CONFIG", "SET", "repl-diskless-sync", []string{"yes", "no"}[seed/4%2])
					mustDo(t, node, "REPLICAOF", "NO", "ONE", "FORCE")
					mustDo(t, node, "REPLICAOF", host, port)
					nodetest.Eventually(t, "the node has a copy", func() bool {
						return nodetest.Replication(node)["master_link_status"] == "up"
					})
					nodetest.AwaitSameKeys(t, node, source.Addr)
					source.MustDo("FLUSHALL")
				}
				sendRandomCalls(t, redis, random.generator(seed, 4))
				offset := nodetest.Replication(source.Addr)["master_repl_offset"]
				nodetest.Eventually(t, "the node has all commands", func() bool {
					got, _ := strconv.Atoi(nodetest.Replication(node)["follow_offset"])
					want, _ := strconv.Atoi(offset)
					return got >= want
				})
				if info := nodetest.Following(node); info["follow_left_out"] != "0" ||
					info["follow_full_syncs"] != "1" {
					t.Fatalf("seed %d: %q", seed, info)
				}
				t.Log("seed", seed)
				nodetest.AwaitSameKeys(t, node, source.Addr)
			}
		})
	}
}

// TestFollowWithFullDisk: following waits for room, says so, and loses nothing.
func TestFollowWithFullDisk(t *testing.T) {
	source := nodetest.Redis(t, "7.0")
	var free atomic.Uint64
	free.Store(1 << 40)
	node := startFollower(t, func(string) (uint64, error) { return free.Load(), nil })
	host, port := source.HostPort()
	mustDo(t, node, "REPLICAOF", host, port)
	source.MustDo("SET", "count", "0")
	nodetest.AwaitSameKeys(t, node, source.Addr)
	free.Store(200 << 20)
	nodetest.Eventually(t, "the node waits for room", func() bool {
		source.MustDo("INCR", "count")
		info := nodetest.Following(node)
		return strings.Contains(info["follow_problem"], "waiting for free disk space") &&
			info["follow_behind_bytes"] != "0"
	})
	free.Store(1 << 40)
	nodetest.AwaitSameKeys(t, node, source.Addr)
	nodetest.Eventually(t, "the problem is gone", func() bool {
		return nodetest.Following(node)["follow_problem"] == ""
	})
}

func mustDo(t *testing.T, addr string, args ...string) {
	t.Helper()
	if _, err := nodetest.Do(addr, nodetest.Patience, args...); err != nil {
		t.Fatalf("%q: %v", args, err)
	}
}

// startFollower starts a node with its server, and returns the address of that.
func startFollower(t *testing.T, disk redoubt.DiskUsage) string {
	t.Helper()
	node, err := redoubt.Open(redoubt.Config{
		DataDir:        t.TempDir(),
		CacheBytes:     1 << 20,
		DiskUsage:      disk,
		RequestTimeout: nodetest.Patience,
	})
	if err != nil {
		t.Fatal(err)
	}
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	s := server.New(server.Config{Listen: ln.Addr().String()}, node.Table(), node.Engine())
	go func() { _ = s.Serve(ln) }()
	t.Cleanup(func() {
		if err := fmt.Sprint(s.Shutdown(context.Background()), node.Close()); err != "<nil> <nil>" {
			t.Error(err)
		}
	})
	mustDo(t, ln.Addr().String(), "SET", "replaced", "by the copy")
	return ln.Addr().String()
}

// sendRandomCalls sends transactions, in which no command waits.
func sendRandomCalls(t *testing.T, redis target, gen *generator) {
	t.Helper()
	for range randomSteps {
		words := gen.call()
		if gen.IntN(3) == 0 {
			words = gen.expand("replicas", pick(gen, gen.templates["replicas"]))
		}
		if i := slices.Index(words, "~"); i > 1 && words[i-1] == "MINID" &&
			(words[i-2] == "ACKED" || words[i-2] == "DELREF") {
			words[i] = "=" // Redis 8.6.3 sends a lower MINID than it has applied, so its own replicas differ, too
		}
		steps := [][]string{plain(words)}
		switch name := strings.ToUpper(words[0]); {
		case slices.Contains([]string{"ACL", "CONFIG", "FLUSHALL", "PFDEBUG"}, strings.ToUpper(steps[0][0])),
			strings.Contains(strings.Join(words, " "), "while true"):
			continue
		case name == "@DUMP":
			steps[0] = words
		case name == "@FUNCTIONS":
			reply, _ := redis.call([]string{"FUNCTION", "DUMP"})
			_, payload, _ := strings.Cut(string(reply), "\r\n")
			steps[0] = []string{"FUNCTION", "RESTORE", strings.TrimSuffix(payload, "\r\n"), words[1]}
		case name[0] == 'B' || strings.HasPrefix(name, "XREAD") || gen.IntN(8) == 0:
			steps = [][]string{{"MULTI"}, steps[0], {"INCR", "transactions"}, {"EXEC"}}
		}
		for _, args := range steps {
			var err error
			if args[0] == "@dump" {
				_, err = run(redis, newStep(args...))
			} else {
				_, err = redis.call(args)
			}
			if err != nil {
				t.Fatalf("%.200q: %v", args, err)
			}
		}
	}
}
