package search

import (
	"cmp"
	"iter"
	"math"
	"slices"

	"redoubt/internal/redis/resp"
	"redoubt/internal/search/aggregate"
	"redoubt/internal/search/args"
	"redoubt/internal/search/index"
)

const (
	defaultPageRows = 1000 // as in Redis
	// pageBytesMax is the memory at which a page ends, even if it has fewer rows than were asked for.
	pageBytesMax = 32 << 20
	// aheadBytes is a cursor's minimum read-ahead. A smaller result needs no snapshot.
	aheadBytes = 256 << 10
	// pausedBytes estimates the untracked memory of a suspended aggregation, mostly its goroutine stack.
	pausedBytes = 64 << 10
	// wrapperBytes is the memory that a page adds to each row.
	wrapperBytes = 640
)

// CursorOptions are the options after WITHCURSOR. A zero stands for the default.
type CursorOptions struct {
	Count   int64 // rows per page
	MaxIdle int64 // in milliseconds

	format format

	countsPage bool // the total of a page is the number of its rows
}

func (c *aggregateCall) cursorOption(r *args.Reader) int64 {
	if !c.withCursor {
		r.Bad("It has to follow WITHCURSOR")
	}
	return r.Int(1, math.MaxInt64)
}

// Cursor holds an aggregation's unsent rows. The first are buffered in memory, and the rest are computed on demand by a
// suspended aggregation over a snapshot. It is not safe for concurrent use.
type Cursor struct {
	CursorOptions
	Index index.Identity

	rows            []resp.Reply
	bytes           int64 // memory used by rows
	total, computed int64
	rest            *pausedRows // nil: all rows are computed
}

// pausedRows is an aggregation between two pages.
type pausedRows struct {
	pausable[aggregate.Row]
	loader   *loader
	snapshot index.Snapshot // nil during the call of FT.AGGREGATE
}

// NewCursor returns a cursor over rows that are all in memory.
func NewCursor(x index.Identity, o CursorOptions, total int64, rows []resp.Reply) *Cursor {
	o.Count = cmp.Or(o.Count, defaultPageRows)
	c := &Cursor{CursorOptions: o, Index: x, total: total}
	for _, row := range rows {
		c.add(row)
	}
	return c
}

// openCursor computes the first page of an aggregation, and leaves the other rows for later.
func (c *aggregateCall) openCursor(l *loader, rows iter.Seq[aggregate.Row]) (resp.Reply, error) {
	cursor := NewCursor(c.index.Identity(), c.cursor, 0, nil)
	if count, known := l.search.Count(); known && len(c.steps) == 0 {
		cursor.total = int64(count)
	}
	rest := &pausedRows{pausable: pausable[aggregate.Row]{values: rows}, loader: l}
	defer func() {
		if rest.snapshot == nil {
			rest.stop()
		}
	}()
	more := cursor.compute(rest, l.reading.HasRoom)
	if err := l.env.Err(); err != nil {
		return resp.Reply{}, err
	}
	if more {
		rest.snapshot = l.reading.Keep(rest.stop)
		rest.snapshot.SetClient(nil) // a cursor may outlive the connection
		cursor.rest = rest
	}
	return cursor.reply(), nil
}

func (c *Cursor) add(row resp.Reply) {
	c.rows = append(c.rows, row)
	c.bytes += row.Memory()
	c.computed++
}

// compute continues an aggregation until there are rows for a page, and reports whether more may follow.
func (c *Cursor) compute(rest *pausedRows, hasRoom func(bytes int64) bool) (more bool) {
	l := rest.loader
	more = rest.run(func(row aggregate.Row) bool {
		l.env.Meter.AddByteCost(row.Bytes())
		reply, _ := l.rowReply(row)
		c.add(reply)
		count := int64(len(c.rows))
		page := c.bytes + count*wrapperBytes
		// A sort or a grouping may hold more memory than all its rows would take, and releases it only at its end.
		endsCheaper := l.env.Total > 0 && c.bytes/count*max(l.env.Total, count) < l.held()
		return c.bytes < aheadBytes || endsCheaper || count < c.Count && page < pageBytesMax && hasRoom(page)
	})
	l.forgetDocument()
	c.total = max(c.total, c.computed, l.env.Total)
	if !more {
		c.total = max(c.computed, l.env.Total)
	}
	return more
}

// Fill computes the rows of the next page, or fewer if hasRoom rejects their memory. abandoned reports whether the
// reader has gone, and may be nil. After an error the cursor has to be closed.
func (c *Cursor) Fill(hasRoom func(bytes int64) bool, abandoned func() bool) error {
	if c.rest == nil || int64(len(c.rows)) >= c.Count {
		return nil
	}
	l, more := c.rest.loader, false
	c.rest.snapshot.SetClient(abandoned)
	defer c.rest.snapshot.SetClient(nil)
	err := c.rest.snapshot.Resume(func() {
		l.renewTimeout()
		more = c.compute(c.rest, hasRoom)
	})
	if !more {
		c.Close()
	}
	return cmp.Or(err, l.env.Err())
}

func (l *loader) renewTimeout() { l.reading.SetTimeout(l.timeout) }

// Take removes and returns one page of rows. Fill must be called before each page except the first.
//
// As in Redis, only a partial page ends the cursor, so the last page may be empty. Applications rely on this: some read
// or delete the cursor after a full page without checking it, and some ignore rows returned with cursor 0.
func (c *Cursor) Take() (rows resp.Reply, last bool) {
	taken := c.rows[:min(c.Count, int64(len(c.rows)))]
	if c.countsPage || len(taken) == 0 && c.computed > 0 {
		c.total = int64(len(taken))
	}
	rows = rowsReply(c.format, c.total, taken)
	for i := range taken {
		c.bytes -= taken[i].Memory()
	}
	clear(taken)
	c.rows = c.rows[len(taken):]
	if len(c.rows) < len(taken) {
		c.rows = slices.Concat(c.rows) // frees the array of a long page
	}
	return rows, c.rest == nil && int64(len(taken)) < c.Count
}

// Memory estimates the cursor's memory use in bytes.
func (c *Cursor) Memory() int64 {
	if c.rest == nil {
		return c.bytes
	}
	// Include the next Fill's read-ahead, so that an admitted cursor rarely needs more memory.
	return max(c.bytes, aheadBytes) + pausedBytes + c.rest.loader.held()
}

// Close releases the snapshot. It may be called more than once.
func (c *Cursor) Close() {
	if c.rest != nil {
		c.rest.snapshot.Close()
		c.rest = nil
	}
}

// Page returns some rows of an aggregation with the cursor for the next ones, or with 0.
func Page(rows resp.Reply, cursor int64) resp.Reply { return resp.ArrayOf(rows, resp.NewInt(cursor)) }

// reply returns the FT.AGGREGATE reply. A read's result may be discarded, so the cursor is not registered here; the
// server does that when it sends the reply (see CursorOf). Other callers get all rows in a single page.
func (c *Cursor) reply() resp.Reply {
	if c.rest == nil && c.computed < c.Count {
		return Page(rowsReply(c.format, c.total, c.rows), 0)
	}
	sent := false
	all := func() ([]resp.Reply, error) {
		if sent {
			return nil, nil
		}
		sent = true
		c.Count = math.MaxInt64
		if err := c.Fill(func(int64) bool { return true }, nil); err != nil || c.rest != nil {
			return nil, cmp.Or[error](err, errSinglePage)
		}
		return Page(rowsReply(c.format, c.total, c.rows), 0).Elems, nil
	}
	return resp.NewStream(&resp.Stream{
		Kind:   resp.Array,
		Len:    2,
		Next:   all,
		Close:  c.Close,
		Held:   c.Memory() + min(c.Count, c.computed)*wrapperBytes,
		Source: c,
	})
}

var errSinglePage = args.Error("ERR the rows of the aggregation do not fit into one page")

// CursorOf returns the cursor in a reply, or nil. The caller takes it over, and must replace the reply.
func CursorOf(reply *resp.Reply) *Cursor {
	if reply.Stream == nil {
		return nil
	}
	c, _ := reply.Stream.Source.(*Cursor)
	return c
}
