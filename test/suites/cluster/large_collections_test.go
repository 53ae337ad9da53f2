package cluster_test

import (
	"fmt"
	"strconv"
	"sync/atomic"
	"testing"

	"redoubt/test/internal/harness"
	"redoubt/test/nodetest"
	"redoubt/test/tier"
)

// bigTypes lists the types of large collections, with the calls that fill them and the command that counts
// their elements.
var bigTypes = []struct {
	name, count string
	put         func(key string, i int) []string
}{
	{"hash", "HLEN", func(key string, i int) []string { return batched([]string{"HSET", key}, i, "field", "value") }},
	{"list", "LLEN", func(key string, i int) []string { return batched([]string{"RPUSH", key}, i, "element") }},
	{"set", "SCARD", func(key string, i int) []string { return batched([]string{"SADD", key}, i, "member") }},
	{"zset", "ZCARD", func(key string, i int) []string { return batched([]string{"ZADD", key}, i, "", "member") }},
	{"stream", "XLEN", func(key string, i int) []string {
		return []string{"XADD", key, "*", "n", strconv.Itoa(i), "text", "what an entry of a stream holds"}
	}},
}

const (
	bigBatches = 100
	bigBatch   = 200 // elements per call; streams get one
)

// batched appends bigBatch elements to a call. Each element consists of the given words with a number added.
func batched(call []string, i int, words ...string) []string {
	for n := range bigBatch {
		for _, word := range words {
			call = append(call, fmt.Sprintf("%s%d", word, i*bigBatch+n))
		}
	}
	return call
}

// loadBig creates a large collection of each type and returns the numbers of their elements.
func loadBig(t *testing.T, p *harness.Node) map[string]int {
	t.Helper()
	c, err := nodetest.Dial(p.Addr)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	sizes := map[string]int{}
	for _, kind := range bigTypes {
		key := "big:" + kind.name
		for i := range bigBatches {
			if err := c.Send(kind.put(key, i)...); err != nil {
				t.Fatal(err)
			}
		}
		for range bigBatches {
			if _, err := c.Receive(); err != nil {
				t.Fatalf("%s: %v", kind.name, err)
			}
		}
		n, err := c.Do(kind.count, key)
		if err != nil || n == 0 {
			t.Fatalf("%s %s: %v, %v", kind.count, key, n, err)
		}
		sizes[kind.name] = n.(int)
	}
	return sizes
}

// TestLongBigCollectionsAndKills deletes, overwrites, renames, copies and expires large collections at the
// moment when the leader is killed. Each operation must take effect completely or not at all, and equally on
// all nodes.
func TestLongBigCollectionsAndKills(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	c := harness.StartCluster(t, "--snapshot-log-bytes", "4mb", "--cache-bytes", "16mb")
	stop := make(chan struct{})
	done := make(chan []*harness.Writer)
	var progress atomic.Int64
	go func() { done <- harness.WriteUntil(c, 1, "k", stop, &progress) }()
	for _, end := range []func(key string) []string{
		func(key string) []string { return []string{"DEL", key} },
		func(key string) []string { return []string{"SET", key, "small"} },
		func(key string) []string { return []string{"RENAME", key, key + ":renamed"} },
		func(key string) []string { return []string{"COPY", key, key + ":copied"} },
		func(key string) []string { return []string{"PEXPIRE", key, "1"} },
	} {
		leader := c.Leader(t)
		sizes := loadBig(t, leader)
		conn, err := nodetest.Dial(leader.Addr)
		if err != nil {
			t.Fatal(err)
		}
		for _, kind := range bigTypes {
			if err := conn.Send(end("big:" + kind.name)...); err != nil {
				t.Fatal(err)
			}
		}
		leader.Kill()
		conn.Close()
		harness.AwaitProgress(t, &progress, 10)
		leader.Start()
		for _, kind := range bigTypes {
			for _, suffix := range []string{"", ":renamed", ":copied"} {
				wholeOrNothing(t, c, kind.count, "big:"+kind.name+suffix, sizes[kind.name])
			}
		}
		for _, p := range c {
			p.MustDo("RAFT", "VERIFY")
		}
		c.Leader(t).MustDo("FLUSHDB")
	}
	close(stop)
	<-done
}

// wholeOrNothing checks that a key is the complete collection, missing, or overwritten, on every node.
func wholeOrNothing(t *testing.T, c harness.Nodes, count, key string, size int) {
	t.Helper()
	for _, p := range c {
		n, err := p.DoInTime(count, key)
		switch harness.Outcome(err) {
		case "done":
			if n != 0 && n != size {
				t.Errorf("node %d: %s %s is %v, want 0 or %d", p.ID, count, key, n, size)
			}
		default:
			if v, getErr := p.DoInTime("GET", key); v != "small" {
				t.Errorf("node %d: %s %s: %v; GET: %v, %v", p.ID, count, key, err, v, getErr)
			}
		}
	}
}
