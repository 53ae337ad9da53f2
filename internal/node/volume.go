package node

import (
	"cmp"
	"fmt"
	"math"
	"path/filepath"

	"redoubt/internal/node/datadir"
)

const (
	defaultMinFreeDisk                  = 256 << 20
	defaultSnapshotLog, defaultBurstLog = 64 << 20, 256 << 20
	// stateMemTableMax is kept small so that the top of the memtable's skiplist stays in the CPU caches.
	stateMemTableMax = 16 << 20
	// logMemTableMax can be small because entry payloads stay in the WAL rather than the memtable.
	logMemTableMax = 4 << 20

	// A node's log, its recycled log files and the upper levels of its state take about eight units of disk space.
	unitsPerVolume, unitsPerFreeSpace = 32, 8
	unitMin, memTableMin              = 256 << 10, 64 << 10
	// volumeMin holds the smallest log beside the reserve. On less, the log's files alone stop writes for good.
	volumeMin = 2 << 20
)

// withVolumeDefaults fills in the sizes that depend on the volume of the data directory. They reach their usual values
// on a volume of about 8 GB with 2 GB free.
func (c Config) withVolumeDefaults() Config {
	total, free := c.volume()
	c.MinFreeDisk = cmp.Or(c.MinFreeDisk, min(defaultMinFreeDisk, total/4))
	usable := total - min(max(c.MinFreeDisk, 0), total/8*7)
	c.diskUnit = max(min(usable/unitsPerVolume, max(free, defaultMinFreeDisk)/unitsPerFreeSpace), unitMin)
	if c.SnapshotLogBytes == 0 {
		// On a tmpfs, the log counts against a container's memory. Bursts only save time, so they shrink faster.
		c.SnapshotLogBytes = min(c.scaled(defaultSnapshotLog), c.diskUnit)
		c.snapshotBurstBytes = min(c.scaled(c.scaled(defaultBurstLog)), c.diskUnit)
	}
	return c
}

// checkVolume rejects a volume that is too small for a new node. Existing data is opened regardless, so that it can be
// read.
func (c Config) checkVolume() error {
	total, _ := c.volume()
	if total >= volumeMin || c.MinFreeDisk < 0 || datadir.Check(c.env().FS, c.DataDir) == nil {
		return nil
	}
	return fmt.Errorf("the volume of %s has %d KiB, which cannot hold the log: a node needs at least %d MiB "+
		"besides its data", c.DataDir, total>>10, volumeMin>>20)
}

// volume returns the size and the free bytes of the file system that holds the data directory, or will hold it.
func (c Config) volume() (total, free int64) {
	const unknown = math.MaxInt64
	for dir := c.DataDir; ; dir = filepath.Dir(dir) {
		usage, err := c.env().FS.GetDiskUsage(dir)
		switch {
		case err == nil && usage.TotalBytes > 0:
			return int64(min(usage.TotalBytes, unknown)), int64(min(usage.AvailBytes, unknown))
		case err == nil || dir == filepath.Dir(dir):
			return unknown, unknown
		}
	}
}

// stateMemTable returns the size of the state's memtables, from which it derives the sizes of its tables and levels.
func (c Config) stateMemTable() uint64 {
	return uint64(min(max(c.diskUnit/16, memTableMin), c.scaled(stateMemTableMax)))
}

// logMemTable returns the size of the log's memtables. A log file holds raftlog.MemTables times as much.
func (c Config) logMemTable() uint64 {
	return uint64(min(max(c.diskUnit/16, memTableMin), c.scaled(logMemTableMax)))
}
