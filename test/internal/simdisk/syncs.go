package simdisk

import (
	"os"
	"sync/atomic"
	"syscall"
)

// syncHooks lets a test intervene before a sync takes effect.
type syncHooks struct {
	observer atomic.Pointer[func(name string)]
	failNext atomic.Bool
}

// ObserveSyncs makes attached mounts call observe before they sync a file or a directory. The disk is not locked during
// the call, so the power may fail at that point.
func (d *Disk) ObserveSyncs(observe func(name string)) { d.hooks.observer.Store(&observe) }

// FailSync makes the next sync of a write-ahead log fail with EIO. As on Linux, a second attempt succeeds. It spares
// the sync that closes a log, whose failure Pebble turns into a fatal error of the whole Go process.
func (d *Disk) FailSync() { d.hooks.failNext.Store(true) }

func (f *file) beforeSync() error {
	select {
	case <-f.mount.detached:
		return nil
	default:
	}
	hooks := &f.mount.disk.hooks
	if f.isWAL && hooks.failNext.Load() && !isClosingWAL() && hooks.failNext.Swap(false) {
		return &os.PathError{Op: "sync", Path: f.name, Err: syscall.EIO}
	}
	if observe := hooks.observer.Load(); observe != nil {
		(*observe)(f.name)
	}
	return nil
}
