package cluster_test

import (
	"maps"
	"testing"
	"time"

	"redoubt/test/nodetest"
)

// TestJSONOnConnections has what a state machine alone can't show: transactions, watched keys, tracking and
// permissions.
func TestJSONOnConnections(t *testing.T) {
	t.Parallel()
	connect := connectNew(t)
	writer, reader := connect(), connect()
	runExample(t, writer, `> MULTI
OK
> JSON.SET k $ '{"n":1}'
QUEUED
> JSON.NUMINCRBY k $.n 1
QUEUED
> JSON.TYPE k $.n
QUEUED
> EXEC
1) OK
2) [2]
3) 1) integer
> WATCH k
OK`)
	if _, err := reader.Do("HELLO", "3"); err != nil {
		t.Fatal(err)
	}
	runExample(t, reader, `> JSON.NUMINCRBY k $.n 1
1) (integer) 3
> CLIENT TRACKING ON
OK`)
	runExample(t, writer, `> MULTI
OK
> JSON.DEL k
QUEUED
> EXEC
(nil)`)
	cache := &cachingClient{conn: reader}
	ask := func(call ...string) {
		if err := reader.Send(call...); err != nil {
			t.Fatal(err)
		}
		if _, err := cache.receive(); err != nil {
			t.Fatal(err)
		}
	}
	// A node that has just started may not know the age of its state, and then invalidates every read at once.
	for end := time.Now().Add(nodetest.Patience); len(cache.values) < 2 &&
		time.Now().Before(end); time.Sleep(10 * time.Millisecond) {
		cache.values = map[string]int{"k": 1, "other": 1}
		ask("JSON.MGET", "other", "k", "n")
		ask("PING")
	}
	runExample(t, writer, "> JSON.SET k n 4\nOK")
	ask("PING")
	if !maps.Equal(cache.values, map[string]int{"other": 1}) {
		t.Errorf("after a change of k, the cache has %v", cache.values)
	}
	runExample(t, writer, `> ACL SETUSER viewer on nopass ~k +@json -@write
OK
> AUTH viewer any
OK
> JSON.GET k
{"n":4}
> JSON.MGET k other $
(error) NOPERM No permissions to access a key
> JSON.CLEAR k
(error) NOPERM User viewer has no permissions to run the 'json.clear' command
> JSON.DEBUG HELP
1) MEMORY <key> [path] - reports memory usage
2) HELP                - this message`)
}
