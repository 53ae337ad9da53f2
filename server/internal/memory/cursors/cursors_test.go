package cursors

import (
	"bytes"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"redoubt/internal/redis/resp"
	"redoubt/internal/search"
	"redoubt/internal/search/index"
	"redoubt/server/internal/socket/connection"
)

// open returns the first page of alice's aggregation, whose rows have the numbers from 0 on.
func open(table *Table, rows, count, maxIdle int64) resp.Reply {
	var all []resp.Reply
	for i := range rows {
		all = append(all, resp.NewMap([]resp.Reply{resp.NewSimple("n"), resp.NewInt(i)}))
	}
	options := search.CursorOptions{Count: count, MaxIdle: maxIdle}
	return table.open("alice", search.NewCursor(index.Identity{}, options, rows, all))
}

func filled(*search.Cursor) (resp.Reply, bool) { return resp.Reply{}, true }

func notFound(id int64) string { return fmt.Sprint("Cursor not found, id: ", id) }

func call(id int64, options string) [][]byte {
	return bytes.Fields(fmt.Appendf(nil, "FT.CURSOR READ i %d %s", id, options))
}

// expect compares the rows of a page and whether more may follow, or the text of another reply. It returns the cursor.
func expect(t *testing.T, page resp.Reply, want string) (id int64) {
	t.Helper()
	got := page.Text
	if page.Kind == resp.Array {
		for _, row := range page.Elems[0].In(2).Elems[1:] {
			got += fmt.Sprint(row.Elems[1].Int, " ")
		}
		id = page.Elems[1].Int
		got += map[bool]string{true: "end", false: "more"}[id == 0]
	}
	if got != want {
		t.Fatalf("got %q, want %q", got, want)
	}
	return id
}

func TestPages(t *testing.T) {
	table := New(connection.NewBudget(connection.BudgetConfig{Size: 4 * bytesMax}))
	expect(t, open(table, 2, 3, 0), "0 1 end")
	id := expect(t, open(table, 7, 3, 0), "0 1 2 more")
	expect(t, table.Read("bob", call(id, ""), filled), notFound(id))
	expect(t, table.Delete("bob", call(id, "")), "Cursor does not exist")
	expect(t, table.Read("alice", call(id, "COUNT -1"), filled), "Bad value for COUNT: `-1`")
	expect(t, table.Read("alice", call(id, "COUNT 2"), filled), "3 4 more")
	expect(t, table.Read("alice", call(id, ""), filled), "5 6 more")
	expect(t, table.Read("alice", call(id, ""), filled), "end")
	expect(t, table.Read("alice", call(id, ""), filled), notFound(id))
}

func TestIdleCursorExpires(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		table := New(connection.NewBudget(connection.BudgetConfig{Size: 4 * bytesMax}))
		id := expect(t, open(table, 9, 1, 1000), "0 more")
		for _, want := range []string{"1 more", "2 more"} {
			time.Sleep(999 * time.Millisecond)
			expect(t, table.Read("alice", call(id, ""), filled), want)
		}
		time.Sleep(1001 * time.Millisecond)
		expect(t, table.Read("alice", call(id, ""), filled), notFound(id))
	})
}

func TestLimitOfCursors(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		table := New(connection.NewBudget(connection.BudgetConfig{Size: 4 * bytesMax}))
		var id int64
		for range cursorsMax {
			id = expect(t, open(table, 2, 1, 999999999), "0 more")
		}
		expect(t, open(table, 2, 1, 0), errLimit.Text)
		expect(t, table.Delete("alice", call(id, "")), "OK")
		expect(t, open(table, 2, 1, 0), "0 more")
		synctest.Sleep(idleMax)
		if len(table.byID) != 0 || table.bytes != 0 {
			t.Errorf("%d idle cursors are left, with %d bytes", len(table.byID), table.bytes)
		}
	})
}

func TestCursorsAreCharged(t *testing.T) {
	budget := connection.NewBudget(connection.BudgetConfig{Size: 4000})
	table := New(budget)
	id := expect(t, open(table, 3, 1, 0), "0 more")
	two := budget.Taken(connection.Connections)
	expect(t, open(table, 2, 1, 0), errLimit.Text)
	expect(t, table.Read("alice", call(id, ""), filled), "1 more")
	if one := budget.Taken(connection.Connections); one == 0 || two != 2*one {
		t.Errorf("%d bytes are charged for two rows, and %d for one", two, one)
	}
	table.delete("alice", id)
	if taken := budget.Taken(connection.Connections); taken != 0 {
		t.Errorf("%d bytes remain charged", taken)
	}
}

func TestCursorThatIsBeingRead(t *testing.T) {
	table := New(connection.NewBudget(connection.BudgetConfig{Size: 4 * bytesMax}))
	id := expect(t, open(table, 9, 1, 0), "0 more")
	expect(t, table.Read("alice", call(id, ""), func(*search.Cursor) (resp.Reply, bool) {
		return resp.NewError("no leader"), true
	}), "no leader")
	expect(t, table.Read("alice", call(id, ""), func(c *search.Cursor) (resp.Reply, bool) {
		expect(t, table.Read("alice", call(id, ""), filled), notFound(id))
		expect(t, table.Delete("alice", call(id, "")), "OK")
		return filled(c)
	}), "1 more")
	if len(table.byID) != 0 || table.bytes != 0 {
		t.Errorf("%d cursors are left, with %d bytes", len(table.byID), table.bytes)
	}
}

func TestAdmittedCursorGrowsInAFullTable(t *testing.T) {
	const limit = 100_000
	table := New(connection.NewBudget(connection.BudgetConfig{Size: 4 * limit}))
	id := expect(t, open(table, 2, 1, 0), "0 more")
	for range 1000 {
		open(table, 2, 1, 0)
	}
	expect(t, open(table, 2, 1, 0), errLimit.Text)
	lookAhead := func(bytes int) Filler {
		return func(c *search.Cursor) (resp.Reply, bool) {
			*c = *search.NewCursor(c.Index, c.CursorOptions, 2, []resp.Reply{
				resp.NewMap([]resp.Reply{resp.NewSimple("n"), resp.NewInt(1)}),
				resp.NewBulk(make([]byte, bytes)),
			})
			return filled(c)
		}
	}
	expect(t, table.Read("alice", call(id, ""), lookAhead(limit*4/10)), "1 more")
	expect(t, table.Read("alice", call(id, ""), lookAhead(limit*6/10)), errGrown.Text)
	expect(t, table.Read("alice", call(id, ""), filled), notFound(id))
	if table.bytes > limit {
		t.Errorf("%d bytes remain charged", table.bytes)
	}
}
