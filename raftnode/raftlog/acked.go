package raftlog

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"

	"redoubt/internal/storage/atomicfile"
	"redoubt/internal/system/fault"
)

const (
	ackedFile = "ACKED" // in the log's directory
	// The file has two slots, which are written alternately. They lie in different sectors and pages, so the older one
	// survives a torn write.
	ackedSlotBytes = 4096
	ackedBytes     = 2 * ackedSlotBytes
	// ackedSyncInterval is how often the file is synced, and so bounds the age of the records that a power failure may
	// lose.
	ackedSyncInterval = 200 * time.Millisecond
)

// acknowledgement indicates how far the log is durable, and thus what may have been acknowledged.
type acknowledgement struct {
	last       Position // the last entry of the log
	term, vote uint64
	wal        uint64 // number of the write-ahead log synced last
	walBytes   int64  // how much of it is durable
}

// ackFile records the durable end of the log before it is acknowledged. A WAL alone cannot reveal the loss of its last
// record, because a truncated or damaged record looks just like one that was never completed.
//
// Syncing this file on every update would double the cost of an append. It survives a process crash, and a power
// failure loses at most ackedSyncInterval of updates. It may thus lag behind the log, but never claims more than the
// log has on disk. See docs/internals/design/healing.md#detecting-disk-damage.
type ackFile struct {
	synced func() (wal uint64, bytes int64) // returns how far the write-ahead log is durable

	// lastIndex is now.last.Index, for readers that must not wait for the disk.
	lastIndex atomic.Uint64

	mu    sync.Mutex
	file  vfs.File
	seq   uint64
	now   acknowledgement
	buf   []byte // for encoding a record
	dirty bool
	err   error // the first failure; afterwards the content of the file is unknown
	stop  chan struct{}
	done  chan struct{}
}

// readAcked reads the file in the log's directory. ok is false if there is none.
func readAcked(fs vfs.FS, dir string) (a acknowledgement, seq uint64, ok bool, err error) {
	path := fs.PathJoin(dir, ackedFile)
	data, err := atomicfile.ReadIn(fs, path)
	if errors.Is(err, os.ErrNotExist) {
		return a, 0, false, nil
	}
	if err != nil {
		return a, 0, false, err
	}
	if len(data) != ackedBytes {
		return a, 0, false, &DamageError{
			Path:   path,
			Offset: int64(min(len(data), ackedBytes)),
			Detail: fmt.Sprintf("it has %d bytes instead of %d", len(data), ackedBytes),
		}
	}
	for slot := 0; slot < ackedBytes; slot += ackedSlotBytes {
		if b, n, valid := decodeAcked(data[slot:]); valid && n >= seq {
			a = b
			seq = n
			ok = true
		}
	}
	if !ok && (isNewerAcked(data) || isNewerAcked(data[ackedSlotBytes:])) {
		return a, 0, false, fmt.Errorf("%s was %w", path, fault.ErrNewerData)
	}
	if !ok {
		return a, 0, false, &DamageError{Path: path, Detail: "checksum mismatch"}
	}
	return a, seq, true, nil
}

// createAcked durably creates the file.
func createAcked(fs vfs.FS, dir string, now acknowledgement) error {
	path := fs.PathJoin(dir, ackedFile)
	data := make([]byte, ackedBytes)
	appendAcked(data[:0], now, 1)
	if err := atomicfile.WriteIn(fs, path, data, func() error { return nil }); err != nil {
		return fmt.Errorf("create %s: %w", path, err)
	}
	return nil
}

// openAcked opens an existing ACKED file and starts syncing it in the background.
func openAcked(
	fs vfs.FS, dir string, now acknowledgement, seq uint64, synced func() (uint64, int64),
) (*ackFile, error) {
	f, err := fs.OpenReadWrite(fs.PathJoin(dir, ackedFile), vfs.WriteCategoryUnspecified)
	if err != nil {
		return nil, err
	}
	a := &ackFile{synced: synced, file: f, seq: seq, now: now, stop: make(chan struct{}), done: make(chan struct{})}
	a.lastIndex.Store(now.last.Index)
	go a.runSync()
	return a, nil
}

// advance records what the log now has on disk. A zero end, and an empty or nil hard state, mean no change.
func (a *ackFile) advance(end Position, hard *pb.HardState) error {
	return a.write(false, func(now *acknowledgement) {
		if !end.Before(now.last) {
			now.last = end
		}
		if hard != nil && !raft.IsEmptyHardState(hard) {
			now.term, now.vote = hard.GetTerm(), hard.GetVote()
		}
		now.wal, now.walBytes = a.synced()
	})
}

// retreat must precede a write that moves the end of the log to end; zero means no move. If the end moves backwards,
// the record is lowered durably first, or a crash in between would look like the loss of acknowledged entries.
func (a *ackFile) retreat(end Position) error {
	if end == (Position{}) || !end.Before(a.last()) {
		return nil
	}
	return a.write(true, func(now *acknowledgement) { now.last = end })
}

// write applies change to the current acknowledgement and writes the result, durably if sync is set.
func (a *ackFile) write(sync bool, change func(*acknowledgement)) error {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.err != nil {
		return a.err
	}
	change(&a.now)
	a.lastIndex.Store(a.now.last.Index)
	a.seq++
	a.buf = appendAcked(a.buf[:0], a.now, a.seq)
	_, err := a.file.WriteAt(a.buf, int64(a.seq%2)*ackedSlotBytes)
	if err == nil && sync {
		err = a.file.SyncData()
	}
	a.dirty = !sync
	return a.failed(err)
}

// failed remembers an error. The caller holds a.mu.
func (a *ackFile) failed(err error) error {
	if err != nil && a.err == nil {
		a.err = fmt.Errorf("note what is acknowledged: %w", err)
	}
	return a.err
}

// last returns the recorded position.
func (a *ackFile) last() Position {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.now.last
}

// runSync syncs the file regularly.
func (a *ackFile) runSync() {
	defer close(a.done)
	ticker := time.NewTicker(ackedSyncInterval)
	defer ticker.Stop()
	for {
		select {
		case <-a.stop:
			return
		case <-ticker.C:
		}
		a.mu.Lock()
		dirty := a.dirty
		a.dirty = false
		a.mu.Unlock()
		if !dirty {
			continue
		}
		if err := a.file.SyncData(); err != nil {
			a.mu.Lock()
			_ = a.failed(err) // the next acknowledgement returns it
			a.mu.Unlock()
			return
		}
	}
}

func (a *ackFile) close() error {
	close(a.stop)
	<-a.done
	return errors.Join(a.file.Sync(), a.file.Close())
}

const ackedMagic = "ACK1"

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// appendAcked encodes a record. dst must be empty.
func appendAcked(dst []byte, a acknowledgement, seq uint64) []byte {
	b := append(dst, ackedMagic+"\x00\x00\x00\x00"...)
	for _, n := range []uint64{seq, a.last.Index, a.last.Term, a.term, a.vote, a.wal, uint64(a.walBytes)} {
		b = binary.BigEndian.AppendUint64(b, n)
	}
	binary.BigEndian.PutUint32(b[4:], crc32.Checksum(b[8:], castagnoli))
	return b
}

// isNewerAcked reports whether a record's magic number belongs to a later format version.
func isNewerAcked(b []byte) bool {
	last := len(ackedMagic) - 1
	return string(b[:last]) == ackedMagic[:last] && b[last] > ackedMagic[last] && b[last] <= '9'
}

func decodeAcked(b []byte) (a acknowledgement, seq uint64, ok bool) {
	b = b[:64]
	if string(b[:4]) != ackedMagic || binary.BigEndian.Uint32(b[4:]) != crc32.Checksum(b[8:], castagnoli) {
		return a, 0, false
	}
	var walBytes uint64
	ok = decodeNumbers(b[8:], &seq, &a.last.Index, &a.last.Term, &a.term, &a.vote, &a.wal, &walBytes)
	a.walBytes = int64(walBytes)
	return a, seq, ok
}

// Before reports whether a log that ends at p is older than one that ends at q, in raft's order of logs.
func (p Position) Before(q Position) bool {
	return p.Term < q.Term || p.Term == q.Term && p.Index < q.Index
}
