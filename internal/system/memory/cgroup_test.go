package memory

import (
	"math"
	"testing"
	"testing/fstest"
)

func TestThrottledFrom(t *testing.T) {
	root := fstest.MapFS{
		"sys/fs/cgroup/a.slice/memory.high":              {Data: []byte("2000\n")},
		"sys/fs/cgroup/a.slice/low.service/memory.high":  {Data: []byte("1000\n")},
		"sys/fs/cgroup/a.slice/high.service/memory.high": {Data: []byte("3000\n")},
		"sys/fs/cgroup/b.slice/memory.high":              {Data: []byte("max\n")},
	}
	check := func(groups string, want uint64) {
		t.Helper()
		root["proc/self/cgroup"] = &fstest.MapFile{Data: []byte(groups)}
		if got := throttledFrom(root); got != want {
			t.Errorf("%q: %d, want %d", groups, got, want)
		}
	}
	check("0::/a.slice/low.service\n", 1000)
	check("1:name=systemd:/b.slice\n0::/a.slice/high.service\n", 2000)
	check("0::/b.slice/missing\n", math.MaxUint64)
	check("10:memory:/a.slice\n", math.MaxUint64)
	root["sys/fs/cgroup/memory.high"] = &fstest.MapFile{Data: []byte("500\n")} // as a container sees its own
	check("0::/\n", 500)
	check("0::/../outside\n", math.MaxUint64)
}
