package cluster_test

import (
	"slices"
	"testing"

	"redoubt/test/nodetest"
)

// TestKeyMiss reads missing keys through each node, by all kinds of reads. Every subscriber on every node
// must receive each keymiss event exactly once.
func TestKeyMiss(t *testing.T) {
	t.Parallel()
	c := newCluster(t, steadyLeader...)
	c.leader(t)
	c[0].MustDo("CONFIG", "SET", "notify-keyspace-events", "Em$")
	var heard []*nodetest.Conn
	for _, p := range c {
		s, err := nodetest.Dial(p.Addr)
		if err != nil {
			t.Fatal(err)
		}
		defer s.Close()
		if _, err := s.Do("PSUBSCRIBE", "__key*"); err != nil {
			t.Fatal(err)
		}
		heard = append(heard, s)
	}
	for _, p := range c {
		asked, err := nodetest.Dial(p.Addr)
		if err != nil {
			t.Fatal(err)
		}
		defer asked.Close()
		for _, call := range [][]string{
			{"GET", "read"}, {"MGET", "first", "second"}, {"OBJECT", "ENCODING", "quiet"}, {"TTL", "time"},
			{"EVAL", "return redis.call('get', KEYS[1])", "1", "in a script that reads"},
			{"EVAL", "redis.call('get', KEYS[1]) return redis.call('setex', KEYS[2], 100, '')", "2", "in a script that writes", "made"},
			{"GETDEL", "taken"}, {"XRANGE", "stream", "-", "+"},
		} {
			if _, err := asked.Do(call...); err != nil {
				t.Fatalf("%q: %v", call, err)
			}
		}
		if _, err := asked.Transaction([]string{"GET", "in a transaction"}, []string{"SET", "last", ""}); err != nil {
			t.Fatal(err)
		}
		want := []string{"first", "in a script that reads", "in a script that writes", "in a transaction", "read", "second", "stream",
			"taken", "time"}
		for i, s := range heard {
			if got := misses(t, s); !slices.Equal(got, want) {
				t.Errorf("keys read at node %d: a subscriber of node %d was told of %q, want %q", p.ID, c[i].ID, got, want)
			}
		}
	}
}

// misses returns the sorted keys of all keymiss events that a subscriber receives. It reads until the events
// of the last write and of the last read are there: the first comes through the log, the second does not.
func misses(t *testing.T, s *nodetest.Conn) (keys []string) {
	t.Helper()
	for written, read := false, false; !written || !read; {
		reply, err := s.Receive()
		if err != nil {
			t.Fatal(err)
		}
		message := reply.([]any)
		if message[2] == "__keyevent@0__:keymiss" {
			keys = append(keys, message[3].(string))
		}
		written = written || message[3] == "last"
		read = read || message[3] == "in a transaction"
	}
	slices.Sort(keys)
	return keys
}
