package fsm

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/objstorage/objstorageprovider"
	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/cockroachdb/pebble/v2/vfs"

	"redoubt/internal/scheduling"
)

// A large write buffer is written as tables, which the engine then adopts all at once. So a crash leaves either nothing of
// the buffer or all of it, as with a batch. A batch would be a second copy of the buffer in memory until it is flushed, and
// Pebble's batches have less than 4 GB: an entry of the first release has no bounds. But the tables are on the disk before
// the engine has them, for which no reader should wait unless the buffer has grown far beyond its size.

const (
	// backgroundBatchBytes is the size from which a buffer is written as tables if nobody waits for it.
	backgroundBatchBytes = 4 << 20
	// batchBytesMin and batchBytesMax bound that size for all others. Before rows have parts, only the latter counts: a long
	// row would be a block of such a table, which every search nearby has to read.
	batchBytesMin, batchBytesMax = 48 << 20, 2 << 30
	// ingestedTableBytes is about the size of one of these tables. Of large ones, each compaction would rewrite more.
	ingestedTableBytes = 8 << 20
	// ingestedTable begins the names of these tables.
	ingestedTable = "ingested-"
)

// ingester writes tables for the engine of a machine.
type ingester struct {
	fs      vfs.FS
	dir     string
	options sstable.WriterOptions
	paths   []string
	table   *sstable.Writer // nil: none was begun
	size    int
	steps   scheduling.Steps

	dropped          []keyRange // that have yet to be written
	expiries         []expiryChange
	last, key, value []byte // the last key, and room for the next row
}

// maxBatch returns the size from which a buffer is written as tables.
func (m *Machine) maxBatch(buf *writeBuffer, awaited bool) int64 {
	switch {
	case m.batchBytes != 0:
		return m.batchBytes
	case !buf.storesParts():
		return batchBytesMax
	case !awaited:
		return backgroundBatchBytes
	}
	return min(max(m.bufferBytes+m.bufferBytes/2, batchBytesMin), batchBytesMax)
}

// ingest is write for a buffer that is too large for a batch.
func (m *Machine) ingest(buf *writeBuffer) error {
	meta := m.db.NewBatch()
	defer meta.Close()
	in := m.ingester
	rows := buf.sorted(in.steps.Take)
	in.dropped = buf.droppedRanges()
	for _, step := range []func() error{ // in the order of the engine's tables
		func() error { return in.addParts(buf) },
		func() error { return cmp.Or(buf.writeMeta(meta, &m.writtenKS), in.addBatch(meta)) },
		func() error { return in.addRows(buf, rows) },
		func() error { return in.addExpiries(buf, rows) },
		func() error { return in.dropBefore(nil) },
		in.closeTable,
	} {
		if err := step(); err != nil {
			_ = in.closeTable()
			_ = in.removeTables() // on a full disk the next start needs their room
			return err
		}
	}
	if err := m.db.Ingest(context.Background(), in.paths); err != nil {
		return fmt.Errorf("ingest tables: %w", err)
	}
	return nil
}

// addParts adds the parts of long rows, and the deletion of those that they had before.
func (in *ingester) addParts(buf *writeBuffer) error {
	type part struct {
		key    []byte
		of     *change
		number int
	}
	var parts []part
	for i := buf.list.count - 1; i >= 0 && buf.storesParts(); i-- {
		in.steps.Take()
		if c := buf.list.at(i); c.dirty {
			for number := range c.parts() {
				parts = append(parts, part{appendPartKey(nil, c.engineKey(), number), c, number})
			}
		}
	}
	slices.SortStableFunc(parts, func(a, b part) int { return bytes.Compare(a.key, b.key) })
	for _, p := range parts {
		in.value = p.of.row.appendPart(in.value[:0], p.of.engineKey(), p.number)
		if err := in.add(p.key, in.value, len(in.value) == 0); err != nil {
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

// addRows adds pages and rows, and notes what they change in the expiry table.
func (in *ingester) addRows(buf *writeBuffer, rows []engineOrder) error {
	for i, at := range rows {
		in.steps.Take()
		if i%callBatch == 0 {
			buf.preload(rows[i:min(i+callBatch, len(rows))])
		}
		c := buf.list.at(at.number)
		if before, now := c.stored.expireAt, c.info().expireAt; before != now {
			in.noteExpiry(expiryChange{before, int32(i), true})
			in.noteExpiry(expiryChange{now, int32(i), false})
		}
		if !c.writesRow() || buf.isReplaced(rows[i:]) {
			continue
		}
		if e := c.entry; e.space&pageBit != 0 {
			in.key = appendEntryKey(in.key[:0], e.space, e.hash, e.key)
		} else {
			in.key = appendRowKey(in.key[:0], e.space, at.position, e.key)
		}
		if size := c.row.encodedSize(); buf.storesParts() && size >= longRow {
			in.value = append(in.value[:0], partsHead(size)...)
		} else {
			in.value = slices.Grow(in.value[:0], size)[:size]
			c.row.encode(in.value)
		}
		if err := in.add(in.key, in.value, c.row.Kind == 0); err != nil {
			return err
		}
	}
	return nil
}

// isReplaced says whether a later change writes the row of the first of these sorted ones again.
func (b *writeBuffer) isReplaced(rows []engineOrder) bool {
	for _, later := range rows[1:] {
		if b.compareKeys(rows[0], later) != 0 {
			break
		}
		if b.list.at(later.number).writesRow() {
			return true
		}
	}
	return false
}

// expiryChange is a row of the expiry table that is added or deleted.
type expiryChange struct {
	at      int64
	row     int32 // among the sorted ones
	deleted bool
}

func (in *ingester) noteExpiry(x expiryChange) {
	if x.at != 0 {
		in.expiries = append(in.expiries, x)
	}
}

// addExpiries adds what addRows has noted.
func (in *ingester) addExpiries(buf *writeBuffer, rows []engineOrder) error {
	slices.SortFunc(in.expiries, func(a, b expiryChange) int {
		in.steps.Take()
		p, q := rows[a.row], rows[b.row]
		if order := cmp.Or(cmp.Compare(p.space, q.space), cmp.Compare(a.at, b.at)); order != 0 {
			return order
		}
		return cmp.Or(buf.compareKeys(p, q), cmp.Compare(q.number, p.number)) // the last change of a key counts
	})
	for _, x := range in.expiries {
		in.steps.Take()
		e := buf.list.at(rows[x.row].number).entry
		in.key = appendExpiryKey(in.key[:0], e.space, x.at, rows[x.row].position, e.key)
		if err := in.add(in.key, nil, x.deleted); err != nil {
			return err
		}
	}
	return nil
}

// droppedRanges returns the ranges that the buffer deletes, in their order and without overlaps.
func (b *writeBuffer) droppedRanges() []keyRange {
	var all []keyRange
	for _, d := range b.dropped {
		all = append(all, d.ranges()...)
	}
	slices.SortFunc(all, func(a, b keyRange) int { return bytes.Compare(a.from, b.from) })
	out := all[:0]
	for _, r := range all { // the pages of a collection are in the range of their space
		if n := len(out); n > 0 && bytes.Compare(r.to, out[n-1].to) <= 0 {
			continue
		}
		out = append(out, r)
	}
	return out
}

// add adds a row or its deletion, unless the last one had the same key, or the buffer drops its range. Keys must not descend.
func (in *ingester) add(key, value []byte, deleted bool) error {
	if bytes.Equal(key, in.last) {
		return nil
	}
	in.last = append(in.last[:0], key...)
	if err := in.dropBefore(key); err != nil || len(in.dropped) > 0 && bytes.Compare(in.dropped[0].from, key) <= 0 {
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

// dropBefore adds the deletion of the ranges that end before a key, or of all if that is nil.
func (in *ingester) dropBefore(key []byte) error {
	for ; len(in.dropped) > 0 && (key == nil || bytes.Compare(in.dropped[0].to, key) <= 0); in.dropped = in.dropped[1:] {
		if err := in.openTable(); err != nil {
			return err
		}
		if err := in.table.DeleteRange(in.dropped[0].from, in.dropped[0].to); err != nil {
			return err
		}
	}
	return nil
}

// removeTables removes the tables that a crash has left before the engine had adopted them.
func (in *ingester) removeTables() error {
	names, err := in.fs.List(in.dir)
	for _, name := range names {
		if err == nil && strings.HasPrefix(name, ingestedTable) {
			err = in.fs.Remove(in.fs.PathJoin(in.dir, name))
		}
	}
	return err
}

// openTable begins a table unless there is one that is not full.
func (in *ingester) openTable() error {
	if in.table != nil && in.size < ingestedTableBytes {
		return nil
	}
	if err := in.closeTable(); err != nil {
		return err
	}
	path := in.fs.PathJoin(in.dir, fmt.Sprintf("%s%d.sst", ingestedTable, len(in.paths)))
	file, err := in.fs.Create(path, vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}
	in.paths, in.size = append(in.paths, path), 0
	in.table = sstable.NewWriter(objstorageprovider.NewFileWritable(file), in.options)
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
