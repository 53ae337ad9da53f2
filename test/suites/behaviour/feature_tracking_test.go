package behaviour

import (
	"fmt"
	"net"
	"strings"
	"syscall"
	"testing"
)

var trackingCases = []featureCase{
	{"keys", changesInvalidate}, {"redirect", invalidationsAreRedirected}, {"prefixes", prefixesInvalidate},
}

// awaitInvalidation reads until a key is invalidated. Only a move may invalidate all keys instead.
func (d *deployment) awaitInvalidation(c *client, key string) {
	c.t.Helper()
	frame := c.nextFrame()
	all := strings.HasSuffix(frame, "_\r\n") || strings.HasSuffix(frame, "-1\r\n")
	covers := strings.HasSuffix(frame, "\n"+key+"\r\n") || all && d.shape == shapeMoving
	if !strings.Contains(frame, "invalidate\r\n") || !covers {
		c.t.Fatalf("received %q, want the invalidation of %s", frame, key)
	}
}

func changesInvalidate(t *testing.T, d *deployment) {
	key := d.key("cached")
	for i, change := range [][]string{
		{"SET", key, "2"}, {"DEL", key}, {"PEXPIRE", key, "1"}, {"RENAME", key, d.key("renamed")},
		{"EVAL", "redis.call('incr', KEYS[1])", "1", key},
	} {
		cache, writer := d.dial(t, i), d.dial(t, i+1)
		writer.must("SET", key, "1")
		cache.must("HELLO", "3")
		cache.must("CLIENT", "TRACKING", "ON")
		cache.want(1, "GET", key)
		writer.must(change...)
		d.awaitInvalidation(cache, key)
		cache.Close()
	}
}

func invalidationsAreRedirected(t *testing.T, d *deployment) {
	cache := d.dial(t, 1)
	listener := d.dial(t, 1)
	writer := d.dial(t, 2)
	id := fmt.Sprint(listener.must("CLIENT", "ID"))
	listener.must("SUBSCRIBE", "__redis__:invalidate")
	cache.must("CLIENT", "TRACKING", "ON", "REDIRECT", id, "OPTIN")
	cache.mustAll([]string{"GET", d.key("uncached")}, []string{"CLIENT", "CACHING", "YES"},
		[]string{"GET", d.key("cached")})
	d.awaitMove(t)
	writer.must("SET", d.key("uncached"), "1")
	writer.must("SET", d.key("cached"), "1")
	d.awaitInvalidation(listener, d.key("cached"))
}

func prefixesInvalidate(t *testing.T, d *deployment) {
	_, cache, writer := d.trio(t)
	defer cache.Close()
	cache.must("HELLO", "3")
	d.betweenMoves(func() {
		cache.must("CLIENT", "TRACKING", "ON", "BCAST", "PREFIX", d.key("user:"), "NOLOOP")
		cache.want("OK", "SET", d.key("user:own"), "1")
	})
	writer.must("SET", d.key("other"), "1")
	writer.must("SET", d.key("user:1"), "1")
	d.awaitInvalidation(cache, d.key("user:1"))
}

// A program that writes on one connection and caches on another reads its own writes. On the fake clock the reply and
// the invalidation would arrive at the same instant.
func TestInvalidationPrecedesReply(t *testing.T) {
	inShapes(t, func(t *testing.T, d *deployment) {
		key := d.key("cached")
		cache := d.dial(t, 0)
		writer := d.dial(t, 0)
		cache.must("CONFIG", "SET", "tracking-max-lag", "0")
		cache.must("HELLO", "3")
		cache.must("CLIENT", "TRACKING", "ON")
		const rounds = 200
		late := 0
		for range rounds {
			cache.must("GET", key)
			cache.must("PING") // the node has finished with the reply to GET
			writer.must("INCR", key)
			if !hasInput(t, cache.Conn.Conn) {
				late++
			}
			d.awaitInvalidation(cache, key)
		}
		if late > rounds/50 { // a busy kernel may reorder the packets of two connections
			t.Errorf("%d of %d invalidations arrived after the reply", late, rounds)
		}
	}, onProcesses, selected(shapeSingle),
		except("the two connections pass another node independently", shapeRelayed, shapeMoving))
}

// hasInput reports whether a read of a socket would succeed at once.
func hasInput(t *testing.T, conn net.Conn) bool {
	raw, err := conn.(syscall.Conn).SyscallConn()
	if err != nil {
		t.Fatal(err)
	}
	n := 0
	err = raw.Control(func(fd uintptr) { n, _, _ = syscall.Recvfrom(int(fd), make([]byte, 1), syscall.MSG_PEEK) })
	return err == nil && n > 0
}
