package raftlog

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/batchrepr"
	"github.com/cockroachdb/pebble/v2/vfs"
	pb "go.etcd.io/raft/v3/raftpb"

	"redoubt/internal/system/memory"
)

// Stored in a row, entry data would be written to Pebble's write-ahead log (WAL), copied to a memtable and written
// again to an sstable, only to be deleted soon afterwards. Instead it is written once, to the WAL, and stays there
// until the entry is truncated.
//
// The data is split into pieces. Each piece is a pair of log-only batch records: a header with the index, term and
// offset, followed by the bytes. The entry's row comes last, and only the row makes the entry exist. Entries with the
// same index and term are identical, so pieces left behind by a crash or a previous leader are harmless.
const (
	// minPiecesBytes is the smallest entry whose data are written in pieces. Smaller entries cost little in tables.
	minPiecesBytes = 512
	pieceBytes     = 256 << 10
	// pieceBatchBytes bounds a batch of pieces. Each batch is synced, since Pebble would otherwise buffer whatever
	// the disk has not yet written.
	pieceBatchBytes = 4<<20 - 2*pieceBytes
	// batchBytes is the largest batch whose memory is reused.
	batchBytes = 4 << 20
)

// walPosition is a block of a write-ahead log. The zero value means none.
type walPosition struct {
	number, block uint64
}

func (p walPosition) after(q walPosition) bool {
	return p.number > q.number || p.number == q.number && p.block > q.block
}

// pieceWriter writes the data of entries to the write-ahead log. Only Log.Append uses it, apart from allowed.
type pieceWriter struct {
	db          *pebble.DB
	kept        *keptWALs
	walBytes    int64        // the size at which a write-ahead log is rotated
	allowed     atomic.Bool  // see Log.AllowPieces
	beforeFirst func() error // Options.BeforePieces; nil once it has succeeded
}

// write adds the data of entries to an empty batch, which it commits and resets whenever it is full. For each entry it
// returns a position at or before the entry's first piece, or the zero position if the entry's row is to hold the data.
func (w *pieceWriter) write(b *pebble.Batch, entries []*pb.Entry) ([]walPosition, error) {
	places := make([]walPosition, len(entries))
	if !w.allowed.Load() {
		return places, nil
	}
	if w.beforeFirst != nil {
		if err := w.beforeFirst(); err != nil {
			return nil, err
		}
		w.beforeFirst = nil
	}
	for i, e := range entries {
		data := e.GetData()
		if len(data) < minPiecesBytes {
			continue
		}
		for at := 0; at < len(data); at += pieceBytes {
			if err := w.flushIfFull(b); err != nil {
				return nil, err
			}
			if at == 0 {
				places[i] = w.kept.use(e.GetIndex())
			}
			var buf [3 * binary.MaxVarintLen64]byte
			head := binary.AppendUvarint(binary.AppendUvarint(buf[:0], e.GetIndex()), e.GetTerm())
			_ = b.LogData(binary.AppendUvarint(head, uint64(at)), nil) // it never fails
			_ = b.LogData(data[at:min(at+pieceBytes, len(data))], nil)
		}
	}
	return places, nil
}

// flushIfFull commits the batch if it is full, and rotates the write-ahead log if that is full. Pebble would rotate it
// only when its memtable is full, which pieces do not fill.
func (w *pieceWriter) flushIfFull(b *pebble.Batch) error {
	if int64(b.Len()) >= min(pieceBatchBytes, w.walBytes) {
		if err := b.Commit(pebble.Sync); err != nil {
			return err
		}
		b.Reset()
	}
	if w.kept.newestBytes() < w.walBytes {
		return nil
	}
	_, err := w.db.AsyncFlush()
	return err
}

// pieceReader reads the data of entries, in the order of the log.
type pieceReader struct {
	records walReader
	batch   batchrepr.Reader // what is left of the last record
}

func newPieceReader(files *keptWALs) *pieceReader {
	return &pieceReader{records: walReader{files: files}}
}

func (r *pieceReader) close() { r.records.close() }

// reset makes the next read seek to its own position.
func (r *pieceReader) reset() {
	r.close()
	r.records.at = walPosition{}
}

// read returns the data of an entry, whose pieces begin at or after from.
func (r *pieceReader) read(entry Position, size uint64, from walPosition) ([]byte, error) {
	if from.after(r.records.at) {
		r.batch = nil
		if err := r.records.seek(from); err != nil {
			return nil, fmt.Errorf("log entry %d: %w", entry.Index, err)
		}
	}
	memory.MakeRoom(int(size))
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

const (
	// When Pebble no longer needs a write-ahead log that still holds entry data, the file is renamed to keptSuffix.
	// Pebble ignores such files. The rename need not be durable, because open tries both names.
	walSuffix, keptSuffix = ".log", ".kept"
	// Files whose entries are truncated are recycled, because overwriting a file costs less than growing one. The log
	// keeps as many as it has filled between the last two snapshots, within these limits.
	spareWALs, spareWALsMax = 5, 17
)

// keptWALs keeps Pebble from removing or overwriting write-ahead logs that still hold entry data.
type keptWALs struct {
	fs  vfs.FS
	dir string

	mu     sync.Mutex
	newest *walFile
	uses   []walUse // ascending; all files from the first one on are needed
	known  bool     // uses is complete; until then all files are needed
	files  []uint64 // the numbers of those with keptSuffix, ascending
}

// walUse pairs the number of a write-ahead log with the highest index of an entry whose data begins in that file.
type walUse struct {
	number, last uint64
}

func findKeptWALs(fs vfs.FS, dir string) (*keptWALs, error) {
	k := &keptWALs{fs: fs, dir: dir}
	var err error
	k.files, err = k.list(keptSuffix)
	return k, err
}

// list returns the numbers of the files with a suffix, ascending.
func (k *keptWALs) list(suffix string) (numbers []uint64, err error) {
	names, err := k.fs.List(k.dir)
	for _, name := range names {
		if name, ok := strings.CutSuffix(name, suffix); ok && walNumber(name) != 0 {
			numbers = append(numbers, walNumber(name))
		}
	}
	slices.Sort(numbers)
	return numbers, err
}

func (k *keptWALs) path(number uint64, suffix string) string {
	return k.fs.PathJoin(k.dir, fmt.Sprintf("%06d%s", number, suffix))
}

// setNewest records the file that Pebble writes from now on.
func (k *keptWALs) setNewest(f *walFile) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.newest = f
}

func (k *keptWALs) newestBytes() int64 {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.newest.written.Load()
}

// use pins the current WAL for an entry that is about to be written, and returns a position at or before its data.
func (k *keptWALs) use(index uint64) walPosition {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.addUse(k.newest.number, index)
	return walPosition{k.newest.number, uint64(max(k.newest.written.Load()-1, 0) / walBlock)}
}

// found records the location of an existing entry's data while the log is being opened.
func (k *keptWALs) found(from walPosition, index uint64) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.addUse(from.number, index)
}

func (k *keptWALs) addUse(number, index uint64) {
	if n := len(k.uses); n > 0 && k.uses[n-1].number == number {
		k.uses[n-1].last = max(k.uses[n-1].last, index)
	} else {
		k.uses = append(k.uses, walUse{number, index})
	}
}

// firstNeeded returns the number of the oldest file that must be kept.
func (k *keptWALs) firstNeeded() uint64 {
	switch {
	case !k.known:
		return 0
	case len(k.uses) == 0:
		return math.MaxUint64
	}
	return k.uses[0].number
}

// frees returns how many files release would free.
func (k *keptWALs) frees(truncated uint64) (files int) {
	k.mu.Lock()
	defer k.mu.Unlock()
	for files < len(k.uses) && k.uses[files].last <= truncated {
		files++
	}
	return files
}

// release frees the files of entries that are durably truncated. It keeps up to spare of them for recycling, and
// removes the rest.
func (k *keptWALs) release(truncated uint64, spare int) (err error) {
	k.mu.Lock()
	for k.known = true; len(k.uses) > 0 && k.uses[0].last <= truncated; {
		k.uses = k.uses[1:]
	}
	unneeded, _ := slices.BinarySearch(k.files, k.firstNeeded())
	gone := slices.Clone(k.files[:max(unneeded-spare, 0)])
	k.files = slices.Delete(k.files, 0, len(gone))
	k.mu.Unlock() // removing takes long, and writers must not wait for it
	for _, number := range gone {
		err = errors.Join(err, k.fs.Remove(k.path(number, keptSuffix)))
	}
	return err
}

// keep is called before Pebble removes or overwrites a write-ahead log. It returns true if the file is still needed, in
// which case keep has renamed it.
func (k *keptWALs) keep(number uint64) (bool, error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if number < k.firstNeeded() {
		return false, nil
	}
	if err := k.fs.Rename(k.path(number, walSuffix), k.path(number, keptSuffix)); err != nil {
		return true, err
	}
	if at, there := slices.BinarySearch(k.files, number); !there {
		k.files = slices.Insert(k.files, at, number)
	}
	return true, nil
}

// takeSpare returns the path of a file that may be overwritten, or "".
func (k *keptWALs) takeSpare() string {
	k.mu.Lock()
	defer k.mu.Unlock()
	if len(k.files) == 0 || k.files[0] >= k.firstNeeded() {
		return ""
	}
	number := k.files[0]
	k.files = slices.Delete(k.files, 0, 1)
	return k.path(number, keptSuffix)
}

// open opens a write-ahead log under whichever suffix it has.
func (k *keptWALs) open(number uint64) (f vfs.File, path string, err error) {
	for _, suffix := range []string{walSuffix, keptSuffix} { // this order cannot miss a file that is being renamed
		path = k.path(number, suffix)
		if f, err = k.fs.Open(path); !errors.Is(err, os.ErrNotExist) {
			return f, path, err
		}
	}
	return nil, path, &DamageError{Path: path, Detail: "the file is missing"}
}

// after returns the number of the write-ahead log that follows another one, or 0.
func (k *keptWALs) after(number uint64) (uint64, error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	numbers, err := k.list(walSuffix)
	numbers = append(numbers, k.files...)
	slices.Sort(numbers)
	if at, _ := slices.BinarySearch(numbers, number+1); at < len(numbers) {
		return numbers[at], err
	}
	return 0, err
}

// bytes returns the size of the files with keptSuffix.
func (k *keptWALs) bytes() (sum int64) {
	k.mu.Lock()
	numbers := slices.Clone(k.files)
	k.mu.Unlock()
	for _, number := range numbers {
		if info, err := k.fs.Stat(k.path(number, keptSuffix)); err == nil { // it may be gone by now
			sum += info.Size()
		}
	}
	return sum
}
