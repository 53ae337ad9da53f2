package changeset

import (
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"redoubt/fsm/internal/layout"
	"redoubt/internal/datatype"
	"redoubt/internal/storage/engine"
)

// Target is the engine to which a Set is written.
type Target struct {
	Engine  engine.Reader // has the rows before the changes
	Version uint32        // the cluster version, which decides the form of long rows
}

// WriteBatch adds the changes to a batch.
func (s *Set) WriteBatch(b *pebble.Batch, to Target) error {
	plan, err := s.plan(to, func() {})
	if err != nil {
		return err
	}
	for order := range slices.Chunk(plan.rows, preloadBatch) {
		s.preload(order)
		for _, at := range order {
			if err := s.list.at(at.number).writeTo(b, to); err != nil {
				return err
			}
		}
	}
	// Range deletions come last, because they also apply to rows that were written before in the same batch.
	for _, r := range plan.ranges {
		if err := b.DeleteRange(r.From, r.To, nil); err != nil {
			return err
		}
	}
	return nil
}

// engineKey returns the key of the row in the engine.
func (c *Change) engineKey() []byte {
	return layout.AppendEntryKey(nil, c.Space, c.Hash, c.Key)
}

// writeTo adds the row, its expiry time and its parts to a batch.
func (c *Change) writeTo(b *pebble.Batch, to Target) error {
	if err := c.writeRow(b, to.Version); err != nil {
		return err
	}
	if err := c.writeExpiry(b); err != nil {
		return err
	}
	return c.writeParts(b, to)
}

// writesRow reports whether writeRow adds something.
func (c *Change) writesRow() bool { return c.Row.Kind != 0 || c.Stored.Exists }

// writeRow adds the row, or its deletion, to a batch.
func (c *Change) writeRow(b *pebble.Batch, version uint32) error {
	rowSize := layout.RowPrefix + len(c.Key)
	if c.Space&layout.PageBit != 0 {
		rowSize = layout.SpacePrefix + len(c.Key)
	}
	switch {
	case layout.ShouldSplit(c.Row, version):
		return b.Set(c.engineKey(), layout.AppendHead(nil, c.Row, version), nil)
	case c.Row.Kind != 0:
		op := b.SetDeferred(rowSize, c.Row.EncodedSize())
		layout.AppendEntryKey(op.Key[:0], c.Space, c.Hash, c.Key)
		c.Row.Encode(op.Value)
		return op.Finish()
	case c.Stored.Exists:
		op := b.DeleteDeferred(rowSize)
		layout.AppendEntryKey(op.Key[:0], c.Space, c.Hash, c.Key)
		return op.Finish()
	}
	return nil
}

// writeExpiry adds the changes of the expiry table to a batch.
func (c *Change) writeExpiry(b *pebble.Batch) error {
	now := c.Info()
	if now.ExpireAt == c.Stored.ExpireAt {
		return nil
	}
	position := layout.KeyPosition(c.Key, c.Hash)
	expirySize := layout.ExpiryPrefix + len(c.Key)
	if c.Stored.ExpireAt != 0 {
		op := b.DeleteDeferred(expirySize)
		layout.AppendExpiryKey(op.Key[:0], c.Space, c.Stored.ExpireAt, position, c.Key)
		if err := op.Finish(); err != nil {
			return err
		}
	}
	if now.ExpireAt == 0 {
		return nil
	}
	op := b.SetDeferred(expirySize, 0)
	layout.AppendExpiryKey(op.Key[:0], c.Space, now.ExpireAt, position, c.Key)
	return op.Finish()
}

// parts returns how many parts a change writes or deletes.
func (c *Change) parts(to Target) (int, error) {
	kindBefore := datatype.String // unknown, so assume the kind with the lowest split threshold
	if c.Space&layout.PageBit != 0 {
		kindBefore = datatype.Page
	}
	bytes := c.Stored.Bytes - int64(len(c.Key)) // the name is in no part
	if c.Stored.ExpireAt != 0 {
		bytes -= int64(len(c.Key))
	}
	if c.Stored.Collection != 0 || bytes < int64(layout.SplitThreshold(kindBefore, to.Version)) {
		bytes = 0
	}
	if layout.ShouldSplit(c.Row, to.Version) {
		bytes = max(bytes, int64(layout.BytesInParts(c.Row, to.Version)))
		if c.Row.Kind == datatype.String && !c.rewritten {
			if stored, err := layout.HasValue(to.Engine, c.engineKey(), c.Row.Value); stored || err != nil {
				return 0, err
			}
		}
	}
	if bytes == 0 {
		return 0, nil
	}
	size := int64(layout.PartSize(c.engineKey()))
	return int((bytes + size - 1) / size), nil
}

// writeParts adds the parts of a row to a batch, and deletes the surplus parts of the previous row.
func (c *Change) writeParts(b *pebble.Batch, to Target) error {
	parts, err := c.parts(to)
	for i := 0; i < parts && err == nil; i++ {
		key := c.engineKey()
		header, value := layout.Part(c.Row, key, i, to.Version)
		if len(value) == 0 {
			err = b.Delete(layout.AppendPartKey(nil, key, i), nil)
			continue
		}
		op := b.SetDeferred(1+len(key)+4, len(header)+len(value))
		layout.AppendPartKey(op.Key[:0], key, i)
		copy(op.Value[copy(op.Value, header):], value)
		err = op.Finish()
	}
	return err
}
