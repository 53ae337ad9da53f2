// Package cgroup reads the files of the Linux control groups that limit this process.
package cgroup

import (
	"io/fs"
	"iter"
	"path"
	"slices"
	"strings"
)

// Group is a cgroup's directory.
type Group struct {
	root fs.FS
	dir  string
}

// Ancestry yields the process's cgroup for a controller, and then its ancestors. Some may not exist, because a
// container can have its own cgroup mounted as the topmost one.
func Ancestry(root fs.FS, controller string) iter.Seq[Group] {
	return func(yield func(Group) bool) {
		mount, own := find(root, controller)
		for dir := path.Join(mount, own); strings.HasPrefix(dir, mount); dir = path.Dir(dir) {
			if !yield(Group{root: root, dir: dir}) {
				return
			}
		}
	}
}

// find returns where a controller is mounted, and the path of the process's cgroup below that.
func find(root fs.FS, controller string) (mount, own string) {
	const unified = "sys/fs/cgroup"
	text, _ := fs.ReadFile(root, "proc/self/cgroup") // without it, only the topmost cgroup is read
	for line := range strings.Lines(string(text)) {
		_, line, _ = strings.Cut(strings.TrimSpace(line), ":")
		controllers, dir, _ := strings.Cut(line, ":")
		if slices.Contains(strings.Split(controllers, ","), controller) { // version 1
			return path.Join(unified, controller), dir
		}
		if controllers == "" {
			own = dir
		}
	}
	return unified, own
}

// Words returns the words in some of the group's files. A missing file has none.
func (g Group) Words(files ...string) (words []string) {
	for _, name := range files {
		text, _ := fs.ReadFile(g.root, path.Join(g.dir, name))
		words = append(words, strings.Fields(string(text))...)
	}
	return words
}
