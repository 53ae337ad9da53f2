package simdisk

import (
	"cmp"
	"hash/crc32"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"syscall"
)

const sectorBytes = 512

// journal records how to undo what is not durable.
//
// Writes belong to an inode, so they follow renames and links. A power cut undoes a suffix of each inode's writes.
// Changes of names are in one order for the whole disk, as in a journaling file system: the sync of a directory commits
// all up to the last one in that directory, and a power cut undoes a suffix of the rest. The sync of a file does not
// commit its name.
//
// An open descriptor pins every inode that the journal refers to. It preserves the content of a removed file without
// touching its change time, as a link would, and keeps a file that the test creates from reusing the inode number.
type journal struct {
	rand    *rand.Rand
	seq     uint64 // of the latest write, change or pin
	inodes  map[fileID]*inode
	changes []nameChange
}

type fileID struct{ device, number uint64 }

func idOf(info os.FileInfo) fileID {
	stat := info.Sys().(*syscall.Stat_t)
	return fileID{device: uint64(stat.Dev), number: stat.Ino}
}

func linkCount(info os.FileInfo) int { return int(info.Sys().(*syscall.Stat_t).Nlink) }

type inode struct {
	seq     uint64
	id      fileID
	copies  []fileID // made by a power cut to undo removals
	file    *os.File
	refs    int
	writes  []write
	foreign bool // a power cut has found that something else rewrote the file
}

type write struct {
	seq                  uint64
	offset, end, oldSize int64
	old                  []byte // the overwritten bytes
	sum                  uint32 // of the new bytes
}

// nameChange has made path refer to added instead of removed. Either may be nil.
type nameChange struct {
	seq            uint64
	path, from     string // from is set for a rename
	dir, fromDir   *inode
	added, removed *inode
}

func (j *journal) next() uint64 {
	j.seq++
	return j.seq
}

// pin returns a reference to the inode at path, or nil if it is missing or inaccessible.
func (j *journal) pin(path string) *inode {
	info, err := os.Stat(path)
	if err != nil {
		return nil
	}
	n := j.inodes[idOf(info)]
	if n == nil {
		flag := os.O_RDWR
		if info.IsDir() {
			flag = os.O_RDONLY
		}
		f, err := os.OpenFile(path, flag|noPoll, 0)
		if isInaccessible(err) {
			return nil
		}
		must(err)
		n = &inode{seq: j.next(), id: idOf(info), file: f}
		j.inodes[n.id] = n
	}
	n.refs++
	return n
}

func (j *journal) unpin(inodes ...*inode) {
	for _, n := range inodes {
		if n != nil {
			n.refs--
			j.dropIfUnused(n)
		}
	}
}

func (j *journal) dropIfUnused(n *inode) {
	if n.refs == 0 && (len(n.writes) == 0 || linkCount(stat(n.file)) == 0) {
		must(n.file.Close())
		delete(j.inodes, n.id)
	}
}

// change runs and records op, which changes what path refers to. It returns the number of bytes that op has freed.
func (j *journal) change(from, path string, op func() error) (freed int64, err error) {
	c := nameChange{seq: j.next(), path: path, from: from, removed: j.pin(path)}
	if err := op(); err != nil {
		j.unpin(c.removed)
		return 0, err
	}
	c.added = j.pin(path)
	c.dir = j.pin(filepath.Dir(path))
	if from != "" {
		c.fromDir = j.pin(filepath.Dir(from))
	}
	j.changes = append(j.changes, c)
	if c.removed != nil {
		if info := stat(c.removed.file); !info.IsDir() && linkCount(info) == 0 {
			freed = info.Size()
		}
	}
	return freed, nil
}

// write writes to a file that has the given size, and records that.
func (j *journal) write(n *inode, p []byte, offset, size int64) (int, error) {
	old := make([]byte, max(0, min(int64(len(p)), size-offset)))
	if _, err := n.file.ReadAt(old, offset); err != nil {
		return 0, err
	}
	count, err := n.file.WriteAt(p, offset)
	if count > 0 {
		n.writes = append(n.writes, write{
			seq: j.next(), offset: offset, end: offset + int64(count), oldSize: size,
			old: old, sum: crc32.ChecksumIEEE(p[:count]),
		})
	}
	return count, err
}

// commit makes a file or directory durable as it was at seq.
func (j *journal) commit(id fileID, seq uint64) {
	n := j.inodes[id]
	if n == nil {
		return
	}
	n.writes = slices.DeleteFunc(n.writes, func(w write) bool { return w.seq <= seq })
	j.dropIfUnused(n)
	for i, c := range slices.Backward(j.changes) {
		if c.seq <= seq && (c.dir == n || c.fromDir == n) {
			j.commitChanges(i + 1)
			return
		}
	}
}

func (j *journal) commitChanges(count int) {
	for _, c := range j.changes[:count] {
		j.unpin(c.dir, c.fromDir, c.added, c.removed)
	}
	j.changes = slices.Delete(j.changes, 0, count)
}

func (j *journal) commitAll() {
	j.commitChanges(len(j.changes))
	for id := range j.inodes {
		j.commit(id, j.seq)
	}
}

// rollBack undoes a random part of the journal. Writes come first, because undoing a removal copies the file.
func (j *journal) rollBack() {
	loseAll := j.rand.IntN(2) == 0
	survivors := func(count int) int {
		if loseAll {
			return 0
		}
		return j.rand.IntN(count + 1)
	}
	byAge := func(a, b *inode) int { return cmp.Compare(a.seq, b.seq) }
	for _, n := range slices.SortedFunc(maps.Values(j.inodes), byAge) {
		for i, w := range slices.Backward(n.writes[survivors(len(n.writes)):]) {
			if !n.endsWith(w) {
				n.foreign = true
				break
			}
			from := w.offset
			if i == 0 {
				tear := w.offset + int64(survivors(int(w.end-w.offset)))
				from = max(from, tear-tear%sectorBytes)
			}
			n.undo(w, from)
		}
	}
	for _, c := range slices.Backward(j.changes[survivors(len(j.changes)):]) {
		c.undo()
	}
}

// endsWith reports whether the file has the size and the bytes that w has left. Foreign changes of other bytes count
// as damage rather than as a replacement.
func (n *inode) endsWith(w write) bool {
	p := make([]byte, w.end-w.offset)
	_, err := n.file.ReadAt(p, w.offset)
	return err == nil && crc32.ChecksumIEEE(p) == w.sum && stat(n.file).Size() == max(w.oldSize, w.end)
}

// undo undoes the part of w that begins at the file offset from.
func (n *inode) undo(w write, from int64) {
	_, err := n.file.WriteAt(w.old[min(int(from-w.offset), len(w.old)):], from)
	must(err)
	size := w.oldSize
	if from > w.offset {
		size = max(size, from)
	}
	if size < w.end {
		must(n.file.Truncate(size))
	}
}

// isAt reports whether path refers to n, or to nothing if n is nil.
func isAt(n *inode, path string) bool {
	info, err := os.Stat(path)
	if err != nil || n == nil {
		return err != nil && n == nil
	}
	return !n.foreign && (idOf(info) == n.id || slices.Contains(n.copies, idOf(info)))
}

// undo reverts the change, unless something else has touched its names since.
func (c nameChange) undo() {
	if !isAt(c.dir, filepath.Dir(c.path)) || !isAt(c.added, c.path) {
		return
	}
	if c.from != "" {
		if !isAt(c.fromDir, filepath.Dir(c.from)) || !isAt(nil, c.from) || os.Rename(c.path, c.from) != nil {
			return
		}
	} else if c.added != nil && os.Remove(c.path) != nil { // a directory may hold foreign files
		return
	}
	if c.removed == nil {
		return
	}
	if info := stat(c.removed.file); info.IsDir() {
		must(os.Mkdir(c.path, info.Mode().Perm()))
	} else {
		copyFile(c.removed.file, c.path)
	}
	info, err := os.Stat(c.path)
	must(err)
	c.removed.copies = append(c.removed.copies, idOf(info))
}

func stat(f *os.File) os.FileInfo {
	info, err := f.Stat()
	must(err)
	return info
}
