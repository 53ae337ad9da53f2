package node

import (
	"context"
	"errors"
	"time"

	"golang.org/x/sync/singleflight"

	"redoubt/internal/node/archiver"
	"redoubt/internal/node/disk"
	"redoubt/internal/system/osenv"
)

const (
	// Two directories draw on the same space if their free bytes differ by less than sameSpaceBytes. Device numbers
	// would miss overlays, subvolumes and the datasets of one pool.
	sameSpaceBytes = 8 << 20
	// measureTimeout ends the wait for a mount that hangs.
	measureTimeout = time.Second
)

// archiveDisk measures the file system of an archive in a directory.
type archiveDisk struct {
	env          *osenv.Env
	dir, dataDir string
	reserve      int64
	calls        singleflight.Group // so a mount that hangs holds only one thread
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
	d.Free.Bytes, d.Free.Objects = knownFree(free), knownFree(inodes.Free)
	if a.reserve > 0 && max(free, dataFree)-min(free, dataFree) < sameSpaceBytes {
		d.Reserve.Bytes, d.Reserve.Objects = a.reserve, int64(inodes.Reserve())
	}
	return d, nil
}

// knownFree takes 0 for unknown, which is what many network file systems mean by it. A disk that is full refuses writes
// itself.
func knownFree(n uint64) int64 {
	if n == 0 {
		return archiver.Unlimited
	}
	return int64(min(n, archiver.Unlimited))
}
