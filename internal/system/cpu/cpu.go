// Package cpu reports the CPU time of this process, and the limit that its cgroup imposes.
package cpu

import (
	"io/fs"
	"os"
	"slices"
	"strconv"
	"syscall"
	"time"

	"redoubt/internal/system/cgroup"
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
	s := readQuota(os.DirFS("/"))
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

// readQuota returns the statistics of the cgroup with the lowest quota.
func readQuota(root fs.FS) (s Stats) {
	for group := range cgroup.Ancestry(root, "cpu") {
		// The quota and the period are in one file in version 2, and in two in version 1.
		quota := group.Words("cpu.max", "cpu.cfs_quota_us", "cpu.cfs_period_us")
		if len(quota) != 2 {
			continue
		}
		limit := float64(parse(quota[0])) / float64(parse(quota[1]))
		if limit > 0 && (s.Limit == 0 || limit < s.Limit) {
			counters := group.Words("cpu.stat")
			s.Limit = limit
			s.Periods = valueOf(counters, "nr_periods")
			s.Throttled = valueOf(counters, "nr_throttled")
		}
	}
	return s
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
