package slotcopy

import (
	"cmp"
	"encoding/binary"
	"errors"
	"math"

	"github.com/cespare/xxhash/v2"

	"redoubt/fsm/internal/cache"
	"redoubt/fsm/internal/payload"
)

// A piece is a list of records, followed by the xxHash64 of the list. Numbers and lengths are varints:
//
//	operation | number | parts | length of the key | key | length of the value | value
//
// The pages of a collection arrive before its row, perhaps in many pieces. Until then an empty string in chunks owns
// them, so that the state is consistent after every piece. A value that is too long for a piece arrives in parts, which
// are stored as such pages, too. The record that ends the value has its last bytes, and the number of its parts.
type pieceRecord struct {
	op            pieceOp
	number, parts uint64
	key, value    []byte
}

// pieceOp is the operation of a record. The numbers are part of the log's format.
type pieceOp uint64

const (
	opRow          pieceOp = iota + 1 // stores the encoded row of a key, which takes over the pages of that key
	opDelete                          // deletes a key with its pages
	opOpen                            // names the key to which the following pages and parts of this piece belong
	opPage                            // stores the page with a number, or deletes it if the value is empty
	opPart                            // stores the part with a number
	opSession                         // merges a session, whose expiry time is the number
	opSessionNames                    // deletes the sessions whose names have none of these hashes
	opScript                          // adds a script
	opLibrary                         // adds a library
	opPop                             // stores the record of a routed pop, unless the target has a later one
)

const (
	// PieceBytes is the size at which a piece ends. Other calls wait while the target applies it.
	PieceBytes = 256 << 10
	// pieceRecords is the largest number of records in a piece.
	pieceRecords = 4096
	// firstPart is the number of the page that holds the first part of a value. No page of a collection has this bit.
	firstPart = 1 << 62
	// partsBytesMax exceeds the size of any row or page.
	partsBytesMax = 1 << 31

	pieceSumBytes = 8
)

var (
	errPieceMalformed = errors.New("malformed piece")
	errPieceMisfit    = errors.New("the piece does not fit the rows that have arrived")
)

func (r *pieceRecord) appendTo(piece []byte) []byte {
	for _, n := range [...]uint64{uint64(r.op), r.number, r.parts} {
		piece = binary.AppendUvarint(piece, n)
	}
	return payload.AppendText(payload.AppendText(piece, r.key), r.value)
}

// packUsage encodes usage as an opRow's number field, in which 0 means unknown.
func packUsage(u cache.Usage) uint64 { return uint64(u.Idle+1)<<8 | uint64(u.Frequency) }

func unpackUsage(number uint64) (u cache.Usage, known bool) {
	u = cache.Usage{Idle: int64(number>>8) - 1, Frequency: uint8(number)}
	return u, u.Idle >= 0
}

// sealPiece appends the checksum to a list of records.
func sealPiece(records []byte) []byte {
	return binary.BigEndian.AppendUint64(records, xxhash.Sum64(records))
}

// eachRecord calls fn with the records of a piece until fn returns an error. They share the memory of the piece.
func eachRecord(piece []byte, fn func(r *pieceRecord) error) error {
	end := len(piece) - pieceSumBytes
	if end < 0 || xxhash.Sum64(piece[:end]) != binary.BigEndian.Uint64(piece[end:]) {
		return errPieceMalformed
	}
	var r pieceRecord
	d := payload.NewFieldDecoder(piece[:end])
	for count := 1; d.More(); count++ {
		op, errOp := d.Number(math.MaxUint8)
		number, errNumber := d.Number(math.MaxUint64)
		parts, errParts := d.Number(math.MaxInt32)
		if cmp.Or(errOp, errNumber, errParts, d.Fields(nil, &r.key, &r.value)) != nil || count > pieceRecords {
			return errPieceMalformed
		}
		r.op = pieceOp(op)
		r.number = number
		r.parts = parts
		if err := fn(&r); err != nil {
			return err
		}
	}
	return nil
}
