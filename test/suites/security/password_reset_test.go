//go:build e2e

package security_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"redoubt/internal/operator/credential"
	"redoubt/test/certs"
	"redoubt/test/internal/harness"
	"redoubt/test/nodetest"
	"redoubt/test/ports"
)

func mustFailWith(t *testing.T, want string, args ...string) {
	t.Helper()
	if out, err := harness.Run(args...); err == nil || !strings.Contains(out, want) {
		t.Errorf("%q: %v, and %q is wanted in %s", args, err, want, out)
	}
}

func TestPasswordIsResetBySecret(t *testing.T) {
	t.Parallel()
	secret := "--cluster-secret-file=" + secretFile(t, clusterSecret)
	p := harness.StartNode(t, secret, "--requirepass", "lost", "--max-cluster-version", "3")
	addr := "--addr=" + p.Addr
	harness.MustRun(t, "call", addr, secret, "--password=stale", "ACL", "SETUSER", "default", "off", "-@admin", "-set")
	harness.MustRun(t, "status", addr, secret)
	mustFailWith(t, "--reset-password", "reset-password", addr, "--requirepass=new", "--cluster-secret-file",
		secretFile(t, nextSecret))
	mustFailWith(t, "WRONGPASS", "call", addr, secret, "--user=nobody", "--password=x", "PING")
	mustFailWith(t, "REDOUBT_REQUIREPASS", "reset-password", addr, secret)

	conn := dialRedigo(t, p)
	if err := credential.Prove(conn, parseSecret(t, nextSecret)); err == nil {
		t.Error("another secret is accepted")
	}
	harness.WantRefusal(t, "NOAUTH")(conn.Do("PING"))
	if err := credential.Prove(conn, parseSecret(t, clusterSecret)); err != nil {
		t.Fatal(err)
	}
	ensure := func(password string, want bool) {
		t.Helper()
		if changed, err := credential.EnsurePassword(conn, password); err != nil || changed != want {
			t.Fatalf("%s: changed %v, %v", password, changed, err)
		}
	}
	ensure("new", false) // the user is off
	harness.MustRun(t, "reset-password", addr, secret, "--requirepass=new")
	awaitLogin(t, p, "default", "new")
	harness.WantRefusal(t, "WRONGPASS")(p.Do("AUTH", "lost"))
	ensure("new", false)
	ensure("newer", true)

	_ = conn.Send("MULTI")
	_ = conn.Send("SET", "k", "v")
	if replies, err := conn.Do("EXEC"); err != nil || replies.([]any)[0] != "OK" {
		t.Errorf("the transaction of an administrator: %v, %v", replies, err)
	}
	if _, err := conn.Do("AUTH", "newer"); err != nil {
		t.Fatal(err)
	}
	harness.WantRefusal(t, "NOPERM")(conn.Do("SET", "k", "v"))
}

func TestPasswordIsResetAtTheStart(t *testing.T) {
	t.Parallel()
	p := harness.StartNode(t)
	p.MustDo("ACL", "SETUSER", "default", "off", ">lost")
	mustFailWith(t, "needs the new password", "check-config", "--reset-password")
	restartAdding(p, "--reset-password", "--requirepass", "new")
	p.AwaitOutput("was reset")
	awaitLogin(t, p, "default", "new")
	harness.WantRefusal(t, "WRONGPASS")(p.Do("AUTH", "lost"))
}

func TestCommandsFindTheirNode(t *testing.T) {
	t.Parallel()
	ca := certs.NewCA(t, "clients")
	pair := ca.Issue("server", time.Now().Add(time.Hour))
	settings := []string{
		"--requirepass=pw", "--tls-listen", ports.Cluster.Free(t), "--tls-cert-file", pair.Cert,
		"--tls-key-file", pair.Key,
		"--tls-auth-clients=no",
	}
	p := harness.StartNode(t, settings...)
	for _, listen := range []string{p.Addr, ""} {
		with := func(args ...string) []string { return slices.Concat(settings, []string{"--listen=" + listen}, args) }
		nodetest.Eventually(t, "status finds the node", func() bool {
			_, err := harness.Run(with("status")...)
			return err == nil
		})
		harness.MustRun(t, with("call", "RPUSH", "list"+listen, "a,b", "--help")...)
		if out := harness.MustRun(t, with("call", "LRANGE", "list"+listen, "0", "-1")...); out != "a,b\n--help\n" {
			t.Errorf("LRANGE prints %q", out)
		}
		mustFailWith(t, "RESP2", with("call", "HELLO", "3")...)
		mustFailWith(t, "WRONGTYPE", with("call", "GET", "list"+listen)...)
		mustFailWith(t, "NOAUTH", with("call", "--addr", p.Addr, "PING")...)
		harness.MustRun(t, with("backup", "--out", t.TempDir()+"/backup")...)
	}
}
