package shards_test

import (
	"net"
	"regexp"
	"testing"
	"time"

	"github.com/gomodule/redigo/redis"

	"redoubt/test/certs"
	"redoubt/test/internal/harness"
	"redoubt/test/internal/scenario"
	"redoubt/test/nodetest"
	"redoubt/test/shardtest"
)

func TestCertificateLoginIsRouted(t *testing.T) { scenario.Run(t, testCertificateLoginIsRouted) }

func testCertificateLoginIsRouted(t *testing.T) {
	ca := certs.NewCA(t, "ca")
	expiry := time.Now().Add(time.Hour)
	pair := ca.Issue("node", expiry)
	c := shardtest.NewShards(t, "", "--peer-tls=require", "--peer-tls-cert-file="+pair.Cert,
		"--peer-tls-key-file="+pair.Key, "--peer-tls-ca-cert-file="+ca.File)
	secure := shardtest.FreeAddr(t)
	home := c.Found(1, "--sharding")
	second := c.Add(1, "--tls-listen="+secure, "--tls-auth-clients-user=cn", "--tls-cert-file="+pair.Cert,
		"--tls-key-file="+pair.Key, "--tls-ca-cert-file="+ca.File)
	c.AwaitBalanced()
	allowed, other := c.KeyOf(home, "allowed"), c.KeyOf(home, "other")
	home.MustDo("ACL", "SETUSER", "alice", "on", "~"+allowed, "+@all")

	dial := func(_, addr string) (net.Conn, error) { return nodetest.DialTCP(t.Context(), addr, time.Minute) }
	conn, err := redis.Dial("tcp", secure, redis.DialNetDial(dial), redis.DialUseTLS(true),
		redis.DialTLSConfig(ca.Client(ca.Issue("alice", expiry))))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	const script = "return redis.call('SET', ARGV[1], 1)" // only the home can check this key
	if _, err := conn.Do("EVAL", script, 1, allowed, allowed); err != nil {
		t.Fatal(err)
	}
	home.MustDo("ACL", "SETUSER", "bob")
	harness.WantRefusal(t, "ACL failure in script")(conn.Do("EVAL", script, 1, allowed, other))
	if _, err := conn.Do("FLUSHALL"); err != nil {
		t.Fatal(err)
	}
	audited := regexp.MustCompile(`"alice".*FLUSHALL`)
	nodetest.Eventually(t, "the audit log names the user", func() bool {
		return audited.MatchString(second.Nodes[0].Output())
	})
}
