package slotcopy

import (
	"bytes"
	"encoding/binary"
	"errors"
	"slices"

	"redoubt/fsm/internal/keyspace"
	"redoubt/fsm/internal/layout"
	"redoubt/internal/datatype"
	"redoubt/internal/datatype/registry"
	"redoubt/internal/redis/slots"
)

// Round describes one pass over the slots of a move.
type Round struct {
	Range slots.Range
	Since *Snapshot // what the earlier rounds have sent; nil in the first round
	Shift int64     // milliseconds added to all log times; the same in all rounds
	Last  bool      // the slots are fenced, and no round follows
	// Written returns a sorted superset of the collection's pages that differ from Since, if they are known.
	Written func(collection uint64) (numbers []uint64, known bool)
}

// Tally holds the size of a Round's slots in the source snapshot, and on the target after the import.
type Tally struct{ Source, Target keyspace.Size }

// ErrFlushed is returned by Export if the database was flushed between its snapshots.
var ErrFlushed = errors.New("the database was flushed during the move")

// Export sends the difference between the earlier rounds and this snapshot's slots, along with the sessions, scripts
// and libraries that they need. Each piece fits in a log entry and is valid until send returns. Export fails if the
// database was flushed between the two snapshots. After an error, the snapshot can only be closed.
func (s *Snapshot) Export(r Round, send func(piece []byte) error) (Tally, error) {
	e := &exporter{walker: walker{since: r.Since, now: s}, round: r, send: send, pieceBytes: int(s.Scaled(PieceBytes))}
	err := e.run(func() {
		if r.Since != nil && spreadDB(r.Since.Keyspace()).Space != spreadDB(s.Keyspace()).Space {
			e.fail(ErrFlushed)
		}
		e.sessions()
		e.programs()
		e.pops()
		e.compare(slotRows(r.Range), func(before, now storedRow) bool { return e.key(before, now) && e.pulse() })
		e.flush()
	})
	return e.tally, err
}

// An exporter holds the state of one Export call.
type exporter struct {
	walker
	round      Round
	send       func(piece []byte) error
	pieceBytes int
	tally      Tally

	piece   []byte
	records int
	quiet   int    // rows and pages that were passed since the last piece
	opened  bool   // the piece has the opOpen of the current key
	encoded []byte // the memory of the last short row
}

// add adds a record to the piece. If that completes the piece, add sends it, and all storedRows become invalid.
func (e *exporter) add(r pieceRecord) {
	e.piece = r.appendTo(e.piece)
	e.records++
	if len(e.piece) >= e.pieceBytes || e.records >= pieceRecords-1 { // an opOpen may precede the next record
		e.flush()
	}
}

// addToKey is add for a page or a part of a key.
func (e *exporter) addToKey(key []byte, r pieceRecord) {
	if !e.opened {
		e.piece = (&pieceRecord{op: opOpen, key: key}).appendTo(e.piece)
		e.opened = true
		e.records++
	}
	e.add(r)
}

func (e *exporter) flush() {
	if e.records > 0 && !e.failed() {
		e.piece = sealPiece(e.piece)
		e.pause(func() error { return e.send(e.piece) })
	}
	e.piece = e.piece[:0]
	e.records = 0
	e.quiet = 0
	e.opened = false
}

// pulse is called after each row and page. After a long stretch without output it sends an empty piece, which lets the
// caller signal liveness or cancel. It invalidates all storedRows, and reports whether the export should continue.
func (e *exporter) pulse() bool {
	e.quiet++
	if e.quiet > pieceRecords && !e.failed() {
		e.quiet = 0
		e.pause(func() error { return e.send(sealPiece(nil)) })
	}
	return !e.failed()
}

// key counts a key and sends its changes.
func (e *exporter) key(before, now storedRow) bool {
	if e.isHomeKey(before) || e.isHomeKey(now) {
		return true
	}
	var key []byte
	row := e.peek(now)
	if row.Kind != 0 {
		_, key = e.split(now)
		e.tally.Source = e.tally.Source.With(sizeOfRow(key, &row), +1)
		e.translate(&row)
		e.tally.Target = e.tally.Target.With(sizeOfRow(key, &row), +1)
	}
	if e.same(before, now) {
		return true
	}
	old := e.peek(before)
	if row.IsInParts() {
		row = e.whole(now)
		e.translate(&row)
	}
	switch {
	case row.InPages() || row.EncodedSize() > e.pieceBytes:
		e.longKey(bytes.Clone(key), &old, &row)
	case row.Kind != 0:
		e.encoded = slices.Grow(e.encoded[:0], row.EncodedSize())[:row.EncodedSize()]
		row.Encode(e.encoded)
		e.add(pieceRecord{op: opRow, number: packUsage(e.now.Usage(key)), key: key, value: e.encoded})
	case old.Kind != 0:
		_, key = e.split(before)
		e.add(pieceRecord{op: opDelete, key: key})
	}
	return true
}

// translate sets a row's version to the client-visible one, and converts its times to the target's clock.
func (e *exporter) translate(row *datatype.Row) {
	if row.Kind != 0 {
		row.Version = spreadDB(e.now.Keyspace()).VersionOf(row)
		row.ExpireAt = datatype.ShiftTime(row.ExpireAt, e.round.Shift)
		row.Value = registry.Of(row.Kind).Shift(e.now, row, e.round.Shift)
	}
}

// longKey sends a key that may span several pieces. If the key still refers to the same collection, the target keeps
// its unchanged pages.
func (e *exporter) longKey(key []byte, old, row *datatype.Row) {
	encoded := make([]byte, row.EncodedSize())
	row.Encode(encoded)
	id, since := row.CollectionID(), e.since
	e.opened = false
	if id == 0 || id != old.CollectionID() {
		since = nil
		if old.Kind != 0 {
			e.add(pieceRecord{op: opDelete, key: key})
		}
	}
	for _, pages := range e.pagesToCompare(since, id) {
		e.compareWith(since, pages, func(before, now storedRow) bool {
			e.page(key, before, now)
			return e.pulse()
		})
	}
	parts, rest := e.parts(key, encoded)
	e.add(pieceRecord{op: opRow, number: packUsage(e.now.Usage(key)), parts: parts, key: key, value: rest})
}

// pagesToCompare returns the pages of a collection that may differ from those in a snapshot, which may be nil.
func (e *exporter) pagesToCompare(since *Snapshot, id uint64) (spans []span) {
	if id == 0 {
		return nil
	}
	if since == nil {
		return []span{collectionPages(id)}
	}
	numbers, known := e.round.Written(id)
	if !known {
		return []span{collectionPages(id)}
	}
	const stepsPerSeek = 16
	first := 0
	for i, number := range numbers {
		if i+1 == len(numbers) || numbers[i+1]-number > stepsPerSeek {
			spans = append(spans, somePages(id, numbers[first], number))
			first = i + 1
		}
	}
	return spans
}

// somePages is the pages of a collection from first to last, inclusive.
func somePages(id, first, last uint64) span {
	return func(ks *keyspace.State) layout.KeyRange {
		prefix := slices.Clip(collectionPages(id)(ks).From)
		return layout.KeyRange{
			From: binary.BigEndian.AppendUint64(prefix, first),
			To:   append(binary.BigEndian.AppendUint64(prefix, last), 0),
		}
	}
}

func (e *exporter) page(key []byte, before, now storedRow) {
	if e.same(before, now) {
		return
	}
	engineKey := now.key
	if !now.exists() {
		engineKey = before.key
	}
	r := pieceRecord{
		op:     opPage,
		number: binary.BigEndian.Uint64(engineKey[len(engineKey)-8:]),
		value:  e.whole(now).Value,
	}
	if len(r.value) > e.pieceBytes {
		if !layout.IsInParts(now.stored) {
			r.value = bytes.Clone(r.value)
		}
		r.parts, r.value = e.parts(key, r.value)
	}
	e.addToKey(key, r)
}

// parts sends the beginning of a long value, and returns the rest. Each piece repeats the key, so a long key gets
// longer parts.
func (e *exporter) parts(key, value []byte) (parts uint64, rest []byte) {
	for size := max(e.pieceBytes, len(key)); len(value) > size && !e.failed(); parts++ {
		e.addToKey(key, pieceRecord{op: opPart, number: parts, value: value[:size]})
		value = value[size:]
	}
	return parts, value
}
