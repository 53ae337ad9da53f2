package slotcopy

import (
	"bytes"
	"slices"

	"redoubt/fsm/internal/layout"
	"redoubt/internal/datatype"
	"redoubt/internal/datatype/btree"
	"redoubt/internal/datatype/registry"
	"redoubt/internal/datatype/stringtype"
	"redoubt/internal/redis/slots"
)

// Import stores a piece from Snapshot.Export as hidden rows in a slot range. It returns an error if the piece is
// malformed or inconsistent with the existing rows, in which case the caller must roll back the call. This fails the
// slot move but not the node.
//
// Import only validates what the state machine relies on while the rows are hidden. The contents of values are trusted.
func Import(target Target, r slots.Range, piece []byte, role Role) error {
	im := importer{
		target: target,
		role:   role,
		slots:  r,
		served: target.Served(),
	}
	if im.served.Intersect(r.Set()) != (slots.Set{}) {
		return errPieceMisfit
	}
	err := eachRecord(piece, im.record)
	im.close()
	return err
}

// An importer holds the state of one Import call.
type importer struct {
	target Target
	role   Role
	slots  slots.Range // that arrive
	served slots.Set

	// The key of the last opOpen. Its row has Kind 0 if no key is open.
	key   []byte
	row   datatype.Row
	grown int64 // the bytes of pages that the row does not count yet
}

func (im *importer) record(r *pieceRecord) error {
	switch r.op {
	case opPage, opPart:
		return im.page(r)
	case opRow, opDelete, opOpen:
		im.close()
		return im.changeKey(r)
	}
	return im.mergeCatalog(r)
}

func (im *importer) changeKey(r *pieceRecord) error {
	if !im.slots.Has(slots.Of(r.key)) {
		return errPieceMalformed
	}
	if !im.target.Spreads(r.key) {
		return errPieceMisfit
	}
	if layout.IsSystemKey(r.key) { // only such a key can collide with a system row
		if row := im.target.Find(r.key); row != nil && row.Kind == datatype.System {
			return errPieceMisfit
		}
	}
	switch r.op {
	case opOpen:
		return im.open(r.key)
	case opRow:
		return im.store(r)
	}
	im.target.StoreHidden(r.key, datatype.Row{})
	return nil
}

// open prepares for changes of the pages of a key. A missing key gets a new collection.
func (im *importer) open(key []byte) error {
	switch row := im.target.Find(key); {
	case row == nil:
		s := im.target
		im.row = datatype.Row{
			Kind:  datatype.LongString,
			Value: datatype.WithPages(stringtype.Append(s, nil, nil), s.NewCollection(), 0, 0),
		}
	case row.InPages():
		im.row = *row
	default:
		return errPieceMisfit
	}
	im.key = key
	im.grown = 0
	return nil
}

// close stores the row of the open key, if there is one.
func (im *importer) close() {
	if im.row.Kind != 0 {
		im.row.Value = im.withPages(im.row.Value)
		im.target.StoreHidden(im.key, im.row)
		im.row = datatype.Row{}
	}
}

// withPages returns a copy of a value that refers to the pages of the open key.
func (im *importer) withPages(value []byte) []byte {
	return datatype.WithPages(value, im.row.CollectionID(), im.row.PagesSum(), im.row.PageBytes()+im.grown)
}

func (im *importer) setPage(number uint64, n btree.Node) {
	im.grown += int64(im.target.SetPage(im.row.CollectionID(), number, n))
}

func (im *importer) page(r *pieceRecord) error {
	if im.row.Kind == 0 || r.number&firstPart != 0 {
		return errPieceMalformed
	}
	if r.op == opPart {
		im.setPage(firstPart+r.number, btree.TextNode(r.value))
		return nil
	}
	value, err := im.assemble(r)
	if len(value) == 0 {
		value = nil
	} else if !btree.Node(value).Valid() {
		err = errPieceMalformed
	}
	if err == nil {
		im.setPage(r.number, value)
	}
	return err
}

// assemble returns a copy of the whole value of a record, and deletes its parts.
func (im *importer) assemble(r *pieceRecord) ([]byte, error) {
	var parts [][]byte
	size := int64(0)
	for i := range r.parts {
		page := im.target.FindPage(im.row.CollectionID(), firstPart+i)
		if page == nil || size > partsBytesMax {
			return nil, errPieceMisfit
		}
		parts = append(parts, btree.Node(page.Value).Text())
		size += int64(len(page.Value))
		im.setPage(firstPart+i, nil)
	}
	if parts == nil {
		return bytes.Clone(r.value), nil
	}
	return slices.Concat(append(parts, r.value)...), nil
}

// store stores the row of a key. A collection takes over the pages that have arrived.
func (im *importer) store(r *pieceRecord) error {
	if r.parts > 0 {
		if err := im.open(r.key); err != nil {
			return err
		}
	}
	encoded, err := im.assemble(r)
	if err != nil {
		return err
	}
	row, err := datatype.DecodeRow(encoded)
	if err != nil || !registry.Has(row.Kind) || !row.HasValidForm() || row.FieldsDue() < 0 ||
		row.HasTimes() && registry.Of(row.Kind).SweepFields == nil {
		return errPieceMalformed
	}
	if row.InPages() {
		if r.parts == 0 {
			err = im.open(r.key)
		}
		if err != nil || im.row.PageBytes()+im.grown != row.PageBytes() {
			return errPieceMisfit
		}
		row.Value = im.withPages(row.Value)
	}
	im.row = datatype.Row{}
	im.target.StoreHidden(r.key, row)
	if usage, known := unpackUsage(r.number); known {
		im.target.InheritUsage(r.key, usage)
	}
	return nil
}
