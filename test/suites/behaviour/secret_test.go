package behaviour

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/gomodule/redigo/redis"

	"redoubt/internal/operator/credential"
	"redoubt/test/internal/scenario"
	"redoubt/test/nodetest"
	"redoubt/wire"
)

func TestForgottenSecretEndsLogins(t *testing.T) {
	for _, s := range []shape{shapeFollower, shapeRouted} {
		t.Run(string(s), func(t *testing.T) {
			scenario.Run(t, func(t *testing.T) { testForgottenSecret(t, s) })
		})
	}
}

func (c *client) prove(t *testing.T, secret string) *client {
	t.Helper()
	secrets, err := wire.ParseSecrets(secret)
	if err == nil {
		err = credential.Prove(redis.NewConn(c.Conn.Conn, 0, 0), secrets)
	}
	if err != nil {
		t.Fatal(err)
	}
	return c
}

func testForgottenSecret(t *testing.T, s shape) {
	const former, next = "the secret that is replaced", "the secret that comes after it"
	file := filepath.Join(t.TempDir(), "secret")
	write := func(text string) {
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	write(former + "\n" + next)
	d := deploy(t, s, []string{"--request-timeout=5s", "--secret-rollover", "--cluster-secret-file", file})
	if s == shapeFollower { // the clients log in at another node, and return
		d.node(0).Machine().Disk().Hang()
		nodetest.Eventually(t, "the node relays", func() bool {
			d.cluster.Leader().MustDo("INCR", "missed")
			time.Sleep(time.Second)
			return isRelaying(d.node(0))
		})
	}
	logIn := func(secret string) *client { return d.dial(t, 0).prove(t, secret) }
	ended := []*client{logIn(former), logIn(former), logIn(former)}
	kept := []*client{d.dial(t, 0), logIn(next), logIn(former).prove(t, next), logIn(former)}
	kept[3].must("AUTH", "default", "any")
	jobs := d.key("jobs")
	ended[1].must("SUBSCRIBE", "news")
	for _, c := range append(kept, ended[2]) {
		c.post("BLPOP", jobs, "0")
	}
	if s == shapeFollower {
		d.node(0).Machine().Disk().Repair()
		nodetest.Eventually(t, "the node has taken its clients back", func() bool {
			return infoField(d.node(0).MustDo("INFO"), "blocked_clients") == "5"
		})
	}
	ended[0].must("PING")

	write(next)
	for i, c := range ended {
		if reply, err := c.Receive(); !errors.Is(err, io.EOF) {
			t.Fatalf("client %d: %v, %v", i, reply, err)
		}
	}
	nodetest.Eventually(t, "only the other clients wait", func() bool {
		return slices.Max(d.infoNumbers(t, "clients", "blocked_clients")) == len(kept)
	})
	d.dial(t, 0).must("RPUSH", jobs, "job", "job", "job", "job")
	for _, c := range kept {
		c.wantNext("[" + jobs + " job]")
	}
}
