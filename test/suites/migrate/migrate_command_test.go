//go:build e2e

package migrate_test

import (
	"fmt"
	"net"
	"strings"
	"testing"

	"redoubt/test/internal/harness"
	"redoubt/test/nodetest"
)

// TestMigrate moves keys between two clusters while a client keeps changing one of them.
func TestMigrate(t *testing.T) {
	t.Parallel()
	source, target := harness.NewNode(t, 1), harness.NewNode(t, 1)
	source.Start()
	target.Start()
	from, err := nodetest.Dial(source.Addr)
	if err != nil {
		t.Fatal(err)
	}
	defer from.Close()
	to, err := nodetest.Dial(target.Addr)
	if err != nil {
		t.Fatal(err)
	}
	defer to.Close()
	host, port, _ := net.SplitHostPort(target.Addr)
	expect := func(c *nodetest.Conn, want string, words ...string) {
		t.Helper()
		if got, err := c.Do(words...); err != nil && !strings.HasPrefix(err.Error(), want) ||
			err == nil && fmt.Sprint(got) != want {
			t.Fatalf("%.100q: %v %v, want %s", words, got, err, want)
		}
	}
	migrate := func(want string, words ...string) {
		t.Helper()
		expect(from, want, append([]string{"MIGRATE", host, port}, words...)...)
	}
	expect(from, "OK", "SET", "text", strings.Repeat("text", 100_000))
	expect(from, "OK", "SET", "number", "17", "PX", "10000000")
	expect(from, "2", "HSET", "hash", "a", "1", "b", "2")
	migrate("NOKEY", "none", "0", "1000")
	migrate("OK", "", "3", "60000", "COPY", "KEYS", "text", "number", "none", "hash")
	expect(from, "3", "EXISTS", "text", "number", "hash")
	migrate("ERR Target instance replied with error: BUSYKEY", "number", "3", "60000")
	expect(from, "1", "EXISTS", "number")
	migrate("OK", "", "3", "60000", "REPLACE", "KEYS", "text", "number", "none", "hash")
	expect(from, "0", "EXISTS", "text", "number", "hash")
	expect(to, "OK", "SELECT", "3")
	expect(to, "400000", "STRLEN", "text")
	expect(to, "2", "HGET", "hash", "b")
	expect(to, "17", "GET", "number")
	expect(to, "1", "PERSIST", "number")
	migrateBusy(t, source.Addr, from, to, host, port)
}

// migrateBusy repeatedly moves a key while a client appends to it. No byte may be lost or duplicated.
func migrateBusy(t *testing.T, addr string, from, to *nodetest.Conn, host, port string) {
	t.Helper()
	busy, err := nodetest.Dial(addr)
	if err != nil {
		t.Fatal(err)
	}
	defer busy.Close()
	stop, added := make(chan struct{}), make(chan int)
	go func() {
		n := 0
		for ; ; n++ {
			select {
			case <-stop:
				added <- n
				return
			default:
			}
			if _, err := busy.Do("APPEND", "busy", "x"); err != nil {
				t.Error(err)
			}
		}
	}()
	moved := 0
	for range 50 {
		reply, err := from.Do("MIGRATE", host, port, "busy", "3", "60000")
		if err == nil && fmt.Sprint(reply) == "OK" {
			moved += length(t, to, "busy")
		}
		// After TRYAGAIN the source still has the key, and the copy at the target does not count.
		if _, err := to.Do("DEL", "busy"); err != nil {
			t.Fatal(err)
		}
	}
	close(stop)
	if n, left := <-added, length(t, from, "busy"); moved+left != n {
		t.Errorf("%d of %d appended bytes are left, and %d were moved", left, n, moved)
	}
}

// length returns the STRLEN of a key.
func length(t *testing.T, c *nodetest.Conn, key string) (n int) {
	t.Helper()
	reply, err := c.Do("STRLEN", key)
	if err == nil {
		_, err = fmt.Sscan(fmt.Sprint(reply), &n)
	}
	if err != nil {
		t.Fatal(err)
	}
	return n
}
