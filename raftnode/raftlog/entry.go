package raftlog

import (
	"encoding/binary"
	"errors"

	"github.com/cockroachdb/pebble/v2"
	pb "go.etcd.io/raft/v3/raftpb"
)

// An entry is a row of the engine. Its type says where its data are:
//
//	group | keyEntry | index 8  -> term varint | type 1           | data
//	                            -> term varint | type 1 + inWAL   | length, number of a WAL, block in it: varints
//	                            -> term varint | type 1 + inParts | length varint
//	group | keyEntry | index 8 | part 4  -> a part of the data
//
// For inWAL see pieces.go. Entries in parts come from older releases, and are no longer written.
const (
	entryKeyLen = 10
	partKeyLen  = entryKeyLen + 4

	inWAL, inParts = 0x40, 0x80

	// maxEntry protects against a length that is damaged.
	maxEntry = 1 << 32
)

var errStored = errors.New("malformed entry in the log engine")

func entryKey(index uint64) []byte {
	return putEntryKey(make([]byte, entryKeyLen), index)
}

func putEntryKey(dst []byte, index uint64) []byte {
	dst[0], dst[1] = logGroup, keyEntry
	binary.BigEndian.PutUint64(dst[2:], index)
	return dst
}

// addEntry adds an entry's row to a batch. The data is stored inline unless from gives its position in the WAL.
func addEntry(b *pebble.Batch, e *pb.Entry, from walPosition) error {
	var buf [1 + 4*binary.MaxVarintLen64]byte
	head := binary.AppendUvarint(buf[:0], e.GetTerm())
	data := e.GetData()
	if from == (walPosition{}) {
		head = append(head, byte(e.GetType()))
	} else {
		head = binary.AppendUvarint(append(head, byte(e.GetType())|inWAL), uint64(len(data)))
		head = binary.AppendUvarint(binary.AppendUvarint(head, from.number), from.block)
		data = nil
	}
	op := b.SetDeferred(entryKeyLen, len(head)+len(data))
	putEntryKey(op.Key, e.GetIndex())
	copy(op.Value[copy(op.Value, head):], data)
	return op.Finish()
}

// readEntry returns a copy of the entry at the iterator's position, and advances to the entry's last row. If the data
// is stored in a WAL, it also returns that position.
func readEntry(it *pebble.Iterator, pieces *pieceReader) (e *pb.Entry, from walPosition, err error) {
	key, value := it.Key(), it.Value()
	term, n := binary.Uvarint(value)
	if len(key) != entryKeyLen || n <= 0 || len(value) <= n {
		return nil, from, errStored
	}
	kind, rest := value[n], value[n+1:]
	pos := Position{binary.BigEndian.Uint64(key[2:]), term}
	e = &pb.Entry{Term: new(pos.Term), Index: new(pos.Index), Type: pb.EntryType(kind &^ (inWAL | inParts)).Enum()}
	var size uint64
	switch {
	case kind&inWAL != 0:
		if !decodeVarints(rest, &size, &from.number, &from.block) || size > maxEntry {
			return nil, from, errStored
		}
		e.Data, err = pieces.read(pos, size, from)
	case kind&inParts != 0:
		if !decodeVarints(rest, &size) || size > maxEntry {
			return nil, from, errStored
		}
		e.Data, err = readParts(it, size)
	case len(rest) > 0:
		e.Data = append([]byte{}, rest...)
	}
	return e, from, err
}

func readParts(it *pebble.Iterator, size uint64) ([]byte, error) {
	data := make([]byte, 0, size)
	for uint64(len(data)) < size {
		if !it.Next() || len(it.Key()) != partKeyLen {
			return nil, errors.Join(it.Error(), errStored)
		}
		data = append(data, it.Value()...)
	}
	return data, nil
}

// removeParts deletes orphaned parts beyond the end of the log, left by a crash before their entry was written.
func (l *Log) removeParts(it *pebble.Iterator) error {
	end := entryKey(l.last + 1)
	if !it.SeekGE(end) {
		return it.Error()
	}
	return l.store.db.DeleteRange(end, logKey(keyEntry+1), pebble.NoSync)
}

// decodeVarints decodes numbers from the front of b. It returns false if b is too short.
func decodeVarints(b []byte, into ...*uint64) bool {
	for _, number := range into {
		var n int
		*number, n = binary.Uvarint(b)
		if n <= 0 {
			return false
		}
		b = b[n:]
	}
	return true
}
