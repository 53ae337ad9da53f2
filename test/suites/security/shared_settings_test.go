//go:build e2e

package security_test

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	"redoubt/test/internal/harness"
	"redoubt/test/nodetest"
	"redoubt/test/ports"
)

func awaitSetting(t *testing.T, p *harness.Node, name, want string) {
	t.Helper()
	nodetest.Eventually(t, name+" is "+want, func() bool {
		got, _ := p.Do("CONFIG", "GET", name)
		return fmt.Sprint(got) == fmt.Sprintf("[%s %s]", name, want)
	})
}

// restartAdding kills the node and starts it with additional flags, which replace earlier ones.
func restartAdding(p *harness.Node, flags ...string) {
	p.Kill()
	p.Args = slices.Concat(p.Args, flags)
	p.Start()
}

// awaitFirstRecord waits until a new cluster has recorded its startup values. Only later changes of them are edits.
func awaitFirstRecord(t *testing.T, do func(words ...string) (any, error)) {
	t.Helper()
	nodetest.Eventually(t, "the first values are recorded", func() bool {
		entries, _ := do("RAFT", "LOG", "1", "1000")
		return strings.Contains(fmt.Sprint(entries), "NODE|STARTUP")
	})
}

// mustRepeat sends an idempotent command until it succeeds.
func mustRepeat(t *testing.T, p *harness.Node, words ...string) {
	t.Helper()
	nodetest.Eventually(t, strings.Join(words, " "), func() bool {
		_, err := p.Do(words...)
		return err == nil
	})
}

// The class A does not include n, although CONFIG GET hides n behind it.
func TestConfiguredEventsKeepNew(t *testing.T) {
	t.Parallel()
	file := harness.WriteFile(t, t.TempDir(), "redoubt.conf", "notify-keyspace-events KEAn\n")
	p := harness.StartNode(t, "--config", file)
	awaitSetting(t, p, "notify-keyspace-events", "AKE")
	subscriber := harness.Dial(t, p.Addr)
	harness.DoAll(t, subscriber, []string{"SUBSCRIBE", "__keyevent@0__:new"})
	p.MustDo("SET", "k", "v")
	if got, err := subscriber.Receive(); fmt.Sprint(got) != "[message __keyevent@0__:new k]" {
		t.Errorf("the subscriber gets %v: %v", got, err)
	}
}

// TestFlagsCountWhenAllNodesAgree follows the flags of a node that joins, leads, and is then matched by the other node.
func TestFlagsCountWhenAllNodesAgree(t *testing.T) {
	t.Parallel()
	file := harness.WriteFile(t, t.TempDir(), "redoubt.conf", "notify-keyspace-events KEA\nset-max-intset-entries 7\n")
	flags := []string{
		"--maxmemory", "2mb", "--maxmemory-policy", "allkeys-lru", "--appendfsync", "everysec", "--config", file,
	}
	first := harness.NewMember(t, 1)
	first.Start()
	mustRepeat(t, first, "CONFIG", "SET", "set-max-intset-entries", "512") // the default
	awaitFirstRecord(t, first.Do)
	second := harness.NewMember(t, 2, first.Addr)
	second.Args = append(second.Args, flags...)
	second.Start()
	for _, name := range []string{"maxmemory", "appendfsync", "notify-keyspace-events"} {
		second.AwaitOutput(fmt.Sprintf(`"other_node": 1, "differs_in": %q`, name))
	}
	first.AwaitVoters(1, 2)
	nodetest.Eventually(t, "the second node leads", func() bool {
		_, _ = first.Do("RAFT", "TRANSFER", "2")
		return second.RaftField("role") == "leader"
	})
	mustRepeat(t, second, "SET", "k", "v")
	awaitSetting(t, second, "maxmemory", "0")

	restartAdding(first, flags...)
	awaitSetting(t, second, "maxmemory", "2097152")
	awaitSetting(t, second, "maxmemory-policy", "allkeys-lru")
	awaitSetting(t, second, "appendfsync", "everysec")
	awaitSetting(t, second, "notify-keyspace-events", "AKE")
	awaitSetting(t, second, "set-max-intset-entries", "7")

	restartAdding(second, "--appendfsync", "always", "--maxmemory", "0")
	nodetest.Eventually(t, "the node names its edits", func() bool {
		log := second.LastOutput()
		return strings.Contains(log, `"differs_in": "appendfsync"`) &&
			strings.Contains(log, `"differs_in": "maxmemory"`)
	})
	awaitSetting(t, second, "maxmemory", "2097152")
	log := second.LastOutput()
	if strings.Contains(log, "maxmemory-policy") || strings.Contains(log, "lfu-log-factor") {
		t.Errorf("a warning about a flag that is in effect or absent:\n%s", log)
	}
}

// mustDemandPassword fails the test if the node executes a command for a client without a password.
func mustDemandPassword(t *testing.T, p *harness.Node) {
	t.Helper()
	nodetest.Eventually(t, "the node demands a password", func() bool {
		reply, err := p.Do("GET", "k")
		if err == nil {
			t.Fatalf("node %d answers %v without a password", p.ID, reply)
		}
		return strings.HasPrefix(err.Error(), "NOAUTH")
	})
}

func awaitLogin(t *testing.T, p *harness.Node, user, password string) {
	t.Helper()
	mustRepeat(t, p, "AUTH", user, password)
}

// TestPasswordThatIsGivenLater gives a password to a cluster that has users, first at a node that has joined.
func TestPasswordThatIsGivenLater(t *testing.T) {
	t.Parallel()
	first := harness.NewMember(t, 1)
	first.Start()
	mustRepeat(t, first, "ACL", "SETUSER", "prometheus", "on", ">scrape", "+info")
	awaitFirstRecord(t, first.Do)
	web, sentinel := ports.Cluster.Free(t), ports.Cluster.Free(t)
	second := harness.NewMember(t, 2, first.Addr)
	second.Args = append(second.Args, "--requirepass", "own", "--http-listen", web, "--sentinel-port",
		sentinel[strings.LastIndex(sentinel, ":")+1:])
	second.Start()
	mustDemandPassword(t, second)
	second.AwaitOutput("the cluster that it has joined has no password")
	awaitLogin(t, second, "default", "own")
	nodetest.Eventually(t, "the Sentinel port demands a password", func() bool {
		_, err := nodetest.Do(sentinel, nodetest.Patience, "SENTINEL", "MASTERS")
		return strings.HasPrefix(fmt.Sprint(err), "NOAUTH")
	})
	nodetest.Eventually(t, "HTTP demands a password", func() bool {
		page, err := http.Get("http://" + web + "/metrics")
		return err == nil && page.Body.Close() == nil && page.StatusCode == http.StatusUnauthorized
	})
	mustRepeat(t, first, "SET", "k", "v")

	for range 2 { // the second time, a command has removed the password
		restartAdding(first, "--requirepass", "sesame")
		mustDemandPassword(t, first)
		nodetest.Eventually(t, "the other node demands a password", func() bool {
			_, err := second.Do("GET", "k")
			return strings.HasPrefix(fmt.Sprint(err), "NOAUTH")
		})
		awaitLogin(t, second, "default", "sesame")
		awaitLogin(t, second, "prometheus", "scrape")
		admin := login(t, first, "default", "sesame")
		nodetest.Eventually(t, "the password is removed", func() bool {
			_, err := admin.Do("CONFIG", "SET", "requirepass", "")
			return err == nil
		})
		mustRepeat(t, first, "GET", "k")
		mustRepeat(t, second, "GET", "k")
	}
}

// TestACLFileThatIsGivenLater: the file protects an open cluster, and never keeps it open.
func TestACLFileThatIsGivenLater(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	p := harness.NewMember(t, 1)
	p.Args = append(p.Args, "--requirepass", "sesame", "--aclfile",
		harness.WriteFile(t, dir, "open.acl", "user default on nopass ~* +@all\nuser old on >secret\n"))
	p.Start()
	mustDemandPassword(t, p)
	if _, err := login(t, p, "default", "sesame").DoInTime("CONFIG", "SET", "requirepass", ""); err != nil {
		t.Fatal(err)
	}
	awaitFirstRecord(t, p.Do)
	restartAdding(p, "--aclfile",
		harness.WriteFile(t, dir, "closed.acl", "user default off\nuser admin on >root ~* +@all\nuser old on >other\n"))
	mustDemandPassword(t, p)
	awaitLogin(t, p, "admin", "root")
	awaitLogin(t, p, "old", "other")
	restartAdding(p)
	p.AwaitOutput("requirepass has no effect: the default user of the cluster is off")
}

// TestEditedUsers rolls out a new password and ACL file, while commands have changed other users.
func TestEditedUsers(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	const kept = "user kept on >file +ping\n"
	before := harness.WriteFile(t, dir, "before.acl", kept+"user former on >pw +ping\nuser moved on >first +ping\n")
	after := harness.WriteFile(t, dir, "after.acl", kept+"user moved on >second +ping\n")
	c := harness.StartCluster(t, "--requirepass", "old-sesame", "--aclfile", before)
	awaitLogin(t, c[0], "default", "old-sesame")
	admin := login(t, c[0], "default", "old-sesame")
	for _, name := range []string{"kept", "added"} {
		nodetest.Eventually(t, "a command sets a user", func() bool {
			_, err := admin.Do("ACL", "SETUSER", name, "reset", "on", ">command")
			return err == nil
		})
	}
	awaitFirstRecord(t, admin.Do)
	for _, p := range c {
		awaitLogin(t, p, "former", "pw")
		restartAdding(p, "--requirepass", "new-sesame", "--aclfile", after)
		if p != c[2] {
			p.AwaitOutput(`"differs_in": "user former"`)
			p.AwaitOutput(`"differs_in": "requirepass"`)
		}
	}
	for _, p := range c {
		awaitLogin(t, p, "default", "new-sesame")
		awaitLogin(t, p, "moved", "second")
		awaitLogin(t, p, "kept", "command")
		awaitLogin(t, p, "added", "command")
		harness.WantRefusal(t, "WRONGPASS")(p.Do("AUTH", "former", "pw"))
		harness.WantRefusal(t, "WRONGPASS")(p.Do("AUTH", "old-sesame"))
		if log := p.Output(); strings.Contains(log, "sesame") || strings.Contains(log, "requirepass has no effect") {
			t.Errorf("a password or a false warning:\n%s", log)
		}
	}
}
