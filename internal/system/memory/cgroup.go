package memory

import (
	"io/fs"
	"math"
	"path"
	"strconv"
	"strings"
)

// throttledFrom returns the lowest memory.high of the process's cgroup and its ancestors, or math.MaxUint64. Beyond
// that limit, the kernel slows a process almost to a halt.
func throttledFrom(root fs.FS) uint64 {
	const mount = "sys/fs/cgroup"
	groups, _ := fs.ReadFile(root, "proc/self/cgroup") // without it, only the root is read
	_, unified, _ := strings.Cut("\n"+string(groups), "\n0::")
	own, _, _ := strings.Cut(unified, "\n")
	lowest := uint64(math.MaxUint64)
	for dir := path.Join(mount, own); strings.HasPrefix(dir, mount); dir = path.Dir(dir) {
		text, _ := fs.ReadFile(root, dir+"/memory.high") // a missing file sets no limit, and neither does "max"
		if limit, err := strconv.ParseUint(strings.TrimSpace(string(text)), 10, 63); err == nil {
			lowest = min(lowest, limit)
		}
	}
	return lowest
}
