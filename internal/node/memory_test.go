package node

import (
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"redoubt/internal/system/osenv"
)

// onMachine returns the configuration of a new node with the given memory and an empty volume.
func onMachine(memory, volume int64) Config {
	fs := vfs.NewMem()
	fs.TestingSetDiskUsage(vfs.DiskUsage{AvailBytes: uint64(volume), TotalBytes: uint64(volume)})
	env := *osenv.System
	env.FS = fs
	return Config{DataDir: "/no/such/data", Options: Options{Env: &env}, availableMemory: memory}
}

func TestSizesWithAmpleMemory(t *testing.T) {
	for memory, want := range map[int64][]int64{
		512:  {32, 42, 32, 32, 8, 16, 4, 64, 256},
		4096: {256, 170, 8, 96, 16, 16, 4, 64, 256},
	} {
		c, err := onMachine(memory<<20, 100<<30).forStart()
		got := []int64{
			c.CacheBytes, c.headerBytes(), c.blockCacheBytes(), c.bufferBytes(), c.logTailBytes(),
			int64(c.stateMemTable()), int64(c.logMemTable()), c.SnapshotLogBytes, c.snapshotBurstBytes,
		}
		for i := range got {
			got[i] >>= 20
		}
		if err != nil || !slices.Equal(got, want) {
			t.Errorf("%d MB of memory: the sizes are %d MB, want %d; error %v", memory, got, want, err)
		}
	}
}

func TestSizesFitLittleMemory(t *testing.T) {
	for memory := int64(24 << 20); memory <= 512<<20; memory += 4 << 20 {
		given := onMachine(memory, 100<<30)
		c, err := given.forStart()
		if err != nil {
			t.Fatalf("%d MB of memory: %v", memory>>20, err)
		}
		if plan := given.MemoryBytes(); plan > memory/4*3 || plan != c.MemoryBytes() {
			t.Errorf("%d MB of memory: the plan is %d MB, and %d MB with defaults", memory>>20, plan>>20,
				c.MemoryBytes()>>20)
		}
		if memory <= 256<<20 && max(c.SnapshotLogBytes, c.snapshotBurstBytes) > memory/4 {
			t.Errorf("%d MB of memory: the log would not fit on a tmpfs", memory>>20)
		}
	}
}

func TestVolumeTooSmallForALog(t *testing.T) {
	if err := onMachine(0, volumeMin).Check(); err != nil {
		t.Error(err)
	}
	c := onMachine(0, 1<<20)
	if err := c.Check(); err == nil || !strings.Contains(err.Error(), "1024 KiB") ||
		!strings.Contains(err.Error(), "2 MiB") {
		t.Errorf("a new node: %v", err)
	}
	unguarded := c
	unguarded.MinFreeDisk = -1
	if err := unguarded.Check(); err != nil {
		t.Errorf("without a reserve: %v", err)
	}
	if err := c.Env.FS.MkdirAll(c.DataDir, 0o755); err != nil {
		t.Fatal(err)
	}
	identity, err := c.Env.FS.Create(c.DataDir+"/NODE", vfs.WriteCategoryUnspecified)
	if err != nil {
		t.Fatal(err)
	}
	defer identity.Close()
	if err := c.Check(); err != nil {
		t.Errorf("with data: %v", err)
	}
}

// The members of a usual cluster have bounds that are a twentieth apart at least, and none has less than three
// fourths or more than asked for.
func TestStaggeredBounds(t *testing.T) {
	const whole = 1000
	for id := uint64(1); id <= 5; id++ {
		bound := stagger(id, whole)
		if bound > whole || bound < whole*3/4 {
			t.Errorf("node %d has %d of %d", id, bound, whole)
		}
		for other := uint64(1); other < id && id <= 3; other++ {
			if d := bound - stagger(other, whole); max(d, -d) < whole/20 {
				t.Errorf("nodes %d and %d are %d of %d apart", other, id, d, whole)
			}
		}
	}
}
