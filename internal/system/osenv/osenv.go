// Package osenv bundles the operating system facilities that a node or tool uses. Production code uses System. Tests
// substitute simulated machines, so that whole clusters can run in one process on a fake clock: see
// docs/internals/testing.md.
package osenv

import (
	"errors"
	"fmt"
	"syscall"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"redoubt/internal/archive/objectstore"
	"redoubt/internal/system/clock"
	"redoubt/internal/system/network"
	"redoubt/internal/system/process"
	"redoubt/internal/system/scheduling"
)

// Env is the environment of one process.
type Env struct {
	process.Process
	Network network.Network
	// FS holds the data directory. Its paths are those of the operating system, from which the operator's own files,
	// such as settings and certificates, are read directly.
	FS vfs.FS
	// Mount wraps an archive's object store, so that tests can simulate this machine's access to it.
	Mount func(objectstore.Store) objectstore.Store
	// Wall returns the wall-clock time.
	Wall func() time.Time
	// Boot identifies the current boot of the machine.
	Boot func() string
}

// System is the environment that the operating system provides.
var System = &Env{
	Process: process.System,
	Network: network.System,
	FS:      scheduling.CountDiskWaits(LinkingFS{FS: privateFS{sizedFS{vfs.Default}}}),
	Mount:   func(store objectstore.Store) objectstore.Store { return store },
	Wall:    clock.Wall,
	Boot:    clock.Boot,
}

// FreeBytes returns the free space of the file system that holds a directory.
func (e *Env) FreeBytes(dir string) (uint64, error) {
	usage, err := e.FS.GetDiskUsage(dir)
	return usage.AvailBytes, err
}

// LinkingFS makes Pebble copy files where a file system has no hard links. Pebble falls back to copying after most
// errors, but takes EPERM to mean that a copy would be rejected too. exFAT and some network volumes answer every link
// with EPERM.
type LinkingFS struct{ vfs.FS }

// Unwrap implements vfs.FS.
func (fs LinkingFS) Unwrap() vfs.FS { return fs.FS }

// Link implements vfs.FS.
func (fs LinkingFS) Link(from, to string) error {
	err := fs.FS.Link(from, to)
	if errors.Is(err, syscall.EPERM) {
		return fmt.Errorf("no hard links here: %v", err) // it must not be recognized as EPERM
	}
	return err
}
