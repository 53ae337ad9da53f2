package output

import (
	"bytes"
	"errors"
	"os"
	"sync/atomic"

	"redoubt/server/internal/socket/connection"
)

// The reply to a pop holds the only copy of the popped elements. Its memory cannot be reserved in advance, since its
// size is unknown until the entry is applied, and dropping it would lose data. A spool stores such a reply outside the
// client's share of the budget, so that memory pressure does not evict the client.

const (
	// spoolMax bounds one spool, since a streamed reply may have any length.
	spoolMax = connection.QueuedMax
	// spoolPiece is how much a connection queues without a charge.
	spoolPiece = 16 << 10
	// freePerSpooled is the required ratio of free disk space to spooled bytes.
	freePerSpooled = 3
	// measureBytes is how much a spool writes between measurements of that space. Under a quota, each is costly.
	measureBytes = 16 << 20
)

var errSpoolFull = errors.New("the reply exceeds the limits of its spool")

// SpoolSpace is where the spools of all clients are kept.
type SpoolSpace struct {
	Budget    *connection.Budget
	Dir       string
	FreeBytes func(dir string) (uint64, error)
	// OnFailure is called when spooling fails, and a reply stays charged to its client.
	OnFailure func(error)

	onDisk atomic.Int64
}

// spool is a byte queue. It uses memory while the budget has some to spare, and an unlinked file otherwise.
type spool struct {
	space *SpoolSpace
	share *connection.Share // cannot be disconnected

	parts [][]byte // precede the bytes of the file
	taken int      // bytes of the first part that were read

	file          *os.File
	read, written int64  // offsets in the file
	free          uint64 // bytes on the disk, as last measured
	untilMeasured int64  // bytes that may be written before the next measurement
}

func (s *SpoolSpace) newSpool() *spool { return &spool{space: s, share: s.Budget.NewShare(nil)} }

func (s *spool) isEmpty() bool { return len(s.parts) == 0 && s.read == s.written }

// add appends a copy of b. After an error, it has appended nothing.
func (s *spool) add(b []byte) error {
	size := int64(len(b))
	if size == 0 {
		return nil
	}
	if s.read == s.written && s.share.TakeSpare(connection.Replies, size) {
		s.parts = append(s.parts, bytes.Clone(b))
		return nil
	}
	s.untilMeasured -= size
	if s.untilMeasured < 0 {
		free, err := s.space.FreeBytes(s.space.Dir)
		if err != nil {
			return err
		}
		s.free = free
		s.untilMeasured = measureBytes
	}
	if s.written+size > spoolMax || uint64(s.space.onDisk.Load()+size) > s.free/freePerSpooled {
		return errSpoolFull
	}
	if err := s.open(); err != nil {
		return err
	}
	if _, err := s.file.WriteAt(b, s.written); err != nil {
		return err
	}
	s.written += size
	s.space.onDisk.Add(size)
	return nil
}

// open creates the file if there is none. Its name is removed at once, so that a crash leaves nothing behind.
func (s *spool) open() (err error) {
	if s.file != nil {
		return nil
	}
	if !s.share.Connect(connection.Footprint{Files: 1}) {
		return errSpoolFull
	}
	s.file, err = os.CreateTemp(s.space.Dir, "spool-")
	if err != nil {
		return err
	}
	return os.Remove(s.file.Name())
}

// take moves the first bytes to b, and returns their number. The spool must not be empty.
func (s *spool) take(b []byte) (int, error) {
	if len(s.parts) == 0 {
		n, err := s.file.ReadAt(b[:min(int64(len(b)), s.written-s.read)], s.read)
		s.read += int64(n)
		return n, err
	}
	n := copy(b, s.parts[0][s.taken:])
	s.taken += n
	if s.taken == len(s.parts[0]) {
		s.share.Give(connection.Replies, int64(s.taken))
		s.parts[0] = nil
		s.parts = s.parts[1:]
		s.taken = 0
	}
	return n, nil
}

// sendTo passes bytes to a connection as long as ready allows it.
func (s *spool) sendTo(conn Conn, ready func() bool) error {
	var piece []byte
	for !s.isEmpty() && ready() {
		if piece == nil {
			piece = make([]byte, spoolPiece)
		}
		n, err := s.take(piece)
		if err != nil {
			return err
		}
		if conn.Send(piece[:n]) {
			piece = nil
		}
	}
	return nil
}

func (s *spool) close() {
	if s.file != nil {
		_ = s.file.Close()
	}
	s.space.onDisk.Add(-s.written)
	s.share.Close()
}

// Spool diverts subsequent output to a spool instead of waiting for the client. replyBytes is the memory held by the
// replies about to be written. The caller must release them and then call EndSpool.
func (w *Writer) Spool(space *SpoolSpace, replyBytes int64) {
	if w.spool == nil {
		w.HoldPushes()
		w.spool = space.newSpool()
	}
	w.uncharged = replyBytes
}

// spoolBuffer moves the buffer to the spool, and sends as much as the socket takes at once.
func (w *Writer) spoolBuffer() {
	if err := w.spool.add(w.Buffer); err != nil {
		w.spool.space.OnFailure(err)
		w.account.KeepBytes(w.uncharged)
		w.drainSpool()
		return
	}
	w.Sent(false)
	err := w.spool.sendTo(w.conn, func() bool {
		_, queued := w.conn.Queued()
		return queued == 0
	})
	if err != nil {
		w.fail(err)
	}
}

// EndSpool waits until the client has taken the spooled output, if there is any.
func (w *Writer) EndSpool() {
	if w.spool == nil {
		return
	}
	if w.spool.add(w.Buffer) == nil {
		w.Sent(false)
		w.Buffer = nil // a client that waits needs no buffer
	}
	w.drainSpool()
}

// drainSpool sends all of the spool, and closes it.
func (w *Writer) drainSpool() {
	s := w.spool
	w.spool = nil
	if err := s.sendTo(w.conn, func() bool { return w.conn.AwaitSent(0) }); err != nil {
		w.fail(err)
	}
	s.close()
	w.End()
}
