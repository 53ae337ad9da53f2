package simdisk

import (
	"io/fs"
	"path/filepath"
)

const blockBytes = 4096

// space counts the bytes of a disk. Growth beyond the free bytes gets ENOSPC.
type space struct {
	root     string // the directory whose files count; "" if only the changes of mounts do
	capacity int64
	used     int64
	ballast  int64 // taken by Fill
	noLinks  bool
}

func (s *space) free() int64 { return max(s.capacity-s.used-s.ballast, 0) }

// allocated returns the space that a file takes. A volume allocates whole blocks, which matters for small files.
func (s *space) allocated(size int64) int64 {
	if s.root == "" {
		return size
	}
	return (size + blockBytes - 1) / blockBytes * blockBytes
}

// holds reports whether a path is on the volume. The parents of root are, because root may not exist yet.
func (s *space) holds(path string) bool {
	return s.root == "" || treeSet{s.root: true}.covers(path) || treeSet{path: true}.covers(s.root)
}

// recount accounts for what power cuts and the test have done to the files.
func (s *space) recount() {
	if s.root == "" {
		return
	}
	s.used = 0
	seen := map[fileID]bool{}
	_ = filepath.Walk(s.root, func(_ string, info fs.FileInfo, err error) error {
		if err == nil && !info.IsDir() && !seen[idOf(info)] {
			seen[idOf(info)] = true
			s.used += s.allocated(info.Size())
		}
		return nil // what is missing takes no space
	})
}

// SetCapacity makes a directory a volume of the given size. Hard links to a file count once.
func (d *Disk) SetCapacity(root string, bytes int64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.space.root = absolute(root)
	d.space.capacity = bytes
	d.space.recount()
}

// DisableLinks makes hard links fail, as on exFAT and some network volumes.
func (d *Disk) DisableLinks() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.space.noLinks = true
}

// Fill lets another program take all but the given free bytes, until Repair.
func (d *Disk) Fill(free int64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.space.recount()
	d.space.ballast = max(d.space.capacity-d.space.used-free, 0)
}
