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

// Check compares the rows in r with the counters and sums.
func (ks *State) Check(r pebble.Reader, pause func() error) error {
	for i, want := range ks.everyDB() {
		fresh := checker{r: r, pause: pause, found: Database{Space: want.Space}}
		if i == ks.SpreadDB() && ks.ownership != nil && !ks.ownership.Suspended { // a repair may be recounting
			fresh.hides = func(key []byte) bool { return ks.ownership.Hides(ks.ownership.Internal.Place(i, key)) }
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
	for _, table := range []func() error{c.rows, c.pageRows, c.expiries} {
		if err := table(); err != nil {
			return "", err
		}
	}
	return c.differs(want), nil
}

// checker counts and adds up the rows of one database.
type checker struct {
	r         pebble.Reader
	pause     func() error
	read      int // bytes since the last pause
	found     Database
	rowsDue   uint64 // sum over the rows with an expiry time
	listed    uint64 // sum over the expiry table; must equal rowsDue
	owned     uint64 // sum of the pages according to the rows of their collections
	pages     uint64 // sum over the pages themselves; must equal owned
	stored    int64  // bytes of all tables
	malformed string // describes a malformed row, if there is one
	// owners is the set of collection IDs, used to skip orphaned pages. If it is nil, all pages are counted.
	owners map[uint64]bool

	hides     func(key []byte) bool // nil: no row is hidden
	uncounted Size                  // State.Hidden less the hidden rows that were found
}

// differs describes the first difference, or returns "".
func (c *checker) differs(want *Database) string {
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
	case c.rowsDue != c.listed:
		return "the expiry table does not list the expiry times of the rows"
	case c.owned != c.pages:
		return fmt.Sprintf("the pages of collections add up to %016x, want %016x", c.pages, c.owned)
	case c.found.Bytes != want.Bytes || c.stored != want.Bytes:
		return fmt.Sprintf("the tables have %d bytes and the rows say %d, want %d", c.stored, c.found.Bytes, want.Bytes)
	case c.uncounted != (Size{}):
		return fmt.Sprintf("the size of the hidden rows is too high by %+v", c.uncounted)
	}
	return ""
}

func (c *checker) rows() error {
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
		c.owned += row.PagesSum()
		if c.owners != nil {
			c.owners[h.Collection] = true
		}
		if h.ExpireAt != 0 {
			c.rowsDue += layout.Mix(hash + layout.Mix(uint64(h.ExpireAt)))
		}
		return nil
	})
}

func (c *checker) pageRows() error {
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
			c.stored -= int64(len(k) + len(v))
			return nil
		}
		c.pages += layout.RowSum(hash, &row)
		return nil
	})
}

func (c *checker) expiries() error {
	return c.walk(layout.TableExpiry, func(k, _ []byte) error {
		row, err := layout.SplitExpiryRow(k)
		if err != nil {
			return datatype.ErrRow
		}
		c.listed += layout.Mix(layout.KeyHash(row.Key) + layout.Mix(uint64(row.At)))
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
		c.stored += int64(len(it.Key()) + size)
		c.read += len(it.Key()) + size
		if c.read >= checkChunk {
			c.read = 0
			if err := c.pause(); err != nil {
				return err
			}
		}
	}
	return it.Error()
}
