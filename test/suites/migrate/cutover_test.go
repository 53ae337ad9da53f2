//go:build e2e

package migrate_test

import (
	"bytes"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"redoubt/test/internal/harness"
	"redoubt/test/nodetest"
	"redoubt/test/ports"
)

const (
	noneMissing = "none of its writes is missing"
	goesOn      = "The cluster is still following"
)

// fence applies the settings with which the guide fences each server of the source.
func fence(t *testing.T, servers ...*nodetest.Source) {
	t.Helper()
	commands := regexp.MustCompile(`CONFIG SET .*`).FindAllString(printed(t, "Fence the old server"), -1)
	for _, s := range servers {
		for _, c := range commands {
			s.MustDo(strings.Fields(c)...)
		}
	}
}

// cutOver sends REPLICAOF NO ONE, again if the command is refused, and checks the reply.
func cutOver(p *harness.Node, want string) {
	p.T.Helper()
	nodetest.Eventually(p.T, "the cluster cuts over", func() bool {
		reply, err := p.Do("REPLICAOF", "NO", "ONE")
		if err != nil {
			p.T.Log(err)
		} else if !strings.Contains(reply.(string), want) {
			p.T.Fatalf("got %q, want %q", reply, want)
		}
		return err == nil
	})
}

// refusesCutOver checks that REPLICAOF NO ONE fails for a reason, and has no effect.
func refusesCutOver(p *harness.Node, why string) {
	p.T.Helper()
	nodetest.Eventually(p.T, "the cut-over is refused with "+why, func() bool {
		reply, err := p.Do("REPLICAOF", "NO", "ONE")
		if err == nil {
			p.T.Fatalf("got %q, want an error with %q", reply, why)
		}
		p.T.Log(err)
		return strings.Contains(err.Error(), why) && strings.Contains(err.Error(), goesOn)
	})
	harness.WantRefusal(p.T, "READONLY")(p.DoInTime("SET", "a", "1"))
}

// countAt increments a key at each server. check stops that, and compares the keys of a node with the last acknowledged
// values.
func countAt(t *testing.T, keys map[*nodetest.Source]string) (check func(p *harness.Node)) {
	t.Helper()
	var writers sync.WaitGroup
	var done atomic.Bool
	acknowledged := map[string]*atomic.Int64{}
	for s, key := range keys {
		c, last := harness.Dial(t, s.Addr), new(atomic.Int64)
		acknowledged[key] = last
		writers.Go(func() {
			for ; !done.Load(); time.Sleep(2 * time.Millisecond) {
				for _, args := range [][]string{
					{"INCR", key}, {"EVAL", "return redis.call('incr', KEYS[1])", "1", key},
				} {
					if n, err := c.Do(args...); err == nil {
						last.Store(int64(n.(int)))
					}
				}
			}
		})
	}
	stop := func() {
		done.Store(true)
		writers.Wait()
	}
	t.Cleanup(stop)
	for _, last := range acknowledged {
		nodetest.Eventually(t, "writes are acknowledged", func() bool { return last.Load() > 20 })
	}
	return func(p *harness.Node) {
		t.Helper()
		stop()
		for key, last := range acknowledged {
			if got := p.MustDo("GET", key); got != strconv.FormatInt(last.Load(), 10) {
				t.Errorf("%s is %v, but %d was acknowledged", key, got, last.Load())
			}
		}
	}
}

// slowLink is a proxy that passes the replication stream at about 100 KB/s, or not at all while stalled is set.
func slowLink(t *testing.T, target string) (addr string, stalled *atomic.Bool) {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = ln.Close() })
	stalled = new(atomic.Bool)
	pass := func(client net.Conn) {
		defer client.Close()
		server, err := net.Dial("tcp", target)
		if err != nil {
			return
		}
		go func() {
			_, _ = io.Copy(server, client)
			_ = server.Close()
		}()
		for b, isStream := make([]byte, 2000), false; err == nil; {
			var n int
			n, err = server.Read(b)
			isStream = isStream || bytes.Contains(b[:n], []byte("+FULLRESYNC")) ||
				bytes.Contains(b[:n], []byte("+CONTINUE"))
			for wait := isStream; wait; wait = stalled.Load() && t.Context().Err() == nil {
				time.Sleep(20 * time.Millisecond)
			}
			_, _ = client.Write(b[:n])
		}
	}
	go func() {
		for client, err := ln.Accept(); err == nil; client, err = ln.Accept() {
			go pass(client)
		}
	}()
	return ln.Addr().String(), stalled
}

// newReplica starts a replica of a server, and waits for its copy.
func newReplica(t *testing.T, master *nodetest.Source) *nodetest.Source {
	t.Helper()
	host, port := master.HostPort()
	replica := newSource(t, "--replicaof", host, port)
	nodetest.Eventually(t, "the replica has a copy", func() bool {
		return nodetest.Replication(replica.Addr)["master_link_status"] == "up"
	})
	return replica
}

// newSentinel starts a real Sentinel that watches a master under the name m. A busy machine does not make it fail over.
func newSentinel(t *testing.T, master *nodetest.Source) (addr string) {
	t.Helper()
	addr, conf := ports.Cluster.Free(t), filepath.Join(t.TempDir(), "sentinel.conf")
	_, own, _ := net.SplitHostPort(addr)
	host, port := master.HostPort()
	text := fmt.Appendf(nil,
		"bind 127.0.0.1\nport %s\nsentinel monitor m %s %s 1\nsentinel down-after-milliseconds m 600000\n",
		own, host, port)
	if err := os.WriteFile(conf, text, 0o600); err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command(nodetest.SourcePrograms(t)[0], conf, "--sentinel")
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
	})
	return addr
}

func newFollowing(t *testing.T, source string) *harness.Node {
	t.Helper()
	p := harness.NewNode(t, 1)
	p.Start()
	startFollowing(p, source)
	return p
}

// TestCutOverUnderLag: the cut-over fails while nothing arrives, and waits for as long as something does.
func TestCutOverUnderLag(t *testing.T) {
	t.Parallel()
	source := newSource(t)
	addr, stalled := slowLink(t, source.Addr)
	p := newFollowing(t, addr)
	check := countAt(t, map[*nodetest.Source]string{source: "n"})
	stalled.Store(true)
	for i := range 100 {
		source.MustDo("SET", strconv.Itoa(i), strings.Repeat("x", 4000))
	}
	source.MustDo("SET", "last", "1")
	fence(t, source)
	refusesCutOver(p, "has made no progress")
	stalled.Store(false)
	cutOver(p, noneMissing)
	check(p)
	nodetest.AwaitSameKeys(t, p.Addr, source.Addr)
}

// TestForcedCutOverUnderLag: a replica whose master can't be asked may lag itself, so the cut-over needs FORCE. That
// still waits for the writes that the replica has.
func TestForcedCutOverUnderLag(t *testing.T) {
	t.Parallel()
	master := newSource(t)
	replica := newReplica(t, master)
	addr, _ := slowLink(t, replica.Addr)
	p := newFollowing(t, addr)
	replica.MustDo("CONFIG", "SET", "masterauth", "secret")
	c := harness.Dial(t, master.Addr)
	harness.DoAll(t, c, []string{"CONFIG", "SET", "requirepass", "secret"}, []string{"AUTH", "secret"})
	refusesCutOver(p, "the source is a replica of "+master.Addr)
	harness.DoAll(t, c, []string{"SET", "large", strings.Repeat("x", 100_000)}, []string{"SET", "last", "1"})
	nodetest.Eventually(t, "the replica has the writes", func() bool { return replica.MustDo("GET", "last") == "1" })
	reply := p.MustDo("REPLICAOF", "NO", "ONE", "FORCE").(string)
	if gaveUp := strings.Contains(reply, "bytes of its last writes"); !gaveUp && p.MustDo("GET", "last") != "1" {
		// A starved node may give up.
		t.Errorf("the last write is lost: %s", reply)
	}
}

// TestCutOverWithSentinel: a pause is no fence, and the fence of the manual leaves no acknowledged write behind.
func TestCutOverWithSentinel(t *testing.T) {
	t.Parallel()
	source := newSource(t)
	replica, p := newReplica(t, source), newFollowing(t, source.Addr)
	sentinel := newSentinel(t, source)
	nodetest.Eventually(t, "the Sentinel knows both replicas", func() bool {
		reply, _ := nodetest.Do(sentinel, nodetest.Patience, "SENTINEL", "REPLICAS", "m")
		return strings.Contains(fmt.Sprint(reply), p.Addr) && strings.Contains(fmt.Sprint(reply), replica.Addr)
	})
	check := countAt(t, map[*nodetest.Source]string{source: "n"})
	source.MustDo("CLIENT", "PAUSE", "600000", "WRITE")
	nodetest.Eventually(t, "a write waits", func() bool {
		return !strings.Contains(source.MustDo("INFO", "clients").(string), "blocked_clients:0")
	})
	refusesCutOver(p, "it is paused")
	source.MustDo("CLIENT", "UNPAUSE")
	fence(t, replica, source)
	cutOver(p, noneMissing)
	check(p)
	source.MustDo("PUBLISH", "__sentinel__:hello", "") // a Sentinel whose PUBLISH waits takes the master for dead
}

func TestCutOverFromRedisCluster(t *testing.T) {
	t.Parallel()
	programs := nodetest.SourcePrograms(t)
	nodes := newRedisCluster(t, programs[len(programs)-1])
	p := newFollowing(t, nodes[1].Addr)
	check := countAt(t, map[*nodetest.Source]string{nodes[0]: "b", nodes[1]: "c", nodes[2]: "a"})
	fence(t, nodes...)
	cutOver(p, noneMissing)
	check(p)
}

// TestCutOverWithoutFence: the reply promises nothing while any server of the source may acknowledge a write.
func TestCutOverWithoutFence(t *testing.T) {
	t.Parallel()
	source := newSource(t)
	replica := newReplica(t, source)
	p := newFollowing(t, source.Addr)
	harness.WantRefusal(t, "wrong number of arguments")(p.Do("REPLICAOF", "NO", "ONE", "NOW"))
	stop := writeTo(t, source.Addr)
	nodetest.Eventually(t, "the cut-over notices writers", func() bool { // unless they got no processor meanwhile
		startFollowing(p, source.Addr)
		reply, err := p.Do("REPLICAOF", "NO", "ONE")
		if strings.Contains(fmt.Sprint(reply), noneMissing) {
			t.Fatal(reply)
		}
		return err != nil && strings.Contains(err.Error(), "clients still write")
	})
	stop()
	cutOver(p, "any later write to it will be missing: "+source.Addr+" is not fenced")
	startFollowing(p, source.Addr)
	fence(t, source)
	cutOver(p, replica.Addr+" is not fenced")
}

// TestCutOverWithLoss: a copy from which something was left out needs consent, and is not called complete.
func TestCutOverWithLoss(t *testing.T) {
	t.Parallel()
	source := newSource(t, "--databases", "32")
	onNewConn(t, source.Addr, "SELECT 20; SET k v")
	p := newFollowing(t, source.Addr)
	fence(t, source)
	refusesCutOver(p, "1 keys or commands were left out")
	harness.MustContain(t, fmt.Sprint(p.MustDo("REPLICAOF", "NO", "ONE", "FORCE")),
		"1 keys or commands left out; none of its other writes is missing")
}

// TestCutOverInFailOver: a source whose replica was promoted is not the last word, and neither is a replica without its
// master.
func TestCutOverInFailOver(t *testing.T) {
	t.Parallel()
	source := newSource(t)
	replica := newReplica(t, source)
	p := newFollowing(t, source.Addr)
	fence(t, source)
	replica.MustDo("REPLICAOF", "NO", "ONE")
	replica.MustDo("SET", "late", "1")
	refusesCutOver(p, "the source has failed over")

	host, port := replica.HostPort()
	source.MustDo("REPLICAOF", host, port)
	nodetest.AwaitSameKeys(t, p.Addr, replica.Addr)
	cutOver(p, replica.Addr+" is not fenced")
	startFollowing(p, source.Addr)
	replica.Kill()
	nodetest.Eventually(t, "the link is down", func() bool {
		return nodetest.Replication(source.Addr)["master_link_status"] == "down"
	})
	refusesCutOver(p, "it is a replica whose link")
	if reply := p.MustDo("REPLICAOF", "NO", "ONE", "FORCE").(string); !strings.Contains(reply, "may be missing") {
		t.Errorf("with FORCE: %s", reply)
	}
}
