package membership_test

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"redoubt/internal/system/await"
	"redoubt/test/internal/harness"
	"redoubt/test/internal/scenario"
	"redoubt/test/nodetest"
)

const errFull = "ERR max number of clients reached"

// lastReply sends calls that are separated by commas in one pipeline, and returns the reply to the last one.
func lastReply(conn *nodetest.Conn, calls string) (last string) {
	var pipeline []byte
	for call := range strings.SplitSeq(calls, ",") {
		pipeline = append(pipeline, nodetest.Command(strings.Fields(call)...)...)
	}
	_, _ = conn.Write(pipeline) // Receive fails too
	for range strings.SplitSeq(calls, ",") {
		last = fmt.Sprint(conn.Receive())
	}
	return last
}

func TestFullNodeAdmitsOnlyOperators(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		p := harness.StartNode(t)
		p.MustDo("ACL", "SETUSER", "app", "on", ">pw", "~*", "+@all", "-@admin")
		p.MustDo("ACL", "SETUSER", "root", "on", ">pw", "~*", "+@all")
		only := harness.Dial(t, p.Addr)
		check := func(calls, want string) *nodetest.Conn {
			conn := harness.Dial(t, p.Addr)
			harness.MustContain(t, calls+": "+lastReply(conn, calls), want)
			return conn
		}
		lastReply(only, "CONFIG SET maxclients 1")
		check("PING", errFull)
		check("AUTH app pw", errFull)
		check("HELLO 2 AUTH app pw", errFull)
		check("SENTINEL MASTERS", errFull)
		check("AUTH root pw,CLIENT SETNAME pool,SELECT 1,INFO,CONFIG GET timeout,PING,SET k v", errFull)
		harness.WantRefusal(t, errFull)(check("AUTH root pw", "OK").Receive())
		harness.MustContain(t, lastReply(only, "INFO"), "rejected_connections:6\r", "connected_clients:1\r")

		lastReply(only, "CONFIG SET requirepass pw")
		check("AUTH wrong,CLIENT LIST", errFull)
		check("RAFT CHALLENGE x,CLIENT LIST", errFull)
		oldest := check("AUTH pw,COMMAND DOCS get,PING", "PONG")
		for range 8 {
			time.Sleep(2 * time.Second)
			harness.MustContain(t, lastReply(oldest, "PING"), "PONG")
			check("AUTH root pw,CLIENT LIST", "user=root")
		}
		harness.WantRefusal(t, errFull)(oldest.Receive())
	})
}

func TestNodeHealsAtMaxClients(t *testing.T) {
	secret := []string{"--cluster-secret-file", harness.WriteFile(t, t.TempDir(), "secret",
		"3f9a1c7e5b2d48069e1f7a3c5d8b2046")}
	for name, flags := range map[string]struct{ node, tool []string }{
		"open":     {},
		"password": {node: []string{"--join-password", "pw"}, tool: []string{"--password", "pw"}},
		"secret":   {node: secret, tool: secret},
	} {
		t.Run(name, func(t *testing.T) {
			scenario.Run(t, func(t *testing.T) { testHealsAtMaxClients(t, flags.node, flags.tool) })
		})
	}
}

func testHealsAtMaxClients(t *testing.T, nodeFlags, toolFlags []string) {
	c := harness.StartCluster(t, append(nodeFlags, "--self-heal")...)
	c.SeedKey(t)
	if nodeFlags != nil {
		c[0].MustDo("CONFIG", "SET", "requirepass", "pw")
	}
	for _, p := range c[:2] {
		harness.MustContain(t, lastReply(harness.Dial(t, p.Addr), "AUTH default pw,CONFIG SET maxclients 1"), "OK")
	}
	c[2].DropVolume()
	c[2].Launch()
	c[2].AwaitOutput("snapshot installed")

	var pool sync.WaitGroup
	t.Cleanup(pool.Wait)
	for range 300 {
		pool.Go(func() {
			for await.Sleep(t.Context(), time.Millisecond) {
				if conn, err := nodetest.Dial(c[0].Addr); err == nil {
					lastReply(conn, "AUTH default pw")
					_, _ = conn.Receive()
					conn.Close()
				}
			}
		})
	}
	time.Sleep(100 * time.Millisecond)
	toolFlags = append(toolFlags, "--addr", c[0].Addr)
	for tool, want := range map[string]string{"status": "led by", "health": "ok\n", "call CLIENT LIST": "addr="} {
		harness.MustContain(t, harness.MustRun(t, slices.Insert(strings.Fields(tool), 1, toolFlags...)...), want)
	}
}
