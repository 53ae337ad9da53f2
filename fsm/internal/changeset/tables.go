package changeset

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/objstorage/objstorageprovider"
	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/cockroachdb/pebble/v2/vfs"

	"redoubt/fsm/internal/layout"
	"redoubt/fsm/internal/prefetch"
	"redoubt/internal/system/scheduling"
)

const (
	// Tables are split at column boundaries, subject to these size limits: see layout.ColumnEnd.
	tableBytesMin, tableBytesMax = 256 << 10, 16 << 20
	// tablePrefix begins the file names of the tables.
	tablePrefix = "ingested-"
)

// TableDir is where WriteTables writes tables, and in which format.
type TableDir struct {
	FS      vfs.FS
	Dir     string
	Options sstable.WriterOptions
	// TableBytes replaces tableBytesMax unless it is 0.
	TableBytes int
}

// RemoveLeftovers removes the tables that were written but never ingested, as after a crash.
func (d *TableDir) RemoveLeftovers() error {
	names, err := d.FS.List(d.Dir)
	for _, name := range names {
		if err == nil && strings.HasPrefix(name, tablePrefix) {
			err = d.FS.Remove(d.FS.PathJoin(d.Dir, name))
		}
	}
	return err
}

// ingester writes the tables of one Set, in ascending order of keys.
type ingester struct {
	Dir   TableDir
	to    Target
	paths []string
	table *sstable.Writer // nil: no table is open
	size  int             // of the open table
	steps scheduling.Steps

	dropped    []layout.KeyRange // range deletions that are not written yet
	expiries   []engineOrder     // position is the expiry time; number indexes the sorted rows
	last       []byte            // the last key that was added
	columnEnd  []byte            // of that key
	key, value []byte            // buffers for the next row
}

// WriteTables writes the same changes as WriteBatch, and the rows of meta, as tables for Pebble to ingest. It returns
// their paths.
func (s *Set) WriteTables(dir TableDir, meta *pebble.Batch, to Target) ([]string, error) {
	in := ingester{Dir: dir, to: to}
	plan, err := s.plan(to, in.steps.Take)
	if err != nil {
		return nil, err
	}
	in.dropped = disjoint(plan.ranges)
	for _, step := range []func() error{ // in the order of the engine's tables
		func() error { return in.addParts(s, plan.unnamed) },
		func() error { return in.addBatch(meta) },
		func() error { return in.addRows(s, plan.rows) },
		func() error { return in.addExpiries(s, plan.rows) },
		func() error { return in.dropBefore(nil) },
		in.closeTable,
	} {
		if err := step(); err != nil {
			_ = in.closeTable()
			_ = dir.RemoveLeftovers() // on a full disk, the next start needs the space
			return nil, err
		}
	}
	return in.paths, nil
}

// addParts adds the parts of long rows, and deletes the surplus parts of the previous rows.
func (in *ingester) addParts(s *Set, except []*Change) error {
	type part struct {
		key    []byte
		of     *Change
		number int
	}
	var parts []part
	for c := range s.Dirty {
		in.steps.Take()
		if slices.Contains(except, c) {
			continue
		}
		count, err := c.parts(in.to)
		if err != nil {
			return err
		}
		for number := range count {
			parts = append(parts, part{layout.AppendPartKey(nil, c.engineKey(), number), c, number})
		}
	}
	slices.SortFunc(parts, func(a, b part) int { return bytes.Compare(a.key, b.key) })
	for _, p := range parts {
		header, value := layout.Part(p.of.Row, p.of.engineKey(), p.number, in.to.Version)
		if header != nil {
			value = append(header, value...)
		}
		if err := in.add(p.key, value, len(value) == 0); err != nil {
			return err
		}
	}
	return nil
}

// addBatch adds the rows that a small batch sets or deletes.
func (in *ingester) addBatch(b *pebble.Batch) error {
	type row struct {
		key, value []byte
		deleted    bool
	}
	var rows []row
	for r := b.Reader(); len(r) > 0; {
		kind, key, value, _, err := r.Next()
		if err != nil {
			return err
		}
		rows = append(rows, row{key, value, kind != pebble.InternalKeyKindSet})
	}
	slices.Reverse(rows)
	slices.SortStableFunc(rows, func(a, b row) int { return bytes.Compare(a.key, b.key) })
	for _, r := range rows {
		if err := in.add(r.key, r.value, r.deleted); err != nil {
			return err
		}
	}
	return nil
}

// addRows adds pages and rows, and queues the resulting expiry table updates.
func (in *ingester) addRows(s *Set, rows []engineOrder) error {
	for i, at := range rows {
		in.steps.Take()
		if i%preloadBatch == 0 {
			s.preload(rows[i:min(i+preloadBatch, len(rows))])
		}
		c := s.list.at(at.number)
		if before, now := c.Stored.ExpireAt, c.Info().ExpireAt; before != now {
			in.noteExpiry(rows, i, before)
			in.noteExpiry(rows, i, now)
		}
		if !c.writesRow() {
			continue
		}
		if c.Space&layout.PageBit != 0 {
			in.key = layout.AppendEntryKey(in.key[:0], c.Space, c.Hash, c.Key)
		} else {
			in.key = layout.AppendRowKey(in.key[:0], c.Space, at.position, c.Key)
		}
		if size := c.Row.EncodedSize(); layout.ShouldSplit(c.Row, in.to.Version) {
			in.value = layout.AppendHead(in.value[:0], c.Row, in.to.Version)
		} else {
			in.value = slices.Grow(in.value[:0], size)[:size]
			c.Row.Encode(in.value)
		}
		if err := in.add(in.key, in.value, c.Row.Kind == 0); err != nil {
			return err
		}
	}
	return nil
}

// noteExpiry queues an expiry table insertion or deletion for rows[row] at the given time.
func (in *ingester) noteExpiry(rows []engineOrder, row int, at int64) {
	if at != 0 {
		if in.expiries == nil {
			in.expiries = make([]engineOrder, 0, 2*(len(rows)-row))
		}
		in.expiries = append(in.expiries, engineOrder{rows[row].space, int32(row), uint64(at)})
	}
}

// addExpiries adds what addRows has noted.
func (in *ingester) addExpiries(s *Set, rows []engineOrder) error {
	compare := func(a, b engineOrder) int {
		in.steps.Take()
		return cmp.Or(cmp.Compare(a.space, b.space), cmp.Compare(a.position, b.position), int(a.number-b.number))
	}
	radixSort(in.expiries, in.steps.Take, func(some []engineOrder) { slices.SortFunc(some, compare) })
	for i, x := range in.expiries {
		in.steps.Take()
		if i+lookAhead < len(in.expiries) {
			prefetch.Value(s.list.at(rows[in.expiries[i+lookAhead].number].number))
		}
		c, at := s.list.at(rows[x.number].number), int64(x.position)
		in.key = layout.AppendExpiryKey(in.key[:0], c.Space, at, rows[x.number].position, c.Key)
		if err := in.add(in.key, nil, at == c.Stored.ExpireAt); err != nil {
			return err
		}
	}
	return nil
}

// disjoint sorts the ranges that a set deletes, and removes those that lie within others.
func disjoint(all []layout.KeyRange) []layout.KeyRange {
	slices.SortFunc(all, func(a, b layout.KeyRange) int { return bytes.Compare(a.From, b.From) })
	out := all[:0]
	for _, r := range all { // the pages of a collection are in the range of their space
		if n := len(out); n > 0 && bytes.Compare(r.To, out[n-1].To) <= 0 {
			continue
		}
		out = append(out, r)
	}
	return out
}

// add writes a row or a tombstone, unless it repeats the previous key or lies in a range that the set drops. Keys must
// be added in sorted order.
func (in *ingester) add(key, value []byte, deleted bool) error {
	if bytes.Equal(key, in.last) {
		return nil
	}
	if err := in.enterColumn(key); err != nil {
		return err
	}
	in.last = append(in.last[:0], key...)
	if err := in.dropBefore(key); err != nil || len(in.dropped) > 0 && bytes.Compare(in.dropped[0].From, key) <= 0 {
		return err
	}
	if err := in.openTable(); err != nil {
		return err
	}
	if deleted {
		in.size += len(key)
		return in.table.Delete(key)
	}
	in.size += len(key) + len(value)
	return in.table.Set(key, value)
}

// enterColumn ends the open table if a key is the first of its column.
func (in *ingester) enterColumn(key []byte) error {
	if bytes.Compare(key, in.columnEnd) < 0 {
		return nil
	}
	in.columnEnd = layout.ColumnEnd(key)
	if in.size < tableBytesMin {
		return nil
	}
	return in.closeTable()
}

// dropBefore writes the pending range deletions that end at or before key, or all of them if key is nil.
func (in *ingester) dropBefore(key []byte) error {
	for ; len(in.dropped) > 0 &&
		(key == nil || bytes.Compare(in.dropped[0].To, key) <= 0); in.dropped = in.dropped[1:] {
		if err := in.openTable(); err != nil {
			return err
		}
		if err := in.table.DeleteRange(in.dropped[0].From, in.dropped[0].To); err != nil {
			return err
		}
	}
	return nil
}

// openTable starts a new table unless the current one still has room.
func (in *ingester) openTable() error {
	if in.table != nil && in.size < cmp.Or(in.Dir.TableBytes, tableBytesMax) {
		return nil
	}
	if err := in.closeTable(); err != nil {
		return err
	}
	path := in.Dir.FS.PathJoin(in.Dir.Dir, fmt.Sprintf("%s%d.sst", tablePrefix, len(in.paths)))
	file, err := in.Dir.FS.Create(path, vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}
	in.paths = append(in.paths, path)
	in.size = 0
	in.table = sstable.NewWriter(objstorageprovider.NewFileWritable(file), in.Dir.Options)
	return nil
}

func (in *ingester) closeTable() error {
	if in.table == nil {
		return nil
	}
	err := in.table.Close()
	in.table = nil
	return err
}
