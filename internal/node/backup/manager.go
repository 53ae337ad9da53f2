package backup

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strconv"
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"go.uber.org/zap"

	"redoubt/internal/redis/resp"
	"redoubt/internal/system/await"
	"redoubt/raftnode"
	"redoubt/snapshot"
)

const (
	// idleTimeout is how long a backup waits for the next RAFT BACKUP READ. The storage that receives it may stall.
	idleTimeout = 10 * time.Minute
	// beginTimeout and stallTimeout take the place of idleTimeout while the disk is low on space. They apply to the
	// first read and to later reads.
	beginTimeout, stallTimeout = 3 * time.Second, time.Minute
	// runningMax limits a node's concurrent backups, since each pins obsolete sstables.
	runningMax = 4
	// chunkBytes limits the reply to one RAFT BACKUP READ.
	chunkBytes = 1 << 20
)

var (
	errEnded    = errors.New("the backup is over")
	errNoBackup = resp.NewError(
		"ERR no such backup: it has ended, or nobody read from it for too long, or the disk of the node has run short")
)

// Env holds a Manager's dependencies.
type Env struct {
	// Shards returns the number of shards that can be backed up together, or 0 without sharding. A suspended shard
	// waits for SHARD REPAIR, and cannot speak for the others. Shards may be nil.
	Shards func() (count int, suspended bool)

	FS  vfs.FS
	Dir string // holds a checkpoint for each running backup
	// Checkpoint links the files of the state into a new directory.
	Checkpoint func(dir string) (raftnode.Position, error)
	// NewHeader returns a header with the IDs and the time of a new backup.
	NewHeader func() Header
	Origin    func() Origin
	Logger    *zap.Logger
}

// Manager owns a node's running backups. Each has its own checkpoint directory, so it is unaffected by later changes to
// the state. A goroutine per backup writes the checkpoint to a pipe and removes the directory when done.
type Manager struct {
	env     Env
	writers sync.WaitGroup

	mu      await.Mutex
	closed  bool
	open    map[string]*stream // backups that clients read, by handle
	running int                // writers, including those of Write
	begun   uint64
}

// stream is the reading end of a backup.
type stream struct {
	pipe *io.PipeReader
	size int64
	idle *time.Timer
	// stalls is the deadline for the next read, after which the backup counts as stalled. Protected by Manager.mu.
	stalls time.Time

	mu     await.Mutex // held during a read
	offset int64
}

func (s *stream) close() { _ = s.pipe.CloseWithError(errEnded) }

// NewManager returns a manager without backups.
func NewManager(env Env) *Manager { return &Manager{env: env, open: map[string]*stream{}} }

// Write writes a backup of the current state to w. It fails with the cause of ctx if ctx ends first.
func (m *Manager) Write(ctx context.Context, w io.Writer) (Header, error) {
	h, s, err := m.start()
	if err != nil {
		return h, err
	}
	defer s.close()
	defer context.AfterFunc(ctx, s.close)()
	if _, err = io.Copy(w, s.pipe); err != nil && ctx.Err() != nil {
		err = context.Cause(ctx)
	}
	return h, err
}

// Begin answers RAFT BACKUP BEGIN.
func (m *Manager) Begin() resp.Reply {
	h, s, err := m.start()
	if err != nil {
		return resp.NewError("ERR " + err.Error())
	}
	handle := fmt.Sprintf("%016x", h.ID)
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.closed {
		s.close()
	} else {
		m.open[handle], s.stalls = s, time.Now().Add(beginTimeout)
		s.idle = time.AfterFunc(idleTimeout, func() { m.End(handle) })
	}
	fields := []resp.Reply{
		resp.NewBulkString("handle"), resp.NewBulkString(handle),
		resp.NewBulkString("bytes"), resp.NewInt(s.size),
		resp.NewBulkString("index"), resp.NewInt(int64(h.Index)),
		resp.NewBulkString("term"), resp.NewInt(int64(h.Term)),
		resp.NewBulkString("cluster"), resp.NewBulkString(fmt.Sprintf("%016x", h.ClusterID)),
	}
	return resp.NewMap(append(fields, m.shardFields()...))
}

// shardFields returns the fields that tell a client that the backup may be only a part of the cluster.
func (m *Manager) shardFields() []resp.Reply {
	if m.env.Shards == nil {
		return nil
	}
	switch count, suspended := m.env.Shards(); {
	case suspended:
		return []resp.Reply{resp.NewBulkString("suspended"), resp.NewInt(1)}
	case count > 0:
		return []resp.Reply{resp.NewBulkString("shards"), resp.NewInt(int64(count))}
	}
	return nil
}

// start makes a checkpoint, and starts the goroutine that writes its archive.
func (m *Manager) start() (Header, *stream, error) {
	h, fs := m.env.NewHeader(), m.env.FS
	h.Format = format
	if err := m.addWriter(); err != nil {
		return h, nil, err
	}
	handle := fmt.Sprintf("%016x", h.ID)
	dir := fs.PathJoin(m.env.Dir, handle)
	header, size, err := m.checkpoint(&h, dir)
	if err != nil {
		m.removeWriter()
		return h, nil, fmt.Errorf("backup failed: %w", errors.Join(err, fs.RemoveAll(dir)))
	}
	m.env.Logger.Info("backup begun", zap.String("handle", handle), zap.Uint64("index", h.Index),
		zap.Int64("bytes", size))
	in, out := io.Pipe()
	go func() {
		defer m.removeWriter()
		err := snapshot.WriteArchive(out, checkedFS{fs}, dir, header)
		_ = out.CloseWithError(err) // nil marks the end of the archive
		if err := errors.Join(err, fs.RemoveAll(dir)); err != nil && !errors.Is(err, errEnded) {
			m.env.Logger.Warn("backup ended", zap.String("directory", dir), zap.Error(err))
		}
	}()
	return h, &stream{pipe: in, size: size}, nil
}

// checkpoint makes the checkpoint, completes h, and returns the encoded header and the size of the archive.
func (m *Manager) checkpoint(h *Header, dir string) (header []byte, size int64, err error) {
	if err := m.env.FS.MkdirAll(m.env.Dir, 0o755); err != nil {
		return nil, 0, err
	}
	pos, err := m.env.Checkpoint(dir)
	if err != nil {
		return nil, 0, err
	}
	h.Index = pos.Index
	h.Term = pos.Term
	if header, err = json.Marshal(storedHeader{*h, m.env.Origin()}); err != nil {
		return nil, 0, err
	}
	size, err = snapshot.ArchiveSize(m.env.FS, dir, header)
	return header, size, err
}

func (m *Manager) addWriter() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.closed {
		return raftnode.ErrClosed
	}
	if m.running >= runningMax {
		return fmt.Errorf("%d backups are being read from this node already: try again when one has ended, "+
			"or at another node", m.running)
	}
	m.running++
	m.begun++
	m.writers.Add(1)
	return nil
}

func (m *Manager) removeWriter() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.running--
	m.writers.Done()
}

// Counts returns how many backups are running, and how many have begun since the start of the node.
func (m *Manager) Counts() (running int, begun uint64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.running, m.begun
}

// Read answers RAFT BACKUP READ with the next chunk of the archive, which is empty at the end. offset must be where the
// previous chunk ended.
func (m *Manager) Read(handle, offset string) resp.Reply {
	m.mu.Lock()
	s := m.open[handle]
	if s != nil {
		s.stalls = time.Now().Add(stallTimeout)
	}
	m.mu.Unlock()
	if s == nil {
		return errNoBackup
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if at, err := strconv.ParseInt(offset, 10, 64); err != nil || at != s.offset {
		return resp.NewError("ERR a backup is read in order: the next offset is " + strconv.FormatInt(s.offset, 10))
	}
	s.idle.Reset(idleTimeout)
	chunk := make([]byte, min(chunkBytes, s.size-s.offset))
	if _, err := io.ReadFull(s.pipe, chunk); err != nil {
		m.End(handle)
		return resp.NewError("ERR backup failed: " + err.Error())
	}
	s.offset += int64(len(chunk))
	s.idle.Reset(idleTimeout)
	return resp.NewBulk(chunk)
}

// End answers RAFT BACKUP END.
func (m *Manager) End(handle string) resp.Reply {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.open[handle] == nil {
		return errNoBackup
	}
	m.endLocked(handle)
	return resp.OK
}

func (m *Manager) endLocked(handle string) {
	m.open[handle].idle.Stop()
	m.open[handle].close()
	delete(m.open, handle)
}

// EndAll ends all backups that clients are reading, which releases their files. It reports whether there were any.
func (m *Manager) EndAll() bool { return m.endIf(func(*stream) bool { return true }) }

// EndStalled is like EndAll, but spares backups that are making progress.
func (m *Manager) EndStalled() bool {
	return m.endIf(func(s *stream) bool { return time.Now().After(s.stalls) })
}

func (m *Manager) endIf(selected func(*stream) bool) (found bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for handle, s := range m.open {
		if selected(s) {
			m.endLocked(handle)
			found = true
		}
	}
	return found
}

// Close refuses new backups, calls EndAll, and waits until all checkpoints are removed. The contexts of running calls
// of Write must have ended.
func (m *Manager) Close() {
	m.mu.Lock()
	m.closed = true
	m.mu.Unlock()
	m.EndAll()
	m.writers.Wait()
}
