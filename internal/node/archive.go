package node

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"golang.org/x/sync/singleflight"

	"redoubt/fsm"
	"redoubt/internal/archive"
	"redoubt/internal/archive/objectstore"
	"redoubt/internal/node/archiver"
	"redoubt/internal/node/disk"
	"redoubt/internal/system/osenv"
	"redoubt/raftnode"
)

// archiveLogMin is the minimum ArchiveLogBytes. The log size is only approximate.
const archiveLogMin = 1 << 20

// archiveBytesMin is the minimum ArchiveMaxBytes. A smaller value is probably missing its unit, and would prune the
// entire history.
const archiveBytesMin = 1 << 20

// archiveConfig validates and returns the archiver's settings. It does not access the object store.
func (c Config) archiveConfig() (a archiver.Config, err error) {
	a = archiver.Config{
		Keep:         c.ArchiveKeep,
		NewLine:      c.ArchiveNewLine,
		LogBytes:     c.ArchiveLogBytes,
		Installation: c.Installation,
	}
	a.MaxBytes = c.ArchiveMaxBytes
	if a.Recipients, err = archive.ParseRecipients(c.ArchiveRecipients); err != nil {
		return a, fmt.Errorf("archive: %w", err)
	}
	switch {
	case c.ArchiveLogBytes < archiveLogMin:
		return a, fmt.Errorf("archive log bytes must be at least 1 MiB, not %d", c.ArchiveLogBytes)
	case c.ArchiveMaxBytes != 0 && c.ArchiveMaxBytes < archiveBytesMin:
		return a, fmt.Errorf("archive max bytes must be 0 or at least 1 MiB, not %d", c.ArchiveMaxBytes)
	case c.Archive == "" && c.ArchiveNewLine:
		return a, errors.New("a new timeline needs an archive")
	case c.Archive == "":
		return a, nil
	}
	if a.Store, err = objectstore.Open(c.Archive,
		objectstore.S3Options{Endpoint: c.S3Endpoint, Region: c.S3Region}); err != nil {
		return a, fmt.Errorf("archive: %w", err)
	}
	if _, isDir := a.Store.(objectstore.Dir); isDir && isInside(c.Archive, c.DataDir) {
		return a, fmt.Errorf("archive: %s is inside the data directory, and would be lost with it", c.Archive)
	}
	return a, nil
}

// isInside reports whether a path names dir or something below it. It does not follow links.
func isInside(path, dir string) bool {
	path, pathErr := filepath.Abs(path)
	dir, dirErr := filepath.Abs(dir)
	relative, err := filepath.Rel(dir, path)
	return errors.Join(pathErr, dirErr, err) == nil && filepath.IsLocal(relative)
}

// connectArchiver hooks the archiver into the Raft group's configuration. The archiver is created in the Begin
// callback, which runs before the other hooks.
func (n *Node) connectArchiver(group *raftnode.Config) error {
	cfg, err := n.cfg.archiveConfig()
	if err != nil {
		return err
	}
	cfg.Mount = n.cfg.env().Mount
	cfg.Dir = n.dir
	cfg.Log = n.log
	cfg.State = n.state
	cfg.Verify = fsm.VerifyTable
	cfg.Bulk = n.bulk
	cfg.Clock = n.platform.clock
	cfg.Rand = n.platform.rand
	cfg.Logger = n.cfg.Logger.Named("archive")
	cfg.Succession = n.succession()
	cfg.SegmentBytes = n.platform.sizes.Segment
	cfg.MergeParts = n.platform.sizes.MergeParts
	cfg.ReplayBytes = n.platform.sizes.BaseReplay
	cfg.BaseInterval = n.platform.sizes.BaseInterval
	if _, isDir := cfg.Store.(objectstore.Dir); isDir {
		volume := &archiveDisk{env: n.cfg.env(), dir: n.cfg.Archive, dataDir: n.cfg.DataDir, reserve: n.cfg.MinFreeDisk}
		cfg.Disk = volume.measure
	}
	if n.link != nil {
		cfg.Shard = n.shardNumber
		cfg.Shards = n.shardNumbers
	}
	if n.platform.archive != nil {
		n.platform.archive(&cfg)
	}
	begin := group.Begin
	group.Begin = func(g *raftnode.Group) {
		cfg.Group = g
		cfg.LacksMajority = n.quarantine.LacksMajority
		n.archiver = archiver.New(cfg)
		begin(g)
	}
	group.Gossip = func(from uint64, message []byte) { n.archiver.Hear(from, message) }
	if cfg.Store != nil {
		group.KeepLog = func() (after uint64, limit int64) { return n.archiver.KeepLog() }
	}
	return nil
}

const (
	// Two directories are assumed to share a disk if their free space differs by less than sameSpaceBytes. Comparing
	// device numbers would miss overlays, subvolumes and datasets in one pool.
	sameSpaceBytes = 8 << 20
	// measureTimeout bounds the wait for a hung mount.
	measureTimeout = time.Second
)

// archiveDisk measures the file system of an archive in a directory.
type archiveDisk struct {
	env          *osenv.Env
	dir, dataDir string
	reserve      int64
	calls        singleflight.Group // limits a hung mount to one blocked thread
}

func (a *archiveDisk) measure(ctx context.Context) (archiver.Disk, error) {
	ctx, cancel := context.WithTimeout(ctx, measureTimeout)
	defer cancel()
	select {
	case result := <-a.calls.DoChan("", func() (any, error) { return a.ask() }):
		d, _ := result.Val.(archiver.Disk)
		return d, result.Err
	case <-ctx.Done():
		return archiver.Disk{}, ctx.Err()
	}
}

func (a *archiveDisk) ask() (d archiver.Disk, _ error) {
	free, err := a.env.FreeBytes(a.dir)
	dataFree, dataErr := a.env.FreeBytes(a.dataDir)
	if err != nil || dataErr != nil {
		return d, errors.Join(err, dataErr)
	}
	inodes := disk.CountInodes(a.dir)
	d.Free.Bytes = knownFree(free)
	d.Free.Objects = knownFree(inodes.Free)
	if a.reserve > 0 && max(free, dataFree)-min(free, dataFree) < sameSpaceBytes {
		d.Reserve.Bytes, d.Reserve.Objects = a.reserve, int64(inodes.Reserve())
	}
	return d, nil
}

// knownFree treats 0 as unlimited, because many network file systems report 0 for unknown. A disk that really is full
// fails the writes anyway.
func knownFree(n uint64) int64 {
	if n == 0 {
		return archiver.Unlimited
	}
	return int64(min(n, archiver.Unlimited))
}
