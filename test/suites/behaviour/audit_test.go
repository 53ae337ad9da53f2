package behaviour

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

	"redoubt/internal/command"
	"redoubt/test/nodetest"
)

type auditLine struct {
	Logger, User, Addr, Call, Outcome string
	Count                             int
}

// auditLines returns what all nodes have audited of a client.
func auditLines(d *deployment, c *client) (lines []string) {
	for _, p := range d.nodes() {
		for text := range strings.Lines(p.Output()) {
			var l auditLine
			if strings.Contains(text, `"`+c.LocalAddr().String()+`"`) && json.Unmarshal([]byte(text), &l) == nil &&
				l.Logger == "audit" {
				lines = append(lines, fmt.Sprintf("%s: %s: %s %d", l.User, l.Call, l.Outcome, l.Count))
			}
		}
	}
	return lines
}

func wantAudit(t *testing.T, d *deployment, c *client, want ...string) {
	t.Helper()
	defer func() {
		if got := auditLines(d, c); !slices.Equal(got, want) {
			t.Fatalf("audited:\n%s\nwant:\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
		}
	}()
	nodetest.Eventually(t, "the lines are written", func() bool { return len(auditLines(d, c)) >= len(want) })
}

// auditedAs returns the lines of a call of the user ann.
func auditedAs(call, outcome string) []string {
	return []string{"ann: " + call + ": intent 0", "ann: " + call + ": " + outcome + " 0"}
}

// dialUnaudited connects from an address that has no audit lines yet. The kernel may reuse an earlier client's port.
func dialUnaudited(t *testing.T, d *deployment) *client {
	for {
		if c := d.dial(t, 1); len(auditLines(d, c)) == 0 {
			return c
		}
	}
}

func dialAnn(t *testing.T, d *deployment) *client {
	c := dialUnaudited(t, d)
	c.must("AUTH", "ann", "hunter2")
	return c
}

func TestAudit(t *testing.T) {
	inShapes(t, func(t *testing.T, d *deployment) {
		d.dial(t, 0).must("ACL", "SETUSER", "ann", "on", ">hunter2", "~*", "+@all")
		d.configure(t, "loglevel", "nothing")
		d.run(t, "table", auditsCommandTable)
		d.run(t, "paths", auditsAllPaths)
		d.run(t, "denials", auditsDenials)
		for _, p := range d.nodes() {
			if strings.Contains(p.Output(), "hunter2") {
				t.Errorf("node %d has logged a password", p.ID)
			}
		}
	}, withFlags("--log-format=json"))
}

// unaudited has the dangerous commands that only inspect the node, set up a connection, or work on named keys.
const unaudited = ` acl|dryrun acl|getuser acl|list acl|log acl|users client|list client|no-evict
	cluster|count-failure-reports cluster|replicas cluster|slaves commandlog|get commandlog|len config|get hotkeys|get
	info keys lastsave latency|doctor latency|graph latency|histogram latency|history latency|latest module|list
	raft|backup raft|challenge raft|nodes raft|shard raft|status replconf restore restore-asking role shard|list
	slowlog|get slowlog|len sort sort_ro sentinel|ckquorum sentinel|get-master-addr-by-name sentinel|masters
	sentinel|is-master-down-by-addr sentinel|master sentinel|myid sentinel|pending-scripts sentinel|replicas
	sentinel|sentinels sentinel|slaves`

// auditsCommandTable calls each dangerous command. The arguments make most calls fail, so the shape survives.
func auditsCommandTable(t *testing.T, d *deployment) {
	table, err := command.NewTable()
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range d.dial(t, 0).must("ACL", "CAT", "dangerous").([]any) {
		spec := table.Named([]byte(name.(string)))
		if spec.Sub != nil || spec.Name == "SHARD CANCEL" && d.mover != nil {
			continue
		}
		call := strings.Fields(spec.Name)
		for len(call) < max(spec.Arity, 2-spec.Arity) && len(call) != spec.Arity {
			call = append(call, "-x")
		}
		c := dialAnn(t, d)
		_, err := c.Do(call...)
		switch {
		case slices.Contains(strings.Fields(unaudited), spec.FullName()), strings.HasSuffix(spec.Name, " HELP"):
			wantAudit(t, d, c)
		case spec.Name == "RAFT JOIN":
			wantAudit(t, d, c, "ann: RAFT JOIN: denied 1")
		case spec.Name == "CONFIG SET", spec.Name == "SENTINEL SET":
			shown := strings.Join(call[:len(call)-4], " ") + " -x (redacted) -x (redacted)"
			wantAudit(t, d, c, auditedAs(shown, "failed")...)
		case err != nil:
			wantAudit(t, d, c, auditedAs(strings.Join(call, " "), "failed")...)
		default:
			wantAudit(t, d, c, auditedAs(strings.Join(call, " "), "ok")...)
		}
		c.Close()
	}
}

// warmUp makes enough quick calls for an event loop to take the connection.
func warmUp(c *client, call ...string) {
	for range 40 {
		c.must(call...)
	}
}

func auditsAllPaths(t *testing.T, d *deployment) {
	key := d.key("k")
	c := dialAnn(t, d)
	warmUp(c, "SET", key, "v")
	c.must("FLUSHALL")
	c.wantError("ERR", "ACL", "SETUSER", "bob", "on", ">hunter2", "hunter2", "(~a +get)")
	c.must("CONFIG", "SET", "masterauth", "hunter2")
	c.wantError("ERR", "CONFIG", "SET", "TIMEOUT", "0", "masterauht", "hunter2")
	c.must("CONFIG", "SET", "audit-log", "yes")
	c.wantExec("[OK [1 0]]", []string{"ACL", "LOG", "RESET"}, []string{"EVAL", "return {1, 0}", "1", key})
	wantAudit(t, d, c, slices.Concat(
		auditedAs("FLUSHALL", "ok"),
		auditedAs(`ACL SETUSER bob on (redacted) (redacted) "(~a +get)"`, "failed"),
		auditedAs("CONFIG SET masterauth (redacted)", "ok"),
		auditedAs("CONFIG SET TIMEOUT 0 masterauht (redacted)", "failed"),
		auditedAs("CONFIG SET audit-log yes", "ok"),
		auditedAs("ACL LOG RESET", "ok"))...)

	if d.shape == shapeRouted || d.shape == shapeMoving {
		return // transactions and scripts cannot flush keys that are spread
	}
	dial := func() *client {
		c := dialAnn(t, d)
		if d.shape == shapeHome {
			c.must("SELECT", "1")
		}
		return c
	}
	c = dial()
	c.wantExec("[OK OK]", []string{"SET", key, "v"}, []string{"FLUSHDB"})
	wantAudit(t, d, c, auditedAs("FLUSHDB", "ok")...)

	script := []string{"EVAL", "redis.call('FLUSHDB') redis.call('FLUSHDB')", "1", key}
	c.must("SESSION", "OPEN", key)
	for _, call := range [][]string{append([]string{"ONCE", key, "1", "0"}, script...), script} {
		c = dial()
		warmUp(c, "SET", key, "v")
		c.must(call...)
		wantAudit(t, d, c, "ann: FLUSHDB: ok 2")
	}
}

func auditsDenials(t *testing.T, d *deployment) {
	d.dial(t, 0).must("ACL", "SETUSER", "eve", "on", "nopass", "+get", "+publish")
	c := dialUnaudited(t, d)
	c.must("AUTH", "eve", "any")
	c.wantError("NOPERM", "GET", d.key("hunter2"))
	c.wantError("NOPERM", "PUBLISH", "hunter2", "text")
	c.wantError("NOPERM", "FLUSHALL")
	c.wantError("WRONGPASS", "AUTH", "ann", "hunter22")
	c.wantError("WRONGPASS", "AUTH", "hunter2", "ann")
	wantAudit(t, d, c, "eve: GET: denied 1", "eve: PUBLISH: denied 1", "eve: FLUSHALL: denied 1",
		"ann: AUTH: denied 1", "(unknown user): AUTH: denied 1")
}

func TestAuditOfUncertainCall(t *testing.T) {
	inShapes(t, func(t *testing.T, d *deployment) {
		d.dial(t, 0).must("ACL", "SETUSER", "ann", "on", ">hunter2", "+@all")
		c := dialAnn(t, d)
		for _, p := range d.cluster.Followers() {
			p.Kill()
		}
		c.post("FLUSHALL")
		want := auditedAs("FLUSHALL", "unknown")
		wantAudit(t, d, c, want[0])
		wantAudit(t, d, c, want...)
		wantSlowWait(t, d.node(0), "FLUSHALL", "leader")
	}, withFlags("--log-format=json", "--request-timeout=5s"), only("the client's node must survive", shapeLeader))
}
