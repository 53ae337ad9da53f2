//go:build e2e

package security_test

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"redoubt/test/internal/harness"
	"redoubt/test/nodetest"
)

// login connects to a node as a user.
func login(t *testing.T, p *harness.Node, user, password string) *nodetest.Conn {
	t.Helper()
	c, err := nodetest.Dial(p.Addr)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	if _, err := c.Do("AUTH", user, password); err != nil {
		t.Fatalf("node %d: AUTH %s: %v", p.ID, user, err)
	}
	return c
}

// TestUsersAreThoseOfTheCluster changes users through one node: the change holds on all nodes at once, and
// still after kills and snapshots.
func TestUsersAreThoseOfTheCluster(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t)
	c.Leader(t)
	for round := range 5 {
		name := fmt.Sprint("user", round)
		c[round%3].MustDo("ACL", "SETUSER", name, "on", ">secret", "~own:*", "+@read", "+@write")
		for _, p := range c {
			client := login(t, p, name, "secret")
			if _, err := client.Do("SET", "own:x", "1"); err != nil {
				t.Errorf("node %d: a call that is allowed: %v", p.ID, err)
			}
			if _, err := client.Do("SET", "other", "1"); err == nil || !strings.HasPrefix(err.Error(), "NOPERM") {
				t.Errorf("node %d: a call that is not allowed: %v", p.ID, err)
			}
		}
		c[(round+1)%3].MustDo("ACL", "SETUSER", name, "resetpass", ">other")
		for _, p := range c {
			stale, err := nodetest.Dial(p.Addr)
			if err != nil {
				t.Fatal(err)
			}
			if _, err := stale.Do("AUTH", name, "secret"); err == nil {
				t.Errorf("node %d accepts a removed password", p.ID)
			}
			stale.Close()
			login(t, p, name, "other")
		}
	}
	want := fmt.Sprint(c[0].MustDo("ACL", "LIST"))
	c[1].MustDo("RAFT", "SNAPSHOT")
	for _, p := range c {
		p.Kill()
	}
	for _, p := range c {
		p.Start()
	}
	for _, p := range c {
		if got := fmt.Sprint(p.MustDo("ACL", "LIST")); got != want {
			t.Errorf("node %d after a kill has %s, want %s", p.ID, got, want)
		}
	}
	if log := fmt.Sprint(c[0].MustDo("RAFT", "LOG", "1", "1000000")); strings.Contains(log, "secret") {
		t.Error("a password is in the log")
	}
	c.AwaitAgreement(t)
}

// TestTransactionsGoOnAsAnotherUser switches users within a transaction. On every node a script is checked
// against the rules of the user at that point of the transaction, and denied commands are in ACL LOG.
func TestTransactionsGoOnAsAnotherUser(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t)
	c.Leader(t)
	c[0].MustDo("ACL", "SETUSER", "low", "on", ">secret", "~own:*", "+@all")
	c[0].MustDo("ACL", "SETUSER", "high", "on", ">secret", "~*", "+@all")
	set := func(key string) []string {
		return []string{
			"EVAL", "local r = redis.pcall('set', '" + key + "', 'x'); return r.err and 'denied' or 'done'", "0",
		}
	}
	auth := func(user string) []string { return []string{"AUTH", user, "secret"} }
	for _, p := range c {
		client := login(t, p, "high", "secret")
		reply, err := client.Transaction(set("other"), auth("low"), set("forbidden"), set("own:x"),
			[]string{"ACL", "WHOAMI"}, auth("high"), set("last"))
		if got := fmt.Sprint(reply); err != nil || got != "[done OK denied done low OK done]" {
			t.Errorf("node %d answers %s, %v", p.ID, got, err)
		}
		_, err = client.Transaction([]string{"ACL", "SETUSER", "low", "-eval"}, auth("low"), set("own:y"), auth("high"),
			[]string{"ACL", "SETUSER", "low", "+eval"})
		if err == nil || !strings.HasPrefix(err.Error(), "NOPERM ACLs rules changed") {
			t.Errorf("node %d, after a change of rules: %v", p.ID, err)
		}
		if found := fmt.Sprint(p.MustDo("EXISTS", "other", "own:x", "last"),
			p.MustDo("EXISTS", "forbidden", "own:y")); found != "3 0" {
			t.Errorf("node %d: %s allowed and forbidden keys exist, want 3 0", p.ID, found)
		}
		log := fmt.Sprint(p.MustDo("ACL", "LOG"))
		for _, want := range []string{
			"context lua object forbidden username low", "context multi object eval username low",
		} {
			if !strings.Contains(log, want) {
				t.Errorf("node %d: ACL LOG has no %q: %s", p.ID, want, log)
			}
		}
		p.MustDo("DEL", "other", "own:x", "last")
	}
	c.AwaitAgreement(t)
}

// TestNodeThatLagsObeysNewRules stops a node, sends it calls, and then changes the ACL rules through another
// node. The stopped node must not execute the calls that the new rules forbid.
func TestNodeThatLagsObeysNewRules(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t)
	other := c.Leader(t)
	lagging := c.Others(other)[0]
	calls := [][]string{{"SET", "key", "x"}, {"GET", "secret"}, {"PUBLISH", "channel", "x"}, {"CONFIG", "GET", "port"},
		{"EVAL", "return redis.call('set', 'key', 'x')", "0"}}
	other.MustDo("SET", "secret", "hidden")
	for round, rules := range [][]string{
		{"DELUSER", "late"}, {"SETUSER", "late", "-@all"}, {"SETUSER", "late", "-@all", "+get", "+set", "resetkeys"},
	} {
		other.MustDo("ACL", "SETUSER", "late", "reset", "on", "nopass", "~*", "&*", "+@all")
		for first := range calls {
			client := login(t, lagging, "late", "")
			lagging.Suspend()
			for i := range calls {
				if err := client.Send(calls[(first+i)%len(calls)]...); err != nil {
					t.Fatal(err)
				}
			}
			other.MustDo(append([]string{"ACL"}, rules...)...)
			lagging.Signal(syscall.SIGCONT)
			for i := range calls {
				reply, err := client.Receive()
				if err == nil {
					t.Errorf("round %d: %q was executed after ACL %q: %v",
						round, calls[(first+i)%len(calls)], rules, reply)
				}
			}
			if found := fmt.Sprint(other.MustDo("EXISTS", "key")); found != "0" {
				t.Fatalf("round %d: a write was executed after ACL %q", round, rules)
			}
			other.MustDo("ACL", "SETUSER", "late", "reset", "on", "nopass", "~*", "&*", "+@all")
		}
	}
	c.AwaitAgreement(t)
}

// TestStrangers checks that no node executes anything for clients that have not authenticated, requests to
// join included.
func TestStrangers(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, "--requirepass", "sesame")
	for _, p := range c {
		nodetest.Eventually(t, "the password holds", func() bool {
			_, err := p.Do("GET", "x")
			return err != nil && strings.HasPrefix(err.Error(), "NOAUTH")
		})
		for _, call := range [][]string{
			{"SHUTDOWN"}, {"RAFT", "STATUS"}, {"RAFT", "REMOVE", "1"}, {"CONFIG", "SET", "requirepass", ""},
			{"ACL", "SETUSER", "default", "nopass"}, {"EVAL", "return 1", "0"}, {"MULTI"}, {"SUBSCRIBE", "x"},
			{"DEBUG", "SLEEP", "1"},
			{"CLIENT", "KILL", "TYPE", "normal"}, {"RAFT", "JOIN", "127.0.0.1:1", "127.0.0.1:2", "1", "1"},
			{"FLUSHALL"},
		} {
			if reply, err := p.Do(call...); err == nil || !strings.HasPrefix(err.Error(), "NOAUTH") {
				t.Errorf("node %d answers %q with %v, %v", p.ID, call, reply, err)
			}
		}
		if _, err := login(t, p, "default", "sesame").Do("SET", "x", "1"); err != nil {
			t.Errorf("node %d with the password: %v", p.ID, err)
		}
	}
	for _, size := range []string{"*11\r\n", "*2\r\n$3\r\nGET\r\n$16385\r\n", "*1000000\r\n"} {
		stranger, err := nodetest.Dial(c[0].Addr)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := stranger.Write([]byte(size)); err != nil {
			t.Fatal(err)
		}
		if _, err := stranger.Receive(); err == nil || !strings.Contains(err.Error(), "unauthenticated") {
			t.Errorf("%q without authentication: %v", size, err)
		}
		stranger.Close()
	}
}

// TestUsersOfTheFileHoldFromTheStart: the file gives a new cluster its users, and changes no others.
func TestUsersOfTheFileHoldFromTheStart(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "users.acl")
	write := func(text string) {
		t.Helper()
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	write("user default on >root ~* &* +@all\nuser low on >secret ~own:* +@all\n")
	c := harness.StartCluster(t, "--aclfile", file)
	refused := func(p *harness.Node, code string, words ...string) {
		t.Helper()
		if reply, err := p.Do(words...); err == nil || !strings.HasPrefix(err.Error(), code) {
			t.Errorf("node %d answers %q with %v, %v", p.ID, words, reply, err)
		}
	}
	for _, p := range c {
		refused(p, "NOAUTH", "GET", "x")
	}
	nodetest.Eventually(t, "the cluster has the users", func() bool {
		reply, err := login(t, c[0], "default", "root").Do("ACL", "USERS")
		return err == nil && fmt.Sprint(reply) == "[default low]"
	})
	if _, err := login(t, c[1], "low", "secret").Do("SET", "other", "1"); err == nil ||
		!strings.HasPrefix(err.Error(), "NOPERM") {
		t.Errorf("a call that is not allowed: %v", err)
	}
	if _, err := login(t, c[1], "default", "root").Do("ACL", "DELUSER", "low"); err != nil {
		t.Fatal(err)
	}
	c[2].Kill()
	write("user default on >root ~* &* +nosuch\n")
	c[2].Start()
	if reply, err := login(t, c[2], "default", "root").Do("ACL", "USERS"); err != nil ||
		fmt.Sprint(reply) != "[default]" {
		t.Errorf("after a restart with another file: %v %v", reply, err)
	}
}

// TestTransactionLogsInAsItsNewUser changes users within a transaction: a later AUTH or HELLO in the same
// transaction sees the changed users.
func TestTransactionLogsInAsItsNewUser(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t)
	c.Leader(t)
	user := func(rules ...string) []string { return append([]string{"ACL", "SETUSER", "made"}, rules...) }
	auth, who := []string{"AUTH", "made", "secret"}, []string{"ACL", "WHOAMI"}
	own, other := []string{"SET", "own:x", "1"}, []string{"SET", "other", "1"}
	const keys, pass = "-NOPERM ACLs rules changed", "-WRONGPASS"
	for i, step := range []struct {
		before []string // rules of the user before the transaction; nil: no such user
		calls  [][]string
		want   []string // parts of the replies, in this order
	}{
		{nil, [][]string{user("on", ">secret", "~own:*", "+@all"), auth, own, other, who},
			[]string{"OK", "OK", "OK", keys, "made"}},
		{nil, [][]string{
			user("on", ">secret", "~own:*", "+@all"), {"HELLO", "2", "AUTH", "made", "secret"}, other, who,
		}, []string{"OK", "server", keys, "made"}},
		{nil, [][]string{user("on", ">secret", "~own:*", "+@all"), {"AUTH", "made", "wrong"}, other, who},
			[]string{"OK", pass, "OK", "default"}},
		{nil, [][]string{auth, user("on", ">secret"), who}, []string{pass, "OK", "default"}},
		{[]string{"on", ">secret", "~own:*", "+@all"}, [][]string{user("<secret"), auth, other},
			[]string{"OK", pass, "OK"}},
		{[]string{"on", ">secret", "~own:*", "+@all"}, [][]string{user("nonsense"), auth, other, own},
			[]string{"-ERR Error in ACL SETUSER", "OK", keys, "OK"}},
		{[]string{"on", ">secret", "~own:*", "+@all"}, [][]string{{"ACL", "DELUSER", "made"}, auth, other},
			[]string{":1", pass, "OK"}},
	} {
		p := c[i%len(c)]
		p.MustDo("ACL", "DELUSER", "made")
		if step.before != nil {
			p.MustDo(user(step.before...)...)
		}
		rest := executed(t, p, step.calls)
		for _, want := range step.want {
			_, after, found := strings.Cut(rest, want)
			if !found {
				t.Errorf("step %d: no %q in %q", i, want, rest)
			}
			rest = after
		}
	}
	c.AwaitAgreement(t)
}

// executed returns the raw reply to the EXEC of a transaction.
func executed(t *testing.T, p *harness.Node, calls [][]string) string {
	t.Helper()
	client, err := nodetest.Dial(p.Addr)
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	text := nodetest.Command("MULTI")
	for _, call := range append(calls, []string{"EXEC"}, []string{"QUIT"}) {
		text = append(text, nodetest.Command(call...)...)
	}
	if _, err := client.Write(text); err != nil {
		t.Fatal(err)
	}
	answer, err := io.ReadAll(client)
	if err != nil {
		t.Fatal(err)
	}
	_, exec, _ := strings.Cut(string(answer), fmt.Sprintf("*%d\r\n", len(calls)))
	return strings.TrimSuffix(exec, "+OK\r\n")
}
