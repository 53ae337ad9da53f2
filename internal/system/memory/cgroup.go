package memory

import (
	"io/fs"
	"math"
	"strconv"

	"redoubt/internal/system/cgroup"
)

// throttledFrom returns the lowest memory.high of the process's cgroup and its ancestors, or math.MaxUint64. Beyond
// that limit, the kernel slows a process almost to a halt.
func throttledFrom(root fs.FS) uint64 {
	lowest := uint64(math.MaxUint64)
	for group := range cgroup.Ancestry(root, "memory") {
		for _, word := range group.Words("memory.high") {
			if limit, err := strconv.ParseUint(word, 10, 63); err == nil { // "max" sets no limit
				lowest = min(lowest, limit)
			}
		}
	}
	return lowest
}
