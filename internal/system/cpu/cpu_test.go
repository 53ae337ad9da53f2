package cpu

import (
	"testing"
	"testing/fstest"
)

func TestReadQuota(t *testing.T) {
	const counters = "usage_usec 5\nnr_periods 10\nnr_throttled 4\n"
	limited := Stats{Limit: 0.5, Periods: 10, Throttled: 4}
	for name, c := range map[string]struct {
		files map[string]string
		want  Stats
	}{
		"no cgroups": {},
		"no limit": {files: map[string]string{
			"proc/self/cgroup":      "0::/\n",
			"sys/fs/cgroup/cpu.max": "max 100000\n",
		}},
		"limit of an ancestor": {want: limited, files: map[string]string{
			"proc/self/cgroup":          "0::/a/b\n",
			"sys/fs/cgroup/a/b/cpu.max": "200000 100000\n",
			"sys/fs/cgroup/a/cpu.max":   "50000 100000\n",
			"sys/fs/cgroup/a/cpu.stat":  counters,
		}},
		"container under version 1": {want: limited, files: map[string]string{
			"proc/self/cgroup":                    "3:cpuset:/\n1:cpu,cpuacct:/docker/1\n0::/\n",
			"sys/fs/cgroup/cpu/cpu.cfs_quota_us":  "50000\n",
			"sys/fs/cgroup/cpu/cpu.cfs_period_us": "100000\n",
			"sys/fs/cgroup/cpu/cpu.stat":          counters,
		}},
	} {
		root := fstest.MapFS{}
		for path, text := range c.files {
			root[path] = &fstest.MapFile{Data: []byte(text)}
		}
		if got := readQuota(root); got != c.want {
			t.Errorf("%s: got %+v, want %+v", name, got, c.want)
		}
	}
}
