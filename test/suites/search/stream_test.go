//go:build e2e

package search_test

import (
	"fmt"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"

	"redoubt/test/nodetest"
)

// numbered is how many documents fillNumbered stores. Together they are too large for a reply that waits in memory.
const numbered = 3000

var numberedBody = strings.Repeat("x", 3000)

func fillNumbered(t *testing.T, c *nodetest.Conn) {
	t.Helper()
	doLine(t, c, "FT.CREATE i PREFIX 1 d: SCHEMA n NUMERIC SORTABLE")
	load(t, c, numbered, func(i int) []string {
		return []string{"HSET", fmt.Sprint("d:", i), "n", strconv.Itoa(i), "body", numberedBody}
	})
}

func doLine(t *testing.T, c *nodetest.Conn, line string) any {
	t.Helper()
	return mustDo(t, c, strings.Fields(line)...)
}

func expectRefusal(t *testing.T, c *nodetest.Conn, line, want string) {
	t.Helper()
	if _, err := c.Do(strings.Fields(line)...); err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("%s: got the error %v, want %q", line, err, want)
	}
}

// rowsIn returns the properties of each result, in either version of RESP.
func rowsIn(reply any) (rows []any) {
	all := reply.([]any)
	if all[0] != "attributes" {
		return slices.DeleteFunc(all[1:], func(v any) bool { return reflect.TypeOf(v).Kind() == reflect.String })
	}
	for _, result := range all[5].([]any) {
		pairs := result.([]any)
		rows = append(rows, pairs[len(pairs)-3])
	}
	return rows
}

func readOf(page any) string { return fmt.Sprint("FT.CURSOR READ i ", page.([]any)[1]) }

// drain returns the rows of a page and of all that follow it.
func drain(c *nodetest.Conn, page any) (rows []any, err error) {
	for ; err == nil; page, err = c.Do(strings.Fields(readOf(page))...) {
		rows = append(rows, rowsIn(page.([]any)[0])...)
		if page.([]any)[1] == 0 {
			break
		}
	}
	return rows, err
}

func expectNumbered(t *testing.T, what string, rows []any, err error) {
	t.Helper()
	if err != nil || len(rows) != numbered {
		t.Fatalf("%s: %d rows, %v", what, len(rows), err)
	}
	for i, row := range rows {
		if !reflect.DeepEqual(row, []any{"n", strconv.Itoa(i), "body", numberedBody}) {
			t.Fatalf("%s: row %d is %.20v", what, i, row)
		}
	}
}

func TestStreamsOfAFollowerShowOneState(t *testing.T) {
	t.Parallel()
	nodes := start(t, 3)
	leader := nodetest.Leader(t, nodes, nil)
	follower := nodes[(slices.Index(nodes, leader)+1)%3]
	writer := dial(t, leader)
	fillNumbered(t, writer)
	waiting := map[*nodetest.Conn]string{}
	for _, protocol := range []string{"2", "3"} {
		for _, line := range []string{
			"FT.SEARCH i * LIMIT 0 9999",
			"FT.AGGREGATE i * LOAD *",
			"FT.AGGREGATE i * LOAD * WITHCURSOR COUNT 70",
			"FT.AGGREGATE i @n:[0,inf] LOAD * SORTBY 1 @n MAX 9999 WITHCURSOR DIALECT 2",
		} {
			c := dial(t, follower)
			mustDo(t, c, "HELLO", protocol)
			if err := c.Send(strings.Fields(line)...); err != nil {
				t.Fatal(err)
			}
			if _, err := c.In.Peek(1); err != nil {
				t.Fatal(err)
			}
			waiting[c] = line
		}
	}
	change := func(i int) []string {
		key := fmt.Sprint("d:", numbered-i)
		return [][]string{{"HSET", key, "body", "new"}, {"DEL", key}, {"HINCRBY", key, "n", "-7"}}[i%3]
	}
	load(t, writer, numbered/2, change)
	var writes sync.WaitGroup
	defer writes.Wait()
	writes.Go(func() {
		for i := numbered / 2; i < numbered; i += 7 {
			_, _ = writer.Do(change(i)...) // the readers must see neither outcome
		}
	})
	for c, line := range waiting {
		var rows []any
		reply, err := c.Receive()
		if err == nil && strings.Contains(line, "WITHCURSOR") {
			rows, err = drain(c, reply)
		} else if err == nil {
			rows = rowsIn(reply)
		}
		expectNumbered(t, line, rows, err)
	}
}

func TestCursorsWithinASmallBudget(t *testing.T) {
	t.Parallel()
	p := start(t, 1, "--maxmemory-clients", "16mb")[0]
	c := dial(t, p)
	fillNumbered(t, c)
	const open = "FT.AGGREGATE i * LOAD * WITHCURSOR COUNT 10"
	var pages []any
	for range 100 {
		if page, err := c.Do(strings.Fields(open)...); err == nil {
			pages = append(pages, page)
		}
	}
	expectRefusal(t, c, open, "too many open cursors")
	if len(pages) < 8 {
		t.Fatalf("only %d cursors have room", len(pages))
	}
	rows, err := drain(c, pages[0])
	expectNumbered(t, "among many cursors", rows, err)
	rows, err = drain(c, doLine(t, c, open+"00000"))
	expectNumbered(t, "with pages beyond the budget", rows, err)
	p.Stop() // the other cursors still have their snapshots
}

func TestCursorsBesideOtherCalls(t *testing.T) {
	t.Parallel()
	c := dial(t, start(t, 1)[0])
	fillNumbered(t, c)
	open := strings.Fields("FT.AGGREGATE i * LOAD * WITHCURSOR COUNT 100")
	for _, other := range [][]string{{"GET", "k"}, {"SET", "k", "v"}, {"PING"}} {
		both, err := c.Transaction(open, other)
		if err != nil {
			t.Fatal(err)
		}
		expectNumbered(t, "a transaction with "+other[0], rowsIn(both.([]any)[0].([]any)[0]), nil)
	}
	page := mustDo(t, c, append([]string{"EVAL", "return redis.call(unpack(ARGV))", "0"}, open...)...)
	expectNumbered(t, "a script", rowsIn(page.([]any)[0]), nil)

	if _, err := c.Write(append(nodetest.Command(open...), nodetest.Command("DEL", "d:2999")...)); err != nil {
		t.Fatal(err)
	}
	first, _ := c.Receive()
	if deleted, err := c.Receive(); deleted != 1 {
		t.Fatal(deleted, err)
	}
	second, err := c.Transaction(strings.Fields(readOf(first)))
	if err != nil {
		t.Fatal(err)
	}
	rows, err := drain(c, second.([]any)[0])
	expectNumbered(t, "a pipeline", append(rowsIn(first.([]any)[0]), rows...), err)
}

func TestWhatEndsASearch(t *testing.T) {
	t.Parallel()
	p := start(t, 1)[0]
	c, user := dial(t, p), dial(t, p)
	fillNumbered(t, c)

	slow := "FT.AGGREGATE i * LOAD 1 body APPLY upper(lower(upper(@body))) AS b LIMIT 0 0"
	expectRefusal(t, c, slow+" TIMEOUT 1", "Timeout limit was reached")
	doLine(t, c, "CONFIG SET search-timeout 1")
	expectRefusal(t, c, slow, "Timeout limit was reached")
	doLine(t, c, slow+" TIMEOUT 0")
	if _, err := c.Transaction([]string{"INCR", "k"}, strings.Fields(slow)); err != nil {
		t.Errorf("in the log: %v", err)
	}
	doLine(t, c, "CONFIG SET search-timeout 0")

	doLine(t, c, "HDEL d:2990 body")
	const failing = "FT.AGGREGATE i * LOAD 1 body APPLY strlen(@body) AS length"
	expectRefusal(t, c, failing, "body")
	page := doLine(t, c, failing+" WITHCURSOR")
	if rows, err := drain(c, page); len(rows) != 2000 || err == nil {
		t.Errorf("a cursor with a bad row has given %d rows, and %v", len(rows), err)
	}
	expectRefusal(t, c, readOf(page), "Cursor not found")

	const open = "FT.AGGREGATE i * WITHCURSOR COUNT 1"
	doLine(t, c, "ACL SETUSER u on nopass +ft.aggregate +ft.cursor ~d:*")
	doLine(t, user, "AUTH u any")
	read := readOf(doLine(t, user, open))
	doLine(t, user, read)
	doLine(t, c, "ACL SETUSER u resetkeys")
	expectRefusal(t, user, read, "NOPERM")

	dropped, replaced := readOf(doLine(t, c, open)), readOf(doLine(t, c, open))
	doLine(t, c, "FT.ALTER i SCHEMA ADD g TAG")
	doLine(t, c, dropped)
	doLine(t, c, "FT.DROPINDEX i")
	expectRefusal(t, c, dropped, "i: no such index")
	doLine(t, c, "FT.CREATE i PREFIX 1 d: SCHEMA n NUMERIC SORTABLE")
	expectRefusal(t, c, replaced, "The index was dropped while the cursor was idle")
}

func TestLocalCursorNeedsNoLeader(t *testing.T) {
	t.Parallel()
	nodes := start(t, 3, "--max-staleness", "10m")
	leader := nodetest.Leader(t, nodes, nil)
	follower := nodes[(slices.Index(nodes, leader)+1)%3]
	fillNumbered(t, dial(t, leader))
	opener, reader := dial(t, follower), dial(t, follower)
	page := doLine(t, opener, "FT.AGGREGATE i * LOAD * WITHCURSOR COUNT 100")
	opener.Close()
	doLine(t, reader, "READONLY")
	doLine(t, reader, "GET k")
	for _, p := range nodes {
		if p != follower {
			p.Kill()
		}
	}
	rows, err := drain(reader, page)
	expectNumbered(t, "without a leader", rows, err)
}
