package raftlog

import (
	"encoding/binary"
	"fmt"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/batchrepr"
	pb "go.etcd.io/raft/v3/raftpb"
)

// The data of an entry are written once, to Pebble's write-ahead log (WAL), and stay there until the entry is truncated.
// As part of a row they would be copied to a memtable and written again to a table, only to be deleted soon.
//
// They are written in pieces. A piece is two records of a batch that Pebble logs and otherwise ignores: a head with index,
// term and offset, and the bytes. The entry's row follows them, and alone says that the entry exists. Entries with the same
// index and term have the same data, so pieces that a crash or another leader has left behind mislead nobody.
const (
	// piecesFrom is the size from which data are written in pieces. Smaller ones cost little in tables.
	piecesFrom = 512
	pieceBytes = 256 << 10
	// piecesAtOnce is how many bytes of them are written together. Each write is synced, since Pebble would keep in memory
	// what the disk has yet to take.
	piecesAtOnce = 4<<20 - 2*pieceBytes
	// batchBytes is the largest batch whose memory is used again.
	batchBytes = 4 << 20
)

// walPlace is a block of a write-ahead log. The zero value is no place.
type walPlace struct {
	number, block uint64
}

func (p walPlace) after(q walPlace) bool {
	return p.number > q.number || p.number == q.number && p.block > q.block
}

// addPieces adds the data of entries to an empty batch, which it writes and empties whenever it is full. For each entry it
// returns a place that is not after its first piece, or none if its row is to have the data.
func (l *Log) addPieces(b *pebble.Batch, entries []*pb.Entry) ([]walPlace, error) {
	places := make([]walPlace, len(entries))
	if !l.allowPieces.Load() {
		return places, nil
	}
	if l.beforePieces != nil {
		if err := l.beforePieces(); err != nil {
			return nil, err
		}
		l.beforePieces = nil
	}
	for i, e := range entries {
		data := e.GetData()
		if len(data) < piecesFrom {
			continue
		}
		for at := 0; at < len(data); at += pieceBytes {
			if err := l.makeRoom(b); err != nil {
				return nil, err
			}
			if at == 0 {
				places[i] = l.kept.use(e.GetIndex())
			}
			var room [3 * binary.MaxVarintLen64]byte
			head := binary.AppendUvarint(binary.AppendUvarint(room[:0], e.GetIndex()), e.GetTerm())
			_ = b.LogData(binary.AppendUvarint(head, uint64(at)), nil) // it never fails
			_ = b.LogData(data[at:min(at+pieceBytes, len(data))], nil)
		}
	}
	return places, nil
}

// makeRoom writes a batch of pieces that is full, and begins another write-ahead log if the present one is. Pebble would do
// so only when its memtable is full, which pieces do not fill.
func (l *Log) makeRoom(b *pebble.Batch) error {
	if b.Len() >= piecesAtOnce {
		if err := b.Commit(pebble.Sync); err != nil {
			return err
		}
		b.Reset()
	}
	if l.kept.newestBytes() < l.walMax {
		return nil
	}
	_, err := l.db.AsyncFlush()
	return err
}

// pieceReader reads the data of entries, in the order of the log.
type pieceReader struct {
	records walReader
	batch   batchrepr.Reader // what is left of the last record
}

func (l *Log) newPieceReader() *pieceReader { return &pieceReader{records: walReader{files: l.kept}} }

func (r *pieceReader) close() { r.records.close() }

// forget makes the next read begin at its own place.
func (r *pieceReader) forget() {
	r.close()
	r.records.at = walPlace{}
}

// read returns the data of an entry, whose pieces are at a place or after it.
func (r *pieceReader) read(entry Position, size uint64, from walPlace) ([]byte, error) {
	if from.after(r.records.at) {
		r.batch = nil
		if err := r.records.seek(from); err != nil {
			return nil, fmt.Errorf("log entry %d: %w", entry.Index, err)
		}
	}
	data := make([]byte, 0, size)
	for uint64(len(data)) < size {
		head, piece, err := r.next()
		if err != nil {
			return nil, fmt.Errorf("log entry %d: %w", entry.Index, err)
		}
		var of Position
		var at uint64
		if decodeVarints(head, &of.Index, &of.Term, &at) && of == entry && at == uint64(len(data)) {
			data = append(data, piece...)
		}
	}
	return data, nil
}

// next returns the next piece. It is valid until the next call.
func (r *pieceReader) next() (head, piece []byte, err error) {
	for {
		kind, data, _, ok, err := r.batch.Next()
		switch {
		case err != nil:
			return nil, nil, r.records.damage(err.Error())
		case !ok:
			record, err := r.records.next()
			if err != nil {
				return nil, nil, err
			}
			r.batch = batchrepr.Read(record)
		case kind != pebble.InternalKeyKindLogData || len(data) == 0:
		case head == nil:
			head = data
		default:
			return head, data, nil
		}
	}
}
