// Package cursors stores the open FT.AGGREGATE cursors that clients page through with FT.CURSOR.
package cursors

import (
	"cmp"
	"crypto/rand"
	"encoding/binary"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"time"

	"redoubt/internal/redis/resp"
	"redoubt/internal/search"
	"redoubt/server/internal/socket/connection"
)

// idleMax is Redis's default. As there, MAXIDLE can only shorten the time.
const idleMax = 5 * time.Minute

// Per-node cursor limits.
const (
	cursorsMax = 4096
	bytesMax   = 256 << 20
)

var (
	errLimit = resp.NewError("ERR this node has too many open cursors (4096), or they take too much memory " +
		"(256 MB or 1/4 of maxmemory-clients): read them to the end, or delete them")
	errGrown = resp.NewError("ERR the cursor was ended, since the cursors of this node take too much memory " +
		"(384 MB or 3/8 of maxmemory-clients): load less, or keep fewer open")
	errID = resp.NewError("Bad cursor ID")
)

// Table holds the cursors of a node. It is safe for concurrent use.
type Table struct {
	// Cursors are charged like idle connections. As replies they would make other clients wait for memory that may not
	// be released for minutes.
	share *connection.Share
	limit int64 // byte limit for admitting a new cursor: see limitLocked

	mu    sync.Mutex
	byID  map[int64]*cursor
	bytes int64
}

// New returns a Table that admits cursors up to a quarter of a budget.
func New(budget *connection.Budget) *Table {
	return &Table{
		share: budget.NewShare(nil),
		limit: min(budget.Size()/4, bytesMax),
		byID:  map[int64]*cursor{},
	}
}

type cursor struct {
	rows  *search.Cursor
	user  string // who may read the rows
	id    int64
	bytes int64 // that are charged
	idle  time.Duration
	// timer is nil while a page is being built. The goroutine that builds it owns rows, without holding the lock.
	timer *time.Timer
}

// Len returns the number of open cursors.
func (t *Table) Len() int {
	t.mu.Lock()
	defer t.mu.Unlock()
	return len(t.byID)
}

// Open replaces the reply to FT.AGGREGATE WITHCURSOR by its first page. It leaves other replies as they are.
func (t *Table) Open(user string, reply *resp.Reply) {
	if rows := search.CursorOf(reply); rows != nil {
		*reply = t.open(user, rows)
	}
}

func (t *Table) open(user string, rows *search.Cursor) resp.Reply {
	c := &cursor{rows: rows, user: user, idle: idleMax}
	if rows.MaxIdle != 0 && rows.MaxIdle < idleMax.Milliseconds() {
		c.idle = time.Duration(rows.MaxIdle) * time.Millisecond
	}
	if !t.add(c) {
		rows.Close()
		return errLimit
	}
	return t.page(c, errLimit)
}

// add registers a cursor, unless there are too many. IDs are random, so that a client arriving from another node does
// not resume someone else's cursor. They fit JavaScript's safe integers.
func (t *Table) add(c *cursor) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(t.byID) == cursorsMax {
		return false
	}
	for c.id == 0 || t.byID[c.id] != nil {
		var random [8]byte
		rand.Read(random[:])
		c.id = int64(binary.BigEndian.Uint64(random[:]) >> (64 - 53))
	}
	t.byID[c.id] = c
	return true
}

// page returns the next page of a cursor that the caller owns, and releases the cursor. It returns noRoom if there is
// no memory to keep the cursor.
func (t *Table) page(c *cursor, noRoom resp.Reply) resp.Reply {
	rows, last := c.rows.Take()
	switch fits := t.release(c, !last); {
	case last:
		return search.Page(rows, 0)
	case !fits:
		return noRoom
	}
	return search.Page(rows, c.id)
}

// acquire makes the caller the owner of a user's cursor. As in Redis, one that is being read is not found.
func (t *Table) acquire(user string, id int64) *cursor {
	t.mu.Lock()
	defer t.mu.Unlock()
	c := t.byID[id]
	if c == nil || c.user != user || c.timer == nil || !c.timer.Stop() {
		return nil
	}
	c.timer = nil
	return c
}

// release lets a cursor wait for its next read if keep is set, and ends it otherwise. It also ends a cursor for which
// there is no memory, and then returns false.
func (t *Table) release(c *cursor, keep bool) (fits bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	keep = keep && t.byID[c.id] == c
	if keep && t.chargeLocked(c, c.rows.Memory()) {
		c.timer = time.AfterFunc(c.idle, func() { t.delete(c.user, c.id) })
		return true
	}
	t.endLocked(c)
	return !keep
}

// limitLocked returns the table-wide byte limit that applies when charging c. It is lower for a new cursor, to leave
// room for existing ones to grow. Both limits are below the half of the budget that cursors share with connections, so
// clients can still connect.
func (t *Table) limitLocked(c *cursor) int64 {
	if c.bytes == 0 && t.bytes > 0 {
		return t.limit
	}
	return t.limit + t.limit/2
}

// chargeLocked sets a cursor's memory charge to bytes. It returns false if there is no room.
func (t *Table) chargeLocked(c *cursor, bytes int64) bool {
	more := bytes - c.bytes
	if more <= 0 {
		t.share.Give(connection.Connections, -more)
	} else if t.bytes+more > t.limitLocked(c) || !t.share.Connect(connection.Footprint{Bytes: more}) {
		return false
	}
	t.bytes += more
	c.bytes = bytes
	return true
}

func (t *Table) endLocked(c *cursor) {
	c.rows.Close()
	t.chargeLocked(c, 0)
	delete(t.byID, c.id)
}

// delete deletes a cursor of a user, and reports whether it existed.
func (t *Table) delete(user string, id int64) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	switch c := t.byID[id]; {
	case c == nil || c.user != user:
		return false
	case c.timer == nil:
		delete(t.byID, id) // its owner ends it
	default:
		c.timer.Stop()
		t.endLocked(c)
	}
	return true
}

// Filler computes the next page of a cursor. If it fails, keep says whether the client may try again.
type Filler func(*search.Cursor) (failure resp.Reply, keep bool)

// Read executes FT.CURSOR READ.
func (t *Table) Read(user string, call [][]byte, fill Filler) resp.Reply {
	id, err := strconv.ParseInt(string(call[3]), 10, 64)
	if err != nil {
		return errID
	}
	count, bad := parseCount(call[4:])
	if bad.IsError() {
		return bad
	}
	c := t.acquire(user, id)
	if c == nil {
		return resp.NewError(fmt.Sprintf("Cursor not found, id: %d", id))
	}
	c.rows.Count = cmp.Or(count, c.rows.Count)
	if failure, keep := fill(c.rows); failure.IsError() {
		t.release(c, keep)
		return failure
	}
	return t.page(c, errGrown)
}

// parseCount parses the options of FT.CURSOR READ. The count is 0 if there are none.
func parseCount(options [][]byte) (count int64, bad resp.Reply) {
	if len(options) == 0 {
		return 0, resp.Reply{}
	}
	if !strings.EqualFold(string(options[0]), "COUNT") {
		return 0, resp.NewError(fmt.Sprintf("Unknown argument `%.128s`", options[0]))
	}
	value := options[len(options)-1]
	count, err := strconv.ParseInt(string(value), 10, 64)
	if err != nil || count < 0 || len(options) != 2 {
		return 0, resp.NewError(fmt.Sprintf("Bad value for COUNT: `%.128s`", value))
	}
	return count, resp.Reply{}
}

// Delete executes FT.CURSOR DEL.
func (t *Table) Delete(user string, call [][]byte) resp.Reply {
	switch id, err := strconv.ParseInt(string(call[3]), 10, 64); {
	case err != nil:
		return errID
	case !t.delete(user, id):
		return resp.NewError("Cursor does not exist")
	}
	return resp.OK
}
