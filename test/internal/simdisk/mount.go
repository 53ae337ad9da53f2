package simdisk

import (
	"io"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"syscall"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// locks maps the fileID of each locked file on any disk to the *file that holds the lock.
var locks sync.Map

// Mount is one process's view of a Disk.
type Mount struct {
	disk     *Disk
	detached chan struct{}
	used     treeSet // the directories that it has locked or written in
	files    map[*file]bool
	shadow   *shadow // set once it is detached
	released bool
}

var _ vfs.FS = (*Mount)(nil)

// noPoll has no effect on a file, but saves the four system calls with which package os would set and clear the flag.
const noPoll = syscall.O_NONBLOCK

// Detach simulates kill -9: it leaves the real files as they are and releases the locks. The goroutines of the process
// have yet to shut down, and Pebble does not survive errors, so the mount goes on without faults on a private copy.
// Syncs succeed there, so the process must be cut off from the network first.
func (m *Mount) Detach() {
	m.disk.mu.Lock()
	defer m.disk.mu.Unlock()
	m.detach()
}

func (m *Mount) detach() {
	if m.shadow != nil {
		return
	}
	m.shadow = &shadow{scratch: m.disk.scratch, trees: treeSet{}, copies: map[fileID]string{}}
	m.disk.attached--
	close(m.detached)
	if len(m.files) == 0 { // a later write copies what it needs
		return
	}
	for tree := range m.used {
		if !m.used.covers(filepath.Dir(tree)) {
			m.shadow.add(tree)
		}
	}
	for f := range m.files {
		f.real = m.shadow.reopen(f.real)
	}
	for f := range m.files { // last, since a successor on another disk may be waiting for a lock
		f.leaveDisk()
	}
}

// Release detaches the mount, closes its files and removes its private copy. All later operations fail.
func (m *Mount) Release() {
	m.disk.mu.Lock()
	defer m.disk.mu.Unlock()
	for f := range m.files {
		must(f.close())
	}
	m.detach()
	m.released = true
	must(os.RemoveAll(m.shadow.root))
}

// OpenFiles returns the sorted names of the open files, directories and locks.
func (m *Mount) OpenFiles() []string {
	m.disk.mu.Lock()
	defer m.disk.mu.Unlock()
	var names []string
	for f := range m.files {
		names = append(names, f.name)
	}
	slices.Sort(names)
	return names
}

// run runs an operation on a name, atomically with respect to Detach.
func (m *Mount) run(name string, op func() error) error {
	m.disk.mu.Lock()
	defer m.disk.mu.Unlock()
	if m.released {
		return &os.PathError{Op: "access", Path: name, Err: os.ErrClosed}
	}
	if name == "" { // it would resolve to the working directory
		return &os.PathError{Op: "access", Path: name, Err: syscall.ENOENT}
	}
	return op()
}

func (m *Mount) readPath(name string) string {
	path := absolute(name)
	if m.shadow != nil && m.shadow.trees.covers(path) {
		return m.shadow.path(path)
	}
	return path
}

// writePath returns the path at which to change name. A change of a directory does not count as a use of its parent,
// which may hold the directories of other machines.
func (m *Mount) writePath(name string, isFile bool) string {
	tree := absolute(name)
	if isFile {
		tree = filepath.Dir(tree)
	}
	if m.shadow != nil {
		m.shadow.add(tree)
	} else {
		m.used[tree] = true
	}
	return m.readPath(name)
}

func (m *Mount) isFile(name string) bool {
	info, err := os.Stat(m.readPath(name))
	return err == nil && !info.IsDir()
}

// change runs op, which changes what path refers to. from is the old path of a rename.
func (m *Mount) change(from, path string, op func() error) error {
	if m.shadow != nil {
		return op()
	}
	freed, err := m.disk.journal.change(from, path, op)
	m.disk.space.used -= m.disk.space.allocated(freed)
	return err
}

func (m *Mount) newFile(name string, opened *os.File) *file {
	f := &file{mount: m, name: name, real: opened, id: idOf(stat(opened))}
	m.files[f] = true
	return f
}

func (m *Mount) openForWrite(name string, category vfs.DiskWriteCategory, replace bool) (*file, error) {
	path := m.writePath(name, true)
	var opened *os.File
	var err error
	if !replace {
		opened, err = os.OpenFile(path, os.O_RDWR, 0)
	}
	if replace || os.IsNotExist(err) {
		err = m.change("", path, func() (err error) {
			if replace {
				if err := os.Remove(path); err != nil && !os.IsNotExist(err) {
					return err
				}
			}
			opened, err = os.OpenFile(path, os.O_RDWR|os.O_CREATE|noPoll, 0o666)
			return err
		})
	}
	if err != nil {
		return nil, err
	}
	f := m.newFile(name, opened)
	f.isWAL = category == walCategory
	if m.shadow == nil {
		f.inode = m.disk.journal.pin(path)
	}
	return f, nil
}

// runOpen is run for an operation that opens a file.
func (m *Mount) runOpen(name string, open func() (*file, error)) (result vfs.File, err error) {
	err = m.run(name, func() error {
		f, err := open()
		if err == nil {
			result = f
		}
		return err
	})
	return result, err
}

// Create is part of vfs.FS.
func (m *Mount) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	return m.runOpen(name, func() (*file, error) { return m.openForWrite(name, category, true) })
}

// OpenReadWrite is part of vfs.FS.
func (m *Mount) OpenReadWrite(name string, category vfs.DiskWriteCategory, _ ...vfs.OpenOption) (vfs.File, error) {
	return m.runOpen(name, func() (*file, error) { return m.openForWrite(name, category, false) })
}

// ReuseForWrite is part of vfs.FS.
func (m *Mount) ReuseForWrite(from, to string, category vfs.DiskWriteCategory) (vfs.File, error) {
	if err := m.Rename(from, to); err != nil {
		return nil, err
	}
	return m.OpenReadWrite(to, category)
}

// Open is part of vfs.FS.
func (m *Mount) Open(name string, _ ...vfs.OpenOption) (vfs.File, error) {
	return m.runOpen(name, func() (*file, error) {
		opened, err := os.OpenFile(m.readPath(name), os.O_RDONLY|noPoll, 0)
		if err != nil {
			return nil, err
		}
		return m.newFile(name, opened), nil
	})
}

// OpenDir is part of vfs.FS.
func (m *Mount) OpenDir(name string) (vfs.File, error) { return m.Open(name) }

// Lock is part of vfs.FS. It returns syscall.EAGAIN if a mount of any disk holds the lock.
func (m *Mount) Lock(name string) (io.Closer, error) {
	return m.runOpen(name, func() (*file, error) {
		f, err := m.openForWrite(name, vfs.WriteCategoryUnspecified, false)
		if err != nil {
			return nil, err
		}
		if _, held := locks.LoadOrStore(f.id, f); held {
			must(f.close())
			return nil, syscall.EAGAIN
		}
		return f, nil
	})
}

// Link is part of vfs.FS.
func (m *Mount) Link(from, to string) error {
	return m.run(from, func() error {
		m.disk.noteLink()
		if m.disk.space.noLinks {
			return &os.LinkError{Op: "link", Old: from, New: to, Err: syscall.EOPNOTSUPP}
		}
		source := from
		if m.shadow != nil {
			source = m.writePath(from, true)
		}
		path := m.writePath(to, true)
		return m.change("", path, func() error { return os.Link(source, path) })
	})
}

// Rename is part of vfs.FS.
func (m *Mount) Rename(from, to string) error {
	return m.run(from, func() error {
		isFile := m.isFile(from)
		source, path := m.writePath(from, isFile), m.writePath(to, isFile)
		return m.change(source, path, func() error { return os.Rename(source, path) })
	})
}

// Remove is part of vfs.FS.
func (m *Mount) Remove(name string) error {
	return m.run(name, func() error { return m.remove(m.writePath(name, m.isFile(name))) })
}

func (m *Mount) remove(path string) error {
	return m.change("", path, func() error { return os.Remove(path) })
}

// RemoveAll is part of vfs.FS. A power cut may undo a part of it.
func (m *Mount) RemoveAll(name string) error {
	if name == "" {
		return nil
	}
	return m.run(name, func() error {
		var paths []string
		_ = filepath.WalkDir(m.writePath(name, m.isFile(name)), func(path string, _ os.DirEntry, _ error) error {
			paths = append(paths, path)
			return nil // remove reports what is in the way
		})
		for _, path := range slices.Backward(paths) {
			if err := m.remove(path); err != nil && !os.IsNotExist(err) {
				return err
			}
		}
		return nil
	})
}

// MkdirAll is part of vfs.FS.
func (m *Mount) MkdirAll(dir string, perm os.FileMode) error {
	return m.run(dir, func() error { return m.mkdirAll(absolute(dir), perm) })
}

func (m *Mount) mkdirAll(dir string, perm os.FileMode) error {
	if info, err := os.Stat(m.readPath(dir)); err == nil && info.IsDir() {
		return nil
	}
	if err := m.mkdirAll(filepath.Dir(dir), perm); err != nil {
		return err
	}
	path := m.writePath(dir, false)
	return m.change("", path, func() error { return os.MkdirAll(path, perm) })
}

// List is part of vfs.FS.
func (m *Mount) List(dir string) (names []string, err error) {
	err = m.run(dir, func() error {
		entries, err := os.ReadDir(m.readPath(dir))
		for _, e := range entries {
			names = append(names, e.Name())
		}
		return err
	})
	return names, err
}

// Stat is part of vfs.FS.
func (m *Mount) Stat(name string) (info vfs.FileInfo, err error) {
	err = m.run(name, func() (err error) {
		info, err = wrapInfo(os.Stat(m.readPath(name)))
		return err
	})
	return info, err
}

// GetDiskUsage is part of vfs.FS.
func (m *Mount) GetDiskUsage(path string) (usage vfs.DiskUsage, err error) {
	err = m.run(path, func() error {
		if _, err := os.Stat(m.readPath(path)); err != nil {
			return err
		}
		s := m.disk.space
		if m.shadow != nil || !s.holds(absolute(path)) {
			s = space{capacity: defaultCapacity}
		}
		usage.AvailBytes = uint64(s.free())
		usage.TotalBytes = uint64(max(s.capacity, s.free()))
		usage.UsedBytes = usage.TotalBytes - usage.AvailBytes
		return nil
	})
	return usage, err
}

// PathBase is part of vfs.FS.
func (*Mount) PathBase(path string) string { return filepath.Base(path) }

// PathJoin is part of vfs.FS.
func (*Mount) PathJoin(elem ...string) string { return filepath.Join(elem...) }

// PathDir is part of vfs.FS.
func (*Mount) PathDir(path string) string { return filepath.Dir(path) }

// Unwrap is part of vfs.FS.
func (*Mount) Unwrap() vfs.FS { return nil }
