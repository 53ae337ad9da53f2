package store

import (
	"cmp"
	"math"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/bloom"
	"github.com/cockroachdb/pebble/v2/sstable"

	"redoubt/internal/storage/damage"
	"redoubt/internal/storage/engine"
	"redoubt/internal/storage/tablefs"
)

const (
	defaultMemTableBytes   = 64 << 20
	defaultBlockCacheBytes = 8 << 20

	// MemTables is how many memtables are flushed together at most. Writes continue meanwhile.
	MemTables = 4

	// A state of up to ten times baseLevelBytes has two levels below level 0, so that one compaction can pass both.
	// Pebble limits the size of such a compaction to a multiple of l0TableBytes.
	baseLevelBytes, l0TableBytes = 256 << 20, 4 << 20
	// Small memtables scale both sizes down, and with them the disk space that a compaction needs.
	baseLevelMemTables = 16

	l0Tables         = 8  // in level 0; half of them may overlap before a compaction starts
	l0StopSublevels  = 32 // this number stops writes until a compaction ends
	compactionsMax   = 2  // at the same time: nodes are small, and clients need their cores
	bloomBitsPerKey  = 10 // one false positive in a hundred: clients ask for missing keys all the time
	manifestBytesMax = 16 << 20
)

// engineOptions returns Pebble's options for the state: no write-ahead log, bloom filters on whole keys, a
// fixed format on disk.
func engineOptions(o Options) *pebble.Options {
	memTable := cmp.Or(o.MemTableBytes, defaultMemTableBytes)
	p := &pebble.Options{
		FS:                          tablefs.New(o.FS),
		Logger:                      o.Logger,
		DisableWAL:                  true,
		FormatMajorVersion:          pebble.FormatTableFormatV6,
		Comparer:                    pebble.DefaultComparer,
		CacheSize:                   cmp.Or(o.BlockCacheBytes, defaultBlockCacheBytes),
		MemTableSize:                memTable,
		MemTableStopWritesThreshold: math.MaxInt32, // see throttle
		L0CompactionThreshold:       l0Tables,
		LBaseMaxBytes:               min(baseLevelBytes, baseLevelMemTables*int64(memTable)),
		L0StopWritesThreshold:       math.MaxInt32,
		MaxManifestFileSize:         min(manifestBytesMax, int64(memTable)),
		MaxOpenFiles:                o.OpenTables,
		DisableAutomaticCompactions: o.NoCompactions,
		CompactionConcurrencyRange:  func() (lower, upper int) { return 1, compactionsMax },
	}
	// Compact three levels at once if that saves rewriting the middle one.
	p.Experimental.MultiLevelCompactionHeuristic = pebble.WriteAmpHeuristic{AddPropensity: 2, AllowL0: true}
	p.TargetFileSizes[0] = p.LBaseMaxBytes / (baseLevelBytes / l0TableBytes)
	for i := range p.Levels {
		p.Levels[i].FilterPolicy = bloom.FilterPolicy(bloomBitsPerKey)
		// All levels but the last will be rewritten soon, so they are not compressed. The last level must set its
		// compression explicitly, or it would inherit that of the level above.
		compression := sstable.NoCompression
		if i == len(p.Levels)-1 {
			compression = sstable.DefaultCompression
		}
		p.Levels[i].Compression = func() *sstable.CompressionProfile { return compression }
	}
	return p
}

// openEngine opens the Pebble database. If mustExist is set and the files are missing, it leaves the directory
// untouched rather than letting Pebble create an empty database.
func openEngine(dir string, options *pebble.Options, mustExist bool) (*pebble.DB, error) {
	if mustExist {
		exists, err := engine.Exists(options.FS, dir)
		if err != nil {
			return nil, err
		}
		if !exists {
			return nil, damage.Errorf("the files of the state are missing or damaged: no manifest marker")
		}
	}
	return engine.Open(dir, options)
}
