package torture_test

import (
	"cmp"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/anishathalye/porcupine"

	"redoubt/test/nodetest"
)

// never is the return time of an operation with an unknown outcome: it may take effect at any time after its call.
const never = int64(1) << 62

// keptMax is the number of failed histories after which a round stops checking.
const keptMax = 10

// checkTimeout is the checker's time limit for one group of keys. A linearizable history takes milliseconds; any other
// may take unlimited time and memory.
const checkTimeout = time.Minute

// linearizable checks whether the history of a group is linearizable.
func linearizable(history []*operation) porcupine.CheckResult {
	return porcupine.CheckOperationsTimeout(model(), operations(history), checkTimeout)
}

func operations(history []*operation) []porcupine.Operation {
	ops := make([]porcupine.Operation, 0, len(history))
	for _, op := range history {
		o := porcupine.Operation{ClientId: op.Client, Input: op, Call: op.Call, Return: op.Return}
		if op.Unknown {
			o.Return = never
		}
		ops = append(ops, o)
	}
	return ops
}

// draw writes a history to file.json, and porcupine's visualization of it to file.html.
func draw(history []*operation, file string) error {
	m := model()
	_, info := porcupine.CheckOperationsVerbose(m, operations(history), checkTimeout)
	if err := porcupine.VisualizePath(m, info, file+".html"); err != nil {
		return err
	}
	return write(history, file+".json")
}

func write(history []*operation, file string) error {
	data, err := json.MarshalIndent(history, "", "\t")
	if err != nil {
		return err
	}
	return os.WriteFile(file, data, 0o644)
}

// keepHistories writes the operations of all clients to one file, for failures that concern no single group of keys.
func keepHistories(t *testing.T, clients []*client, dir string) {
	t.Helper()
	var all []*operation
	for _, c := range clients {
		all = append(all, c.history...)
	}
	slices.SortFunc(all, func(a, b *operation) int { return cmp.Compare(a.Call, b.Call) })
	if err := write(all, filepath.Join(dir, "all.json")); err != nil {
		t.Error(err)
	}
}

// checkHistories checks that the history of every group of keys is linearizable.
func checkHistories(t *testing.T, clients []*client, dir string) {
	t.Helper()
	groups := make(map[string][]*operation)
	for _, c := range clients {
		for _, op := range c.history {
			groups[op.Group] = append(groups[op.Group], op)
		}
	}
	work := make(chan string)
	var bad atomic.Int64
	var wg sync.WaitGroup
	for range runtime.GOMAXPROCS(0) {
		wg.Go(func() {
			for group := range work {
				h := groups[group]
				if bad.Load() >= keptMax {
					continue
				}
				if result := linearizable(h); result != porcupine.Ok {
					bad.Add(1)
					t.Errorf("the history of %s is not linearizable (%s, %d operations); see %s.html and .json",
						group, result, len(h), group)
					if err := draw(h, filepath.Join(dir, group)); err != nil {
						t.Error(err)
					}
				}
			}
		})
	}
	for group := range groups {
		work <- group
	}
	close(work)
	wg.Wait()
	if bad.Load() >= keptMax {
		t.Errorf("stopped checking the %d groups of keys: more of them may have failed", len(groups))
	}
}

// patientConn repeats calls that were not executed. On a busy machine, an election may take longer than the request
// timeout.
type patientConn struct {
	addr string
	conn *conn
}

func (p *patientConn) do(args ...string) (reply string, err error) {
	for end := time.Now().Add(nodetest.Patience); time.Now().Before(end); time.Sleep(20 * time.Millisecond) {
		if p.conn == nil {
			if p.conn, err = dial(p.addr); err != nil {
				return "", err
			}
		}
		if reply, err = p.conn.do(args...); err != nil || !notExecuted(reply) {
			return reply, err
		}
		p.hangUp() // a node that has answered LOADING may end the connection
	}
	return "", fmt.Errorf("%s at %s: %s", args[0], p.addr, reply)
}

func (p *patientConn) hangUp() {
	if p.conn != nil {
		p.conn.Close()
		p.conn = nil
	}
}

// dump returns all keys and values that a node serves, sorted by key.
func (n *node) dump() ([]string, error) {
	conn := &patientConn{addr: n.Addr}
	defer conn.hangUp()
	names, err := conn.do("KEYS", "*")
	if err != nil {
		return nil, err
	}
	keys := strings.Fields(strings.NewReplacer("[", "", "]", "", "$", "").Replace(names))
	slices.Sort(keys)
	size, err := conn.do("DBSIZE")
	if err != nil {
		return nil, err
	}
	if size != fmt.Sprintf(":%d", len(keys)) {
		return nil, fmt.Errorf("node %d: DBSIZE is %s, but KEYS returned %d keys", n.ID, size, len(keys))
	}
	for i, key := range keys {
		value, err := conn.do("GET", key)
		if err == nil && strings.HasPrefix(value, "!WRONGTYPE ") {
			value, err = conn.do("LRANGE", key, "0", "-1")
		}
		if err != nil {
			return nil, err
		}
		keys[i] = key + " " + value
	}
	return keys, nil
}

// checkEqual checks that every node has the data of want or, if want is nil, the data of the first node.
func checkEqual(t *testing.T, c *cluster, want []string, when string) []string {
	t.Helper()
	for _, n := range c.nodes {
		got, err := n.dump()
		if err != nil {
			t.Fatalf("%s: %v", when, err)
		}
		if want == nil {
			want = got
		}
		if !slices.Equal(got, want) {
			t.Errorf("%s: the data of node %d (%d keys) differ from those expected (%d keys): %s",
				when, n.ID, len(got), len(want),
				firstDifference(got, want))
		}
	}
	return want
}

func firstDifference(a, b []string) string {
	for i := range min(len(a), len(b)) {
		if a[i] != b[i] {
			return fmt.Sprintf("%q instead of %q", a[i], b[i])
		}
	}
	return "one has additional keys"
}
