//go:build e2e

package migrate_test

import (
	"errors"
	"fmt"
	"net"
	"os/exec"
	"strings"
	"sync/atomic"
	"testing"

	"redoubt/test/internal/harness"
	"redoubt/test/nodetest"
	"redoubt/test/ports"
)

// comparedKeys are written to both sides, by the key. Each then gets a change here, which compare has to describe.
var comparedKeys = []struct{ both, change, says string }{
	{"SET K a", "DEL K", "is missing here (string)"},
	{"DEL K", "SADD K a", "is only here (set)"},
	{"SET K a", "DEL K; RPUSH K a", "has the type list here and string there"},
	{"SETRANGE K 2000000 a", "SETRANGE K 1500000 b", "has another value"},
	{"SET K a", "APPEND K b", "has the length 2 here and 1 there"},
	{"SET K a PXAT 4000000000000", "PERSIST K", "expires never here and 2096-10-02T07:06:40.000Z there"},
	{"SET K a PXAT 4000000000000", "PEXPIREAT K 4000000002000", "expires 2096"},
	{"SET K a PXAT 4000000000000", "PEXPIREAT K 4000000000900", ""},
	{"RPUSH K a b", "LMOVE K K LEFT RIGHT", "has another value"},
	{"HSET K ab c", "DEL K; HSET K a bc", "has another value"},
	{"SADD K a b", "SREM K a; SADD K a", ""},
	{"ZADD K 0.1 a inf b", "ZADD K 0.10000000000000002 a", "has another value"},
	{"PFADD K a; PFCOUNT K", "PFCOUNT K", ""},
	{"XADD K 1 f v", "XSETID K 2", "has another last id"},
	{"XADD K 1 f v; XGROUP CREATE K g 0", "XGROUP SETID K g 1", "has other groups"},
	{"XADD K 1 f v; XGROUP CREATE K g 0; XREADGROUP GROUP g c STREAMS K >", "XCLAIM K g d 0 1 JUSTID",
		"has other pending entries"},
	// Redis does not replicate it
	{"XADD K 1 f v; XGROUP CREATE K g 0; XREADGROUP GROUP g c STREAMS K >", "XREADGROUP GROUP g c STREAMS K 0", ""},
}

// TestCompare finds each kind of difference, and no others.
func TestCompare(t *testing.T) {
	t.Parallel()
	withEachRedis(t, func(t *testing.T, program string) {
		p := harness.NewNode(t, 1)
		p.Start()
		addr := startProgramOfRedis(t, program, t.TempDir())
		here, there := typesConn(t, p.Addr), typesConn(t, addr)
		on := func(c *nodetest.Conn, i int, calls string) {
			for _, call := range splitCalls(calls) {
				for at, word := range call {
					if word == "K" {
						call[at] = fmt.Sprint("k", i)
					}
				}
				harness.DoAll(t, c, call)
			}
		}
		for _, c := range []*nodetest.Conn{here, there} {
			for i, key := range comparedKeys {
				on(c, i, key.both)
			}
			each := func(i int) []string { return []string{fmt.Sprint(i), fmt.Sprint("e", i)} }
			harness.DoAll(t, c, harness.Numbered(2500, each, "ZADD", "zset"),
				harness.Numbered(2500, each, "HSET", "hash"), harness.Numbered(1250, each, "RPUSH", "list"),
				harness.Numbered(1250, each, "SADD", "set"), harness.Numbered(1200, each, "MSET"),
				[]string{"FUNCTION", "LOAD", movedLibrary})
		}
		mustBeSame(t, p.Addr, addr)
		want := []string{
			`"list" of database DB has another value`, `library "moved" is missing here`,
			`"other" of database 7 is missing here`,
		}
		harness.DoAll(t, here, splitCalls("LSET list 2499 x; FUNCTION FLUSH")...)
		harness.DoAll(t, there, splitCalls("SELECT 7; SET other 1")...)
		for i, key := range comparedKeys {
			on(here, i, key.change)
			if key.says != "" {
				want = append(want, fmt.Sprintf(`"k%d" of database DB %s`, i, key.says))
			}
		}
		want = append(want, fmt.Sprintf(": %d differ", len(want)))
		out, err := harness.Run("compare", "--addr", p.Addr, "--with", addr, "--settle", "0s")
		for _, text := range want {
			if err == nil || !strings.Contains(out, strings.Replace(text, "DB", fmt.Sprint(typesDB), 1)) {
				t.Fatalf("no %s in: %v: %s", text, err, out)
			}
		}
	})
}

// TestCompareFieldTimes compares two nodes, one of which has a password.
func TestCompareFieldTimes(t *testing.T) {
	t.Parallel()
	here, there := harness.NewNode(t, 1), harness.NewNode(t, 1)
	for i, p := range []*harness.Node{here, there} {
		p.Start()
		p.MustDo("HSETEX", "h", "PXAT", fmt.Sprint(4000000000000+500*i), "FIELDS", "1", "f", "v")
	}
	there.MustDo("CONFIG", "SET", "requirepass", "secret")
	for says, flags := range map[string]string{
		"REDOUBT_WITH_PASSWORD":                  "",
		"1 keys and 0 libraries compared: 0 dif": "--with-password secret",
		`has the field "f", which expires 2096`:  "--with-password secret --tolerance 499ms --settle 0s",
		"are the same server":                    "--with " + here.Addr,
	} {
		out, _ := harness.Run(append([]string{"compare", "--addr", here.Addr, "--with", there.Addr},
			strings.Fields(flags)...)...)
		if !strings.Contains(out, says) {
			t.Errorf("%s: %s", flags, out)
		}
	}
}

func TestCompareWarnsOfMaxMemory(t *testing.T) {
	t.Parallel()
	withEachRedis(t, func(t *testing.T, program string) {
		p := harness.StartNode(t)
		addr := startProgramOfRedis(t, program, t.TempDir())
		for limit, warns := range map[string]bool{"0": false, "1gb": false, "1kb": true} {
			harness.DoAll(t, typesConn(t, addr), []string{"CONFIG", "SET", "maxmemory", limit})
			out := harness.MustRun(t, "compare", "--addr", p.Addr, "--with", addr)
			if strings.Contains(out, "warning: "+addr+" uses") != warns {
				t.Errorf("with maxmemory %s: %s", limit, out)
			}
		}
	})
}

// serveCounter is a server with one key, whose value is what next returns. info is a further line of its INFO.
func serveCounter(t *testing.T, info string, next func() string) (addr string) {
	bulk := func(text string) string { return fmt.Sprintf("$%d\r\n%s\r\n", len(text), text) }
	return nodetest.Serve(t, func(args []any) string {
		switch args[0] {
		case "INFO":
			return bulk("db0:keys=1\n" + info)
		case "SCAN":
			return "*2\r\n$1\r\n0\r\n*1\r\n$1\r\nk\r\n"
		case "TYPE":
			return "+string\r\n"
		case "PTTL":
			return ":-1\r\n"
		case "PING", "EXISTS":
			return ":1\r\n"
		case "GETRANGE":
			return bulk(next())
		}
		return "-ERR unknown command\r\n"
	})
}

// TestCompareChanges has keys that change at each look.
func TestCompareChanges(t *testing.T) {
	t.Parallel()
	counting := func(prefix string, most int64) func() string {
		var n atomic.Int64
		return func() string { return fmt.Sprint(prefix, min(n.Add(1), most)) }
	}
	constant := func() string { return "a2" }
	for _, c := range []struct {
		name        string
		here, there func() string
		exit        int
	}{
		{"catches up", counting("a", 2), constant, 0},
		{"stands still", constant, counting("b", 1000), 1},
		{"both change", counting("a", 1000), counting("b", 1000), 2},
	} {
		out, err := harness.Run("compare", "--addr", serveCounter(t, "", c.here),
			"--with", serveCounter(t, "", c.there), "--settle", "40ms")
		if exit := new(exec.ExitError); err == nil && c.exit != 0 ||
			errors.As(err, &exit) && exit.ExitCode() != c.exit {
			t.Errorf("%s: %v: %s", c.name, err, out)
		}
	}
}

// TestCompareWaitsOutLag has a following cluster that receives a write only after the key was rechecked.
func TestCompareWaitsOutLag(t *testing.T) {
	t.Parallel()
	var reads atomic.Int64
	here := serveCounter(t, "follow_lag_ms:8000", func() string { return fmt.Sprint(reads.Add(1) > 2) })
	there := serveCounter(t, "", func() string { return "true" })
	harness.MustRun(t, "compare", "--addr", here, "--with", there, "--settle", "0s")
}

// startRedisCluster starts two masters, which have the keys b and a.
func startRedisCluster(t *testing.T) (masters []*harness.Node) {
	program := nodetest.SourcePrograms(t)[0]
	var bus string
	for _, slots := range [][]string{{"0", "8000"}, {"8001", "16383"}} {
		_, bus, _ = net.SplitHostPort(ports.Cluster.Free(t))
		addr := startProgramOfRedis(t, program, t.TempDir(), "--cluster-enabled", "yes", "--cluster-port", bus)
		masters = append(masters, &harness.Node{Process: &nodetest.Process{T: t, Addr: addr}})
		masters[len(masters)-1].MustDo("CLUSTER", "ADDSLOTSRANGE", slots[0], slots[1])
	}
	host, port, _ := net.SplitHostPort(masters[1].Addr)
	masters[0].MustDo("CLUSTER", "MEET", host, port, bus)
	for i, key := range []string{"b", "a"} { // of the slots 3300 and 15495
		nodetest.Eventually(t, "the cluster serves", func() bool {
			_, err := masters[i].Do("SET", key, "v")
			return err == nil
		})
	}
	return masters
}

// TestCompareWithRedisCluster reads all masters, though it is told of one.
func TestCompareWithRedisCluster(t *testing.T) {
	t.Parallel()
	masters, p := startRedisCluster(t), harness.NewNode(t, 1)
	p.Start()
	p.MustDo("MSET", "a", "v", "b", "v")
	mustBeSame(t, p.Addr, masters[0].Addr)
	p.MustDo("MOVE", "a", "1")
	out, _ := harness.Run("compare", "--addr", p.Addr, "--with", masters[0].Addr, "--settle", "0s")
	if !strings.Contains(out, `"a" of database 0 is missing here`) ||
		!strings.Contains(out, `"a" of database 1 is only here`) {
		t.Error(out)
	}
}
