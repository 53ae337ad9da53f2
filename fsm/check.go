package fsm

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"redoubt/fsm/internal/btree"
)

// CorruptError reports rows that differ from what the log has written: they do not add up to the sum that
// was updated with every write.
type CorruptError struct {
	DB     int
	Detail string
}

func (e *CorruptError) Error() string {
	return fmt.Sprintf("database %d: %s", e.DB, e.Detail)
}

// checkChunk is how many bytes of rows are read between two calls of pause.
const checkChunk = 1 << 20

// Check reads all rows and compares them with the sums of their databases, while Apply and Read continue. It
// returns the position that it has checked. A difference is a *CorruptError. pause is called after every
// piece of work. If it returns an error, the check ends with that error.
func (m *Machine) Check(pause func() error) (Position, error) {
	if err := m.enter(); err != nil {
		return Position{}, err
	}
	defer m.leave()
	state, err := m.freeze()
	if err != nil {
		return Position{}, err
	}
	defer state.Close()
	err = state.ks.check(state, func() error {
		if m.isClosed() { // Close waits for the check
			return ErrClosed
		}
		return pause()
	})
	return state.at, err
}

func (m *Machine) isClosed() bool {
	m.mu.RLock()
	defer m.mu.RUnlock()
	return m.closed
}

// verifyRows checks the rows of a state that no machine has open.
func verifyRows(fs vfs.FS, dir string) error {
	return withEngine(fs, dir, func(db *pebble.DB) error {
		ks, err := readKeyspace(db)
		if err != nil {
			return err
		}
		return ks.check(db, func() error { return nil })
	})
}

// check compares the rows in r with the counters and sums.
func (ks *keyspace) check(r pebble.Reader, pause func() error) error {
	for i, kept := range ks.everyDB() {
		c := checker{r: r, pause: pause, found: database{space: kept.space}}
		detail, err := c.check(&kept)
		if detail != "" && err == nil {
			// The first release could leave pages behind that belong to no collection. They do no harm.
			c = checker{r: r, pause: pause, found: database{space: kept.space}, owners: map[uint64]bool{}}
			detail, err = c.check(&kept)
		}
		if err != nil {
			return fmt.Errorf("check of database %d: %w", i, located(err))
		}
		if detail != "" {
			return &CorruptError{i, detail}
		}
	}
	return nil
}

// check reads the tables of the database and describes the first difference, if there is one.
func (c *checker) check(kept *database) (detail string, err error) {
	for _, table := range []func() error{c.rows, c.pageRows, c.expiries} {
		if err := table(); err != nil {
			return "", err
		}
	}
	return c.differs(kept), nil
}

// checker counts and adds up the rows of one database.
type checker struct {
	r       pebble.Reader
	pause   func() error
	read    int // bytes since the last pause
	found   database
	rowsDue uint64 // sum over the rows with an expiry time; must equal
	listed  uint64 // the sum over the expiry table
	owned   uint64 // sum of the pages by the rows of their collections; must equal
	pages   uint64 // the sum over the pages themselves
	stored  int64  // bytes of all tables
	strange string // describes a malformed row, if there is one
	// owners has the ids of all collections, to leave out pages that belong to none. nil: all pages count.
	owners map[uint64]bool
}

// differs describes the first difference, or returns "".
func (c *checker) differs(kept *database) string {
	switch {
	case c.strange != "":
		return c.strange
	case c.found.keys != kept.keys || c.found.expires != kept.expires:
		return fmt.Sprintf("%d rows, %d of them with an expiry time, want %d and %d",
			c.found.keys, c.found.expires, kept.keys, kept.expires)
	case c.found.timed != kept.timed:
		return fmt.Sprintf("%d hashes have fields that expire, want %d", c.found.timed, kept.timed)
	case c.found.sum != kept.sum:
		return fmt.Sprintf("the rows add up to %016x, want %016x", c.found.sum, kept.sum)
	case c.rowsDue != c.listed:
		return "the expiry table does not list the expiry times of the rows"
	case c.owned != c.pages:
		return fmt.Sprintf("the pages of collections add up to %016x, want %016x", c.pages, c.owned)
	case c.found.bytes != kept.bytes || c.stored != kept.bytes:
		return fmt.Sprintf("the tables have %d bytes and the rows say %d, want %d", c.stored, c.found.bytes, kept.bytes)
	}
	return ""
}

func (c *checker) rows() error {
	return c.walk(tableRow, func(k, stored []byte) error {
		position, key, err := splitRowKey(k)
		hash := keyHash(key)
		if err != nil || position != keyPosition(key, hash) {
			return errRow
		}
		row, h, err := storedInfo(c.r, c.found.space, k, key, stored)
		if err != nil {
			return err
		}
		c.found.count(h, +1)
		c.owned += row.pagesSum()
		if c.owners != nil {
			c.owners[h.collection] = true
		}
		if h.expireAt != 0 {
			c.rowsDue += mix(hash + mix(uint64(h.expireAt)))
		}
		return nil
	})
}

func (c *checker) pageRows() error {
	return c.walk(tablePage, func(k, stored []byte) error {
		v, err := wholeRow(c.r, k, stored)
		if err != nil {
			return err
		}
		_, hash, _, err := splitEntryKey(k)
		row, rowErr := decodeRow(v)
		if err != nil || rowErr != nil || row.Kind != Page || !btree.Node(row.Value).Valid() {
			return errRow
		}
		if c.owners != nil && !c.owners[binary.BigEndian.Uint64(k[spacePrefix:])] {
			c.stored -= int64(len(k) + len(v))
			return nil
		}
		c.pages += rowSum(hash, &row)
		return nil
	})
}

func (c *checker) expiries() error {
	return c.walk(tableExpiry, func(k, _ []byte) error {
		at, key, err := splitExpiryKey(k)
		if err != nil {
			return errRow
		}
		c.listed += mix(keyHash(key) + mix(uint64(at)))
		return nil
	})
}

// walk calls fn with all rows of a table of the database. fn returns errRow for a malformed one.
func (c *checker) walk(table byte, fn func(k, stored []byte) error) error {
	it, err := c.r.NewIter(&pebble.IterOptions{
		LowerBound: appendSpace(nil, table, c.found.space), UpperBound: appendSpace(nil, table, c.found.space+1),
	})
	if err != nil {
		return err
	}
	defer it.Close()
	for ok := it.First(); ok && c.strange == ""; ok = it.Next() {
		v, err := it.ValueAndErr()
		if err == nil {
			err = fn(it.Key(), v)
		}
		if errors.Is(err, errRow) {
			c.strange = fmt.Sprintf("malformed row %q of table %c", shorten(it.Key()), table)
			break
		}
		if err != nil {
			return err
		}
		size := len(v)
		if isInParts(v) {
			size = int(partsSize(v))
		}
		c.stored += int64(len(it.Key()) + size)
		if c.read += len(it.Key()) + size; c.read >= checkChunk {
			c.read = 0
			if err := c.pause(); err != nil {
				return err
			}
		}
	}
	return it.Error()
}
