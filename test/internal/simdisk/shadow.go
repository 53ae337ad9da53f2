package simdisk

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"syscall"
	"time"
)

// treeSet is a set of absolute paths, each of which stands for everything below it too.
type treeSet map[string]bool

func (s treeSet) covers(path string) bool {
	parent := filepath.Dir(path)
	return s[path] || parent != path && s.covers(parent)
}

// shadow is the private copy of a detached mount. It has no links to real files, through which a write could escape.
type shadow struct {
	scratch string
	root    string // created by the first copy
	trees   treeSet
	copies  map[fileID]string // where real files were copied to
}

// path returns the place of a real path in the copy.
func (s *shadow) path(path string) string {
	if s.root == "" {
		must(os.MkdirAll(s.scratch, 0o700))
		root, err := os.MkdirTemp(s.scratch, "detached")
		must(err)
		s.root = root
	}
	return filepath.Join(s.root, path)
}

// add copies the parts of a tree that are not private yet.
func (s *shadow) add(tree string) {
	if !s.trees.covers(tree) {
		must(os.MkdirAll(s.path(filepath.Dir(tree)), 0o700))
		s.copyTree(tree)
		s.trees[tree] = true
	}
}

func (s *shadow) copyTree(path string) {
	if s.trees[path] || path == s.scratch {
		return
	}
	f, err := os.OpenFile(path, os.O_RDONLY|syscall.O_NONBLOCK, 0)
	if isInaccessible(err) {
		return
	}
	must(err)
	defer f.Close()
	if info := stat(f); info.Mode().IsRegular() {
		copyFile(f, s.path(path))
		s.copies[idOf(info)] = s.path(path)
	} else if info.IsDir() {
		must(os.MkdirAll(s.path(path), 0o700))
		names, _ := f.Readdirnames(-1) // the test may be removing the directory
		for _, name := range names {
			s.copyTree(filepath.Join(path, name))
		}
	}
}

// reopen exchanges a real open file for its copy. It must be called before the copy changes.
func (s *shadow) reopen(f *os.File) *os.File {
	info := stat(f)
	if info.IsDir() {
		return f
	}
	id := idOf(info)
	if s.copies[id] == "" { // removed, or outside the trees
		s.copies[id] = s.path(fmt.Sprintf("open-%d-%d", id.device, id.number))
		copyFile(f, s.copies[id])
	}
	must(os.Chmod(s.copies[id], 0o600))
	private, err := os.OpenFile(s.copies[id], os.O_RDWR, 0)
	must(errors.Join(err, f.Close()))
	return private
}

// copyFile preserves the modification time, since a node takes a change of it for damage.
func copyFile(from *os.File, path string) {
	info := stat(from)
	to, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, info.Mode().Perm())
	must(err)
	_, err = from.Seek(0, io.SeekStart)
	must(err)
	_, err = io.CopyN(to, from, info.Size())
	if errors.Is(err, io.EOF) { // the test has truncated the file
		err = nil
	}
	must(errors.Join(err, to.Close(), os.Chtimes(path, time.Time{}, info.ModTime())))
}

// isInaccessible reports whether an open has failed because of what is at the path. ENXIO stands for a socket.
func isInaccessible(err error) bool {
	return os.IsNotExist(err) || os.IsPermission(err) || errors.Is(err, syscall.ENOTDIR) ||
		errors.Is(err, syscall.ENXIO) || errors.Is(err, syscall.ELOOP)
}

func absolute(path string) string {
	path, err := filepath.Abs(path)
	must(err)
	return path
}
