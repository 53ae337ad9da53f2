package shards_test

import (
	"fmt"
	"io"
	"net"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"redoubt/internal/redis/slots"
	"redoubt/test/internal/scenario"
	"redoubt/test/nodetest"
	"redoubt/test/shardtest"
	"redoubt/test/tier"
)

func backUp(t *testing.T, p *nodetest.Process) (file string) {
	t.Helper()
	file = filepath.Join(t.TempDir(), "backup")
	runTool(t, "backup", "--one-shard", "--addr", p.Addr, "--out", file)
	return file
}

// wantOnlyRefusals reads and writes a key while a node wakes, until the node refuses for the given reason.
func wantOnlyRefusals(t *testing.T, p *nodetest.Process, wake func(), key, reason string) {
	t.Helper()
	var clients sync.WaitGroup
	for _, name := range []string{"INCR", "GET", "INCR"} {
		clients.Go(func() {
			for end := time.Now().Add(nodetest.Patience); ; time.Sleep(time.Millisecond) {
				reply, err := p.Do(name, key)
				if err == nil || time.Now().After(end) {
					t.Errorf("%s: got %v, %v, want an error with %q", name, reply, err, reason)
					return
				}
				if strings.Contains(err.Error(), reason) {
					return
				}
			}
		})
	}
	wake()
	clients.Wait()
}

func TestReplacedShardAcknowledgesNothing(t *testing.T) {
	tier.E2E(t) // only a process can be paused
	t.Parallel()
	c := startFilled(t)
	first := c.Shard(2).Nodes[0]
	key := c.KeyOf(c.Shard(2), "n")
	file := backUp(t, first)

	first.Kill()
	second, _, _ := restoredNode(t, c, "", "--from", file)
	wantRepair(t, second, "")
	wantOnlyRefusals(t, first, first.Launch, key, "replaced")
	first.Kill()

	second.MustDo("INCR", key)
	second.Freeze()
	third, _, _ := restoredNode(t, c, "", "--from", file)
	wantRepair(t, third, "")
	wantOnlyRefusals(t, second, second.Thaw, key, "replaced")

	c.Home().Nodes[0].Freeze() // a shard that gets no answer serves
	third.Kill()
	third.Start()
	third.MustDo("INCR", key)
}

// TestEmptyHome starts a home that has lost its disk at its old address.
func TestEmptyHome(t *testing.T) { scenario.Run(t, testEmptyHome) }

func testEmptyHome(t *testing.T) {
	c := startFilled(t)
	second := c.Shard(2).Nodes[0]
	key := c.KeyOf(c.Shard(2), "n")
	c.Home().Kill()
	wantRefusal(t, second, "send SHARD REPAIR again", "SHARD", "REPAIR")
	wantRefusal(t, second, "SHARD REPAIR HOME", "SHARD", "REPAIR", "LOST", "1")
	wantRefusal(t, second, "cannot become the home", "SHARD", "REPAIR", "HOME")

	home := c.NewNode(1, "--sharding", "--raft-listen", c.Home().Peers[0])
	home.Start()
	nodetest.Eventually(t, "the shard has called", func() bool { return home.RaftField("restore_awaits") != "" })
	wantRefusal(t, home, "SHARD REPAIR HOME", "SET", key, "1")
	wantRefusal(t, home, "SHARD REPAIR HOME", "SHARD", "REPAIR")
	home.MustDo("ACL", "SETUSER", "worker")
	home.MustDo("SHARD", "REPAIR", "ALONE")
	home.MustDo("GET", key)
	for range 2 {
		wantRepair(t, home, "0-8191", "HOME")
	}
	home.MustDo("SHARD", "MOVE", "8192", "9999", "1")
	wantKeys(t, []*nodetest.Process{home, second}, slots.Range{First: 0, Last: 8191})
}

// TestRestoredHomeKeepsHomeKeys restores homes from backups with all the rules that their cluster has had.
func TestRestoredHomeKeepsHomeKeys(t *testing.T) { scenario.Run(t, testRestoredHomeKeepsHomeKeys) }

func testRestoredHomeKeepsHomeKeys(t *testing.T) {
	const keys = 10
	c := shardtest.NewShards(t, "")
	home := c.Found(1).Nodes[0]
	each := func(prefix string, f func(key string)) {
		for i := range keys {
			f(fmt.Sprint(prefix, i))
		}
	}
	for _, prefix := range []string{"queue", "cache", "page"} {
		each(prefix, func(key string) { home.MustDo("SET", key, "old") })
	}
	unsharded := backUp(t, home)
	home.MustDo("CONFIG", "SET", "sharding", "yes")
	home.MustDo("SHARD", "BALANCE", "OFF")
	withoutRule := backUp(t, home)
	home.MustDo("SHARD", "SPREAD", "0", "cache")
	second := c.Add(1)
	home.MustDo("SHARD", "MOVE", "0", "16383", "2")
	narrower := backUp(t, home)
	each("page", func(key string) { home.MustDo("DEL", key) })
	home.MustDo("SHARD", "SPREAD", "0", "cache", "page")
	each("cache", func(key string) { home.MustDo("SET", key, "new") })
	nodetest.Eventually(t, "the shard has the rule", func() bool { return second.Record().Map.Epoch == c.Map().Epoch })

	for _, file := range []string{unsharded, withoutRule, narrower} {
		next := c.NewNode(1, "--raft-listen", shardtest.FreeAddr(t))
		runTool(t, "restore", "--data-dir", next.Dir, "--raft-listen", next.Args[len(next.Args)-1], "--from", file)
		next.Start()
		if file == unsharded {
			wantRefusal(t, next, "is running", "SHARD", "REPAIR", "HOME", second.Peers[0])
			wantRefusal(t, next, "add the Raft address", "SHARD", "REPAIR", "HOME")
		}
		home.Kill()
		home = next
		nodetest.Eventually(t, "the home is missed", func() bool { return !c.ViewOf(second.Any()).Report(1).Up })
		wantRepair(t, home, "", "HOME", second.Peers[0])
		home.MustDo("SHARD", "MOVE", "0", "8191", "1") // stale keys of these slots would appear
		for prefix, want := range map[string]any{"queue": "old", "cache": "new", "page": nil} {
			each(prefix, func(key string) {
				if got := second.MustDo("GET", key); got != want {
					t.Fatalf("%s: GET %s: got %v, want %v", file, key, got, want)
				}
			})
		}
		if got := home.MustDo("DBSIZE"); got != 2*keys {
			t.Fatalf("%s: DBSIZE is %v", file, got)
		}
		home.MustDo("SHARD", "MOVE", "0", "8191", "2")
	}
}

func TestRemovedNodeDismissesClients(t *testing.T) { scenario.Run(t, testRemovedNodeDismissesClients) }

func testRemovedNodeDismissesClients(t *testing.T) {
	c := start(t, 1, 1)
	c.Home().MustDo("SHARD", "BALANCE", "OFF")
	removed := c.Add(1).Any()
	send := func(calls string) net.Conn {
		conn, err := nodetest.DialTCP(t.Context(), removed.Addr, nodetest.Patience)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = conn.Close() })
		_ = conn.SetDeadline(time.Now().Add(nodetest.Patience))
		_, _ = io.WriteString(conn, calls)
		return conn
	}
	wantEnd := func(conn net.Conn, refusals int) {
		t.Helper()
		got, err := io.ReadAll(conn)
		if err != nil || strings.Count(string(got), "was removed") != refusals {
			t.Fatalf("got %q, %v, want %d refusals and the end", got, err, refusals)
		}
	}
	pooled := send("PING\r\n")
	_, _ = pooled.Read(make([]byte, 1))
	c.Home().MustDo("SHARD", "REMOVE", "2")
	wantEnd(pooled, 0)
	wantEnd(send("GET a\r\nSET a 1\r\nPING\r\n"), 3)
	if out, err := tryTool("health", "--addr", removed.Addr); err == nil {
		t.Errorf("the removed node is healthy: %s", out)
	}
	removed.MustDo("SHARD", "REPAIR", "REJOIN")
	nodetest.Eventually(t, "the node answers PING again", func() bool {
		_, err := removed.Do("PING")
		return err == nil
	})
}
