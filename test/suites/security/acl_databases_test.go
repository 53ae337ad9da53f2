//go:build e2e

package security_test

import (
	"bufio"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"redoubt/test/compat"
	"redoubt/test/internal/harness"
	"redoubt/test/nodetest"
	"redoubt/test/ports"
	"redoubt/test/shardtest"
)

const deniedDatabase = "NOPERM No permissions to access database"

func TestDatabaseRulesAreThoseOfValkey(t *testing.T) {
	t.Parallel()
	valkey := nodetest.Valkey(t, "9.1")
	want, got := playDatabases(t, valkey.Addr), playDatabases(t, harness.StartNode(t).Addr)
	for i := range want {
		if got[i] != want[i] {
			t.Errorf("got  %s\nwant %s", got[i], want[i])
		}
	}
}

// playDatabases returns the reply to each line of testdata/databases.txt, with what the line has added to ACL LOG.
func playDatabases(t *testing.T, addr string) (results []string) {
	text, err := os.ReadFile(filepath.Join("testdata", "databases.txt"))
	if err != nil {
		t.Fatal(err)
	}
	ask := func(args ...string) any {
		reply, err := nodetest.Do(addr, nodetest.Patience, args...)
		if err != nil {
			t.Fatal(err)
		}
		return reply
	}
	conns := map[string]*rawConn{"admin": dialRaw(t, addr), "u": dialRaw(t, addr)}
	for line := range strings.Lines(string(text)) {
		line = strings.TrimSpace(line)
		if line == "" || line[0] == '#' {
			continue
		}
		words, err := compat.SplitWords(line)
		if err != nil {
			t.Fatal(err)
		}
		c, call := conns[words[0]], words[1:]
		if len(call) > 0 && call[0] == "&" {
			c.send(t, call[1:])
			nodetest.Eventually(t, "the client blocks", func() bool {
				return strings.Contains(fmt.Sprint(ask("INFO", "clients")), "blocked_clients:1")
			})
			continue
		}
		if len(call) > 0 {
			c.send(t, call)
		}
		result := fmt.Sprintf("%s: %q", line, c.receive(t))
		if words[0] == "u" {
			for _, entry := range ask("ACL", "LOG").([]any) {
				result += fmt.Sprint(entry.([]any)[:10]) // up to the name of the user
			}
			ask("ACL", "LOG", "RESET")
		}
		results = append(results, result)
	}
	return results
}

// rawConn returns the bytes of replies.
type rawConn struct {
	net.Conn
	in *bufio.Reader
}

func dialRaw(t *testing.T, addr string) *rawConn {
	c, err := net.Dial("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	return &rawConn{c, bufio.NewReader(c)}
}

func (c *rawConn) send(t *testing.T, call []string) {
	if _, err := c.Write(nodetest.Command(call...)); err != nil {
		t.Fatal(err)
	}
}

// receive leaves out the flag sanitize-payload, which Redis has and Valkey 9.1 lacks.
func (c *rawConn) receive(t *testing.T) string {
	c.SetReadDeadline(time.Now().Add(nodetest.Patience))
	frame, err := compat.ReadFrame(c.in)
	if err != nil {
		t.Fatal(err)
	}
	lines := strings.Split(string(frame), "\r\n")
	for i, line := range lines {
		if strings.HasPrefix(line, "user ") {
			lines[i] = strings.Replace(line, " sanitize-payload", "", 1)
			lines[i-1] = fmt.Sprint("$", len(lines[i]))
		}
	}
	text := strings.Join(lines, "\r\n")
	return strings.Replace(text, "*2\r\n$3\r\noff\r\n$16\r\nsanitize-payload", "*1\r\n$3\r\noff", 1)
}

func TestConfinedUserOfAnACLFile(t *testing.T) {
	t.Parallel()
	file := harness.WriteFile(t, t.TempDir(), "users.acl", "user cache on >secret ~* &* +@all db=1\n")
	web := ports.Cluster.Free(t)
	p := harness.StartNode(t, "--aclfile", file, "--http-listen", web)
	p.MustDo("FT.CREATE", "jobs", "SCHEMA", "name", "TEXT")
	p.MustDo("HSET", "job", "name", "hidden")
	checkConfined(t, p, web)
	p.MustDo("ACL", "SAVE")
	p.MustDo("ACL", "LOAD")
	p.Kill()
	p.Start()
	checkConfined(t, p, web)
}

func TestConfinedUserAtAnotherShard(t *testing.T) {
	t.Parallel()
	shards := shardtest.StartShards(t, harness.Binary, 1, 1, "--split-keys")
	home, web := shards.Home(), ports.Cluster.Free(t)
	home.MustDo("SHARD", "SPREAD", "1")
	home.MustDo("FT.CREATE", "jobs", "SCHEMA", "name", "TEXT")
	home.MustDo("HSET", "job", "name", "hidden")
	other := shards.Add(1, "--http-listen", web)
	shards.AwaitBalanced()
	other.MustDo("ACL", "SETUSER", "cache", "on", ">secret", "~*", "+@all", "db=1,2")
	p := &harness.Node{Process: other.Any()}
	checkConfined(t, p, web)

	near, far := shards.KeyOf(other, "near"), shards.KeyOf(home, "far")
	c := login(t, p, "cache", "secret")
	checkReplies(t, c, [][2]string{
		{"SELECT 1", "OK"},
		{"MSET " + near + " 1 " + far + " 2", "OK"},
		{"MGET " + near + " " + far, "[1 2]"},
		{"KEYS far*", far},
		{"FLUSHALL", deniedDatabase},
		{"FLUSHDB", "OK"},
		{"SELECT 2", "OK"},
		{"EVAL return(redis.call('select',0)) 0", "No permissions to access database"},
		{"MULTI", "OK"},
		{"SELECT 1", "QUEUED"},
		{"SET " + near + " 3", "QUEUED"},
	})
	home.MustDo("ACL", "SETUSER", "cache", "db=2")
	c.Do("EXEC") // SELECT is denied now, so SET runs in database 2
	checkReplies(t, login(t, p, "cache", "secret"), [][2]string{{"SELECT 2", "OK"}, {"GET " + near, "3"}})
}

// checkReplies makes calls, each of which comes with a part of its reply.
func checkReplies(t *testing.T, c *nodetest.Conn, steps [][2]string) {
	t.Helper()
	for _, step := range steps {
		reply, err := c.DoInTime(strings.Fields(step[0])...)
		if err != nil {
			reply = err
		}
		if !strings.Contains(fmt.Sprint(reply), step[1]) {
			t.Errorf("%s: %v, want %s", step[0], reply, step[1])
		}
	}
}

// checkConfined tries the ways to the data that Valkey does not have.
func checkConfined(t *testing.T, p *harness.Node, web string) {
	t.Helper()
	checkReplies(t, login(t, p, "cache", "secret"), [][2]string{
		{"FT.SEARCH jobs *", deniedDatabase},
		{"FT.DROPINDEX jobs DD", deniedDatabase},
		{"FT._LIST", deniedDatabase},
		{"JSON.GET job", deniedDatabase},
		{"VERSION job", deniedDatabase},
		{"CLUSTERSCAN 0", deniedDatabase},
		{"CLUSTER GETKEYSINSLOT 0 1", deniedDatabase},
		{"ONCE s 1 0 DEL job", deniedDatabase},
		{"SELECT 1", "OK"},
		{"FT.SEARCH jobs *", "No such index"},
		{"SESSION OPEN s", "0"},
		{"ONCE s 1 0 SET k v", "OK"},
		{"ONCE s 2 0 MOVE k 0", deniedDatabase},
		{"ONCE s 2 0 FLUSHALL", deniedDatabase},
		{"SESSION CLOSE s", "1"},
		{"SYNC", deniedDatabase},
		{"PSYNC ? -1", deniedDatabase},
		{"RAFT LOG 1 10", deniedDatabase},
	})
	for request, want := range map[string]int{
		"GET k?db=1": 200, "PUT k?db=1": 204, "GET ?db=1": 200,
		"GET job": 403, "PUT job": 403, "DELETE job": 403, "GET ?db=0": 403,
	} {
		method, path, _ := strings.Cut(request, " ")
		req, err := http.NewRequest(method, "http://cache:secret@"+web+"/db/"+path, nil)
		if err != nil {
			t.Fatal(err)
		}
		req.Close = true
		res, err := http.DefaultClient.Do(req)
		if err != nil {
			t.Fatal(err)
		}
		res.Body.Close()
		if res.StatusCode != want {
			t.Errorf("%s: %d, want %d", request, res.StatusCode, want)
		}
	}
}
