// Package cpu reports the CPU time of this process, and the limit that its cgroup imposes.
package cpu

import (
	"io/fs"
	"os"
	"path"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"
)

// Stats are cumulative, except for Limit.
type Stats struct {
	Time time.Duration // user and system
	// Limit is the lowest quota of the cgroup and its ancestors, in cores. It is 0 if there is none.
	Limit float64
	// Periods counts the enforcement periods of that quota, and Throttled those in which it ran out.
	Periods, Throttled uint64
}

// Read returns the current statistics. Values that the system does not provide are 0.
func Read() Stats {
	s := readCgroups(os.DirFS("/"))
	user, system := Times()
	s.Time = user + system
	return s
}

// Times returns the CPU time that this process has used.
func Times() (user, system time.Duration) {
	var usage syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &usage) // a failure leaves zeros
	return time.Duration(usage.Utime.Nano()), time.Duration(usage.Stime.Nano())
}

func readCgroups(root fs.FS) (s Stats) {
	mount, group, quotaFiles := findCgroup(root)
	// A container may have its own cgroup mounted as the root, so missing directories are skipped.
	for dir := path.Join(mount, group); strings.HasPrefix(dir, mount); dir = path.Dir(dir) {
		quota := readWords(root, dir, quotaFiles...)
		if len(quota) != 2 {
			continue
		}
		limit := float64(parse(quota[0])) / float64(parse(quota[1]))
		if limit > 0 && (s.Limit == 0 || limit < s.Limit) {
			counters := readWords(root, dir, "cpu.stat")
			s.Limit = limit
			s.Periods = valueOf(counters, "nr_periods")
			s.Throttled = valueOf(counters, "nr_throttled")
		}
	}
	return s
}

// findCgroup locates the CPU controller. The files hold the quota and then the period.
func findCgroup(root fs.FS) (mount, group string, quotaFiles []string) {
	for _, line := range readWords(root, "proc/self", "cgroup") {
		_, line, _ = strings.Cut(line, ":")
		controllers, dir, _ := strings.Cut(line, ":")
		if slices.Contains(strings.Split(controllers, ","), "cpu") { // cgroup v1
			return "sys/fs/cgroup/cpu", dir, []string{"cpu.cfs_quota_us", "cpu.cfs_period_us"}
		}
		if controllers == "" {
			group = dir
		}
	}
	return "sys/fs/cgroup", group, []string{"cpu.max"}
}

func readWords(root fs.FS, dir string, files ...string) (words []string) {
	for _, name := range files {
		text, _ := fs.ReadFile(root, path.Join(dir, name)) // a missing file has no words
		words = append(words, strings.Fields(string(text))...)
	}
	return words
}

func valueOf(pairs []string, name string) uint64 {
	if i := slices.Index(pairs, name); i >= 0 && i+1 < len(pairs) {
		return parse(pairs[i+1])
	}
	return 0
}

// parse returns 0 for "max" and "-1", which mean that there is no limit.
func parse(word string) uint64 {
	n, _ := strconv.ParseUint(word, 10, 64)
	return n
}
