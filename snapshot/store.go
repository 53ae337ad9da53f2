package snapshot

import (
	"fmt"
	"sync"

	"github.com/cockroachdb/pebble/v2/vfs"

	"redoubt/internal/storage/atomicfile"
	"redoubt/internal/system/failpoint"
)

const (
	tmpName  = "making"
	dirMode  = 0o755
	nameForm = "%020d-%020d" // index-term, so that names sort by index
)

// ID identifies a snapshot by its log position. The snapshot reflects exactly the entries up to that position.
type ID struct {
	Index, Term uint64
}

// Store keeps a replica's newest snapshot in a dedicated directory. An older snapshot is retained until its last reader
// releases it. Store is safe for concurrent use.
type Store struct {
	fs   vfs.FS
	root string

	mu           sync.Mutex
	latest       ID // zero if there is none
	held         map[ID]int
	evicted      bool  // the files of latest are gone: see Evict
	evictedBytes int64 // their size
	making       bool  // the directory tmpName is being written
}

// OpenStore opens the store in root and creates the directory if it is missing. It deletes snapshots that a
// crash has left incomplete, and all but the newest one.
func OpenStore(fs vfs.FS, root string) (*Store, error) {
	if err := fs.MkdirAll(root, dirMode); err != nil {
		return nil, fmt.Errorf("make snapshot directory: %w", err)
	}
	if err := atomicfile.SyncDir(fs, fs.PathDir(root)); err != nil {
		return nil, err
	}
	s := &Store{fs: fs, root: root, held: make(map[ID]int)}
	names, err := fs.List(root)
	if err != nil {
		return nil, fmt.Errorf("list snapshots: %w", err)
	}
	for _, name := range names {
		if id, ok := parseName(name); ok && id.Index > s.latest.Index {
			s.latest = id
		}
	}
	return s, s.prune()
}

// Latest returns the newest snapshot, or false if there is none.
func (s *Store) Latest() (ID, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.latest, s.latest != ID{}
}

// Create takes a snapshot. fill must create the given directory, write the snapshot to it and return its position. The
// directory is then synced and renamed into place, and older snapshots are deleted once they have no readers. Create
// must not be called concurrently.
func (s *Store) Create(fill func(dir string) (ID, error)) (ID, error) {
	s.setMaking(true)
	defer s.setMaking(false)
	tmp := s.fs.PathJoin(s.root, tmpName)
	if err := s.fs.RemoveAll(tmp); err != nil {
		return ID{}, fmt.Errorf("remove unfinished snapshot: %w", err)
	}
	if err := failpoint.SnapshotCreate.Err(); err != nil {
		return ID{}, err
	}
	id, err := fill(tmp)
	if err = failpoint.SnapshotSync.After(err); err != nil {
		return ID{}, err
	}
	if err := atomicfile.SyncDir(s.fs, tmp); err != nil {
		return ID{}, err
	}
	s.mu.Lock()
	latest := s.latest
	// The snapshot gets its final name before it becomes the latest. Until then, a reader that releases an
	// older one must not delete it.
	release := s.keep(id)
	s.mu.Unlock()
	defer release()
	if id.Index < latest.Index || id.Index == latest.Index && !s.removeSuperseded(id) {
		return latest, s.fs.RemoveAll(tmp)
	}
	if err := failpoint.SnapshotRenameBefore.Err(); err != nil {
		return ID{}, err
	}
	if err := failpoint.SnapshotRenameAfter.After(s.fs.Rename(tmp, s.dir(id))); err != nil {
		return ID{}, fmt.Errorf("name snapshot: %w", err)
	}
	if err := atomicfile.SyncDir(s.fs, s.root); err != nil {
		return ID{}, err
	}
	s.mu.Lock()
	s.latest = id
	s.evicted = false
	s.mu.Unlock()
	if err := failpoint.SnapshotPrune.Err(); err != nil {
		return ID{}, err
	}
	return id, s.prune()
}

// removeSuperseded removes the newest snapshot, unless it is being read, to make way for a new one at the same
// position. The state may have dropped files since, and the old snapshot would pin them on disk. A crash before the
// replacement leaves no snapshot until the next one is taken.
func (s *Store) removeSuperseded(id ID) (done bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.held[id] > 1 { // Create itself holds it once
		return false
	}
	s.latest = ID{}
	return s.fs.RemoveAll(s.dir(id)) == nil
}

// Size returns the size of a snapshot's files, or 0 after an error. Files that it shares with the live state
// count in full.
func (s *Store) Size(id ID) int64 {
	bytes := s.fileBytes(id)
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.evicted && id == s.latest {
		return s.evictedBytes
	}
	return bytes
}

func (s *Store) fileBytes(id ID) (bytes int64) {
	names, err := s.fs.List(s.dir(id))
	if err != nil {
		return 0
	}
	for _, name := range names {
		info, err := s.fs.Stat(s.fs.PathJoin(s.dir(id), name))
		if err != nil {
			return 0
		}
		bytes += info.Size()
	}
	return bytes
}

// Hold returns the newest snapshot's directory and pins it until release is called. ok is false if there is none.
func (s *Store) Hold() (id ID, dir string, release func(), ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.latest == (ID{}) || s.evicted {
		return ID{}, "", nil, false
	}
	return s.latest, s.dir(s.latest), s.keep(s.latest), true
}

// Evict removes the files of the newest snapshot once it has no readers. Latest and Size still describe it, but Hold
// fails until the next snapshot.
func (s *Store) Evict() {
	id, _, release, ok := s.Hold()
	if !ok {
		return
	}
	defer release()
	bytes := s.fileBytes(id)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.evicted = id == s.latest
	s.evictedBytes = bytes
}

// keep prevents a snapshot from being deleted until release is called. The caller holds the lock.
func (s *Store) keep(id ID) (release func()) {
	s.held[id]++
	return sync.OnceFunc(func() { s.release(id) })
}

func (s *Store) setMaking(making bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.making = making
}

func (s *Store) release(id ID) {
	s.mu.Lock()
	s.held[id]--
	if s.held[id] == 0 {
		delete(s.held, id)
	}
	s.mu.Unlock()
	// The next prune or the next start tries again after an error.
	_ = s.prune()
}

// prune deletes everything but the newest snapshot and those being read.
func (s *Store) prune() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	names, err := s.fs.List(s.root)
	if err != nil {
		return fmt.Errorf("list snapshots: %w", err)
	}
	for _, name := range names {
		id, ok := parseName(name)
		if ok && (id == s.latest && !s.evicted || s.held[id] > 0) || name == tmpName && s.making {
			continue
		}
		if err := s.fs.RemoveAll(s.fs.PathJoin(s.root, name)); err != nil {
			return fmt.Errorf("remove old snapshot: %w", err)
		}
	}
	return nil
}

func (s *Store) dir(id ID) string {
	return s.fs.PathJoin(s.root, fmt.Sprintf(nameForm, id.Index, id.Term))
}

func parseName(name string) (ID, bool) {
	var id ID
	if n, err := fmt.Sscanf(name, nameForm, &id.Index, &id.Term); n != 2 || err != nil {
		return ID{}, false
	}
	return id, fmt.Sprintf(nameForm, id.Index, id.Term) == name && id.Index > 0
}
