package keyspace

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/cockroachdb/pebble/v2"

	"redoubt/fsm/internal/layout"
	"redoubt/internal/datatype"
	"redoubt/internal/datatype/btree"
	"redoubt/internal/storage/engine"
)

// CorruptError reports that the stored rows do not match the running checksum that every write updates.
type CorruptError struct {
	DB     int
	Detail string
}

func (e *CorruptError) Error() string {
	return fmt.Sprintf("database %d: %s", e.DB, e.Detail)
}

// checkChunk is how many bytes of rows are read between two calls of pause.
const checkChunk = 1 << 20

// Check reads all rows in r, and returns a CorruptError if they do not match the running counters and checksums. It
// calls pause regularly, and stops if that fails.
func (ks *State) Check(r pebble.Reader, pause func() error) error {
	for i, want := range ks.everyDB() {
		fresh := checker{r: r, pause: pause, found: Database{Space: want.Space}}
		if i == ks.SpreadDB() && ks.ownership != nil && !ks.ownership.Suspended { // a repair may be recounting
			fresh.hides = func(key []byte) bool { return ks.ownership.Hides(ks.ownership.Place(i, key)) }
			fresh.uncounted = ks.Hidden
		}
		c := fresh
		detail, err := c.check(&want)
		if detail != "" && err == nil {
			// The first release could leave pages behind that belong to no collection. They do no harm.
			c = fresh
			c.owners = map[uint64]bool{}
			detail, err = c.check(&want)
		}
		if err != nil {
			return fmt.Errorf("check of database %d: %w", i, engine.Classify(err))
		}
		if detail != "" {
			return &CorruptError{i, detail}
		}
	}
	return nil
}

// check reads the tables of the database and describes the first difference, if there is one.
func (c *checker) check(want *Database) (detail string, err error) {
	for _, table := range []func() error{c.readRows, c.readPages, c.readExpiries} {
		if err := table(); err != nil {
			return "", err
		}
	}
	return c.mismatch(want), nil
}

// checker recomputes the counters and checksums of one database from its three tables.
//
// The keys' rows also determine the other two tables: each has its expiry time and a checksum of its pages. Both sides
// of these relations are added up and compared at the end. A sum does not depend on the order, so each table is read
// once, sequentially.
type checker struct {
	r          pebble.Reader
	pause      func() error
	sincePause int // bytes read

	found       Database
	storedBytes int64  // of all tables
	malformed   string // describes a malformed row, if there is one

	expirySumOfRows, expirySumOfTable uint64
	pageSumOfRows, pageSumOfTable     uint64

	// owners is the set of collection IDs, used to skip orphaned pages. If it is nil, all pages are counted.
	owners map[uint64]bool

	// A shard hides the rows of slots that it does not serve, and State.Hidden tracks their size.
	hides     func(key []byte) bool // nil if no row is hidden
	uncounted Size                  // State.Hidden less the hidden rows that were found; must end at zero
}

// mismatch describes the first difference, or returns "".
func (c *checker) mismatch(want *Database) string {
	switch {
	case c.malformed != "":
		return c.malformed
	case c.found.Keys != want.Keys || c.found.Expires != want.Expires:
		return fmt.Sprintf("%d rows, %d of them with an expiry time, want %d and %d",
			c.found.Keys, c.found.Expires, want.Keys, want.Expires)
	case c.found.Timed != want.Timed:
		return fmt.Sprintf("%d hashes have fields that expire, want %d", c.found.Timed, want.Timed)
	case c.found.Sum != want.Sum:
		return fmt.Sprintf("the rows add up to %016x, want %016x", c.found.Sum, want.Sum)
	case c.expirySumOfRows != c.expirySumOfTable:
		return "the expiry table does not list the expiry times of the rows"
	case c.pageSumOfRows != c.pageSumOfTable:
		return fmt.Sprintf("the pages of collections add up to %016x, want %016x",
			c.pageSumOfTable, c.pageSumOfRows)
	case c.found.Bytes != want.Bytes || c.storedBytes != want.Bytes:
		return fmt.Sprintf("the tables have %d bytes and the rows say %d, want %d",
			c.storedBytes, c.found.Bytes, want.Bytes)
	case c.uncounted != (Size{}):
		return fmt.Sprintf("the size of the hidden rows is too high by %+v", c.uncounted)
	}
	return ""
}

func (c *checker) readRows() error {
	return c.walk(layout.TableRow, func(k, stored []byte) error {
		position, key, err := layout.SplitRowKey(k)
		hash := layout.KeyHash(key)
		if err != nil || position != layout.KeyPosition(key, hash) {
			return datatype.ErrRow
		}
		row, h, err := layout.StoredInfo(c.r, c.found.Space, hash, k, len(key), stored)
		if err != nil {
			return err
		}
		c.found.Count(h, +1)
		if !h.System && c.hides != nil && c.hides(key) {
			c.uncounted.Rows--
			c.uncounted.Expires -= min(h.ExpireAt, 1)
			c.uncounted.Bytes -= h.Bytes
		}
		c.pageSumOfRows += row.PagesSum()
		if c.owners != nil {
			c.owners[h.Collection] = true
		}
		if h.ExpireAt != 0 {
			c.expirySumOfRows += layout.Mix(hash + layout.Mix(uint64(h.ExpireAt)))
		}
		return nil
	})
}

func (c *checker) readPages() error {
	return c.walk(layout.TablePage, func(k, stored []byte) error {
		v, err := layout.WholeRow(c.r, k, stored)
		if err != nil {
			return err
		}
		_, hash, _, err := layout.SplitEntryKey(k)
		row, rowErr := layout.DecodeRow(v)
		if err != nil || rowErr != nil || row.Kind != datatype.Page || !btree.Node(row.Value).Valid() {
			return datatype.ErrRow
		}
		if c.owners != nil && !c.owners[binary.BigEndian.Uint64(k[layout.SpacePrefix:])] {
			c.storedBytes -= int64(len(k) + len(v))
			return nil
		}
		c.pageSumOfTable += layout.RowSum(hash, &row)
		return nil
	})
}

func (c *checker) readExpiries() error {
	return c.walk(layout.TableExpiry, func(k, _ []byte) error {
		row, err := layout.SplitExpiryRow(k)
		if err != nil {
			return datatype.ErrRow
		}
		c.expirySumOfTable += layout.Mix(layout.KeyHash(row.Key) + layout.Mix(uint64(row.At)))
		return nil
	})
}

// walk calls fn with all rows of a table of the database. fn returns datatype.ErrRow for a malformed one.
func (c *checker) walk(table byte, fn func(k, stored []byte) error) error {
	it, err := c.r.NewIter(layout.SpaceOptions(table, c.found.Space))
	if err != nil {
		return err
	}
	defer it.Close()
	for ok := it.First(); ok && c.malformed == ""; ok = it.Next() {
		v, err := it.ValueAndErr()
		if err == nil {
			err = fn(it.Key(), v)
		}
		if errors.Is(err, datatype.ErrRow) {
			c.malformed = fmt.Sprintf("malformed row %q of table %c", layout.Shorten(it.Key()), table)
			break
		}
		if err != nil {
			return err
		}
		size := len(v)
		if layout.IsInParts(v) {
			size = int(layout.WholeSize(v))
		}
		c.storedBytes += int64(len(it.Key()) + size)
		c.sincePause += len(it.Key()) + size
		if c.sincePause >= checkChunk {
			c.sincePause = 0
			if err := c.pause(); err != nil {
				return err
			}
		}
	}
	return it.Error()
}
