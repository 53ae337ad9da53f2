package changeset

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"runtime"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"redoubt/fsm/internal/layout"
	"redoubt/internal/engine"
)

// WriteBatch adds the changes to a batch. If parts is set, long rows are stored in parts.
func (s *Set) WriteBatch(b *pebble.Batch, parts bool) error {
	for order := range slices.Chunk(s.sorted(func() {}), preloadBatch) {
		s.preload(order)
		for _, at := range order {
			if err := s.list.at(at.number).writeTo(b, parts); err != nil {
				return err
			}
		}
	}
	// Range deletions come last, because they also apply to rows that were written before in the same batch.
	for _, d := range s.dropped {
		for _, r := range d.ranges() {
			if err := b.DeleteRange(r.From, r.To, nil); err != nil {
				return err
			}
		}
	}
	return nil
}

// preload touches the beginning of these rows, which are scattered in memory, so that the processor loads them in
// parallel.
func (s *Set) preload(order []engineOrder) {
	read := byte(0)
	for _, at := range order {
		c := s.list.at(at.number)
		if v := c.Row.Value; len(v) > 0 {
			read |= v[0]
		}
		read |= byte(c.Entry.Space)
	}
	runtime.KeepAlive(read)
}

// engineOrder is the sort key of a change.
type engineOrder struct {
	space    uint32 // with layout.PageBit inverted, because pages come first
	number   int32  // of the change, so that the changes of one key keep their order
	position uint64 // of a row; of a page, the id of its collection
}

// sorted returns the dirty changes in the engine's order. Pebble sorts large batches too, but it compares whole keys
// that are scattered in memory. sorted calls step regularly, so that the caller can yield.
func (s *Set) sorted(step func()) []engineOrder {
	order := make([]engineOrder, 0, s.list.count)
	for i := range s.list.count {
		step()
		c := s.list.at(i)
		if !c.Dirty {
			continue
		}
		at := engineOrder{c.Entry.Space ^ layout.PageBit, i, 0}
		if c.Entry.Space&layout.PageBit != 0 {
			at.position = binary.BigEndian.Uint64(c.Entry.Key)
		} else {
			at.position = layout.KeyPosition(c.Entry.Key, c.Entry.Hash)
		}
		order = append(order, at)
	}
	slices.SortFunc(order, func(a, b engineOrder) int {
		step()
		return cmp.Or(s.compareKeys(a, b), int(a.number-b.number))
	})
	return order
}

// compareKeys compares the keys that two changes have in the engine.
func (s *Set) compareKeys(a, b engineOrder) int {
	switch {
	case a.space != b.space:
		return cmp.Compare(a.space, b.space)
	case a.position != b.position:
		return cmp.Compare(a.position, b.position)
	}
	return bytes.Compare(s.list.at(a.number).Entry.Key, s.list.at(b.number).Entry.Key)
}

// engineKey returns the key of the row in the engine.
func (c *Change) engineKey() []byte {
	return layout.AppendEntryKey(nil, c.Entry.Space, c.Entry.Hash, c.Entry.Key)
}

// writeTo adds the row and its expiry time to a batch, and its parts if parts is set.
func (c *Change) writeTo(b *pebble.Batch, parts bool) error {
	if err := c.writeRow(b, parts); err != nil {
		return err
	}
	if err := c.writeExpiry(b); err != nil || !parts {
		return err
	}
	return c.writeParts(b)
}

// writesRow reports whether writeRow adds something.
func (c *Change) writesRow() bool { return c.Row.Kind != 0 || c.Stored.Exists }

// writeRow adds the row, or its deletion, to a batch.
func (c *Change) writeRow(b *pebble.Batch, parts bool) error {
	e := c.Entry
	rowSize := layout.RowPrefix + len(e.Key)
	if e.Space&layout.PageBit != 0 {
		rowSize = layout.SpacePrefix + len(e.Key)
	}
	switch {
	case parts && c.Row.EncodedSize() >= layout.LongRow:
		return b.Set(c.engineKey(), layout.PartsHead(c.Row.EncodedSize()), nil)
	case c.Row.Kind != 0:
		op := b.SetDeferred(rowSize, c.Row.EncodedSize())
		layout.AppendEntryKey(op.Key[:0], e.Space, e.Hash, e.Key)
		c.Row.Encode(op.Value)
		return op.Finish()
	case c.Stored.Exists:
		op := b.DeleteDeferred(rowSize)
		layout.AppendEntryKey(op.Key[:0], e.Space, e.Hash, e.Key)
		return op.Finish()
	}
	return nil
}

// writeExpiry adds the changes of the expiry table to a batch.
func (c *Change) writeExpiry(b *pebble.Batch) error {
	e, now := c.Entry, c.Info()
	if now.ExpireAt == c.Stored.ExpireAt {
		return nil
	}
	position, expirySize := layout.KeyPosition(e.Key, e.Hash), layout.ExpiryPrefix+len(e.Key)
	if c.Stored.ExpireAt != 0 {
		op := b.DeleteDeferred(expirySize)
		layout.AppendExpiryKey(op.Key[:0], e.Space, c.Stored.ExpireAt, position, e.Key)
		if err := op.Finish(); err != nil {
			return err
		}
	}
	if now.ExpireAt == 0 {
		return nil
	}
	op := b.SetDeferred(expirySize, 0)
	layout.AppendExpiryKey(op.Key[:0], e.Space, now.ExpireAt, position, e.Key)
	return op.Finish()
}

// parts returns how many parts a change writes or deletes.
func (c *Change) parts() int {
	bytes := int64(0)
	if c.Stored.Collection == 0 {
		bytes = c.Stored.Bytes
	}
	if bytes = max(bytes, int64(c.Row.EncodedSize())); bytes < layout.LongRow {
		return 0
	}
	size := int64(layout.PartSize(c.engineKey()))
	return int((bytes + size - 1) / size)
}

// writeParts adds the parts of a row to a batch, and deletes the surplus parts of the previous row.
func (c *Change) writeParts(b *pebble.Batch) error {
	size := c.Row.EncodedSize()
	if size < layout.LongRow {
		size = 0
	}
	for i := range c.parts() {
		key := c.engineKey()
		n := min(layout.PartSize(key), size-i*layout.PartSize(key))
		if n <= 0 {
			if err := b.Delete(layout.AppendPartKey(nil, key, i), nil); err != nil {
				return err
			}
			continue
		}
		op := b.SetDeferred(1+len(key)+4, n)
		layout.AppendPartKey(op.Key[:0], key, i)
		layout.AppendPart(op.Value[:0], c.Row, key, i)
		if err := op.Finish(); err != nil {
			return err
		}
	}
	return nil
}

// Overlay returns the engine as it will be after the changes, for a command that iterates over keys. It is valid until the
// next change. Building it takes time in proportion to the set, but such commands are rare in the log.
func (s *Set) Overlay(db *pebble.DB) (_ engine.Reader, err error) {
	defer engine.Catch(&err)
	if s.indexed == nil {
		b := db.NewIndexedBatch()
		if err := s.WriteBatch(b, false); err != nil {
			return engine.Reader{}, err
		}
		s.indexed = b
	}
	return engine.NewReader(s.indexed), nil
}

func (s *Set) closeOverlay() {
	if s.indexed != nil {
		s.indexed.Close() // closing an uncommitted batch cannot fail
		s.indexed = nil
	}
}

// preloadBatch is how many rows are preloaded at once.
const preloadBatch = 64
