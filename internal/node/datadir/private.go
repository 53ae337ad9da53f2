package datadir

import (
	"io/fs"
	"os"
	"slices"
	"syscall"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// makePrivate shuts other users out of a directory that someone else has made, copied or opened up. All keys and
// password hashes are in subdirectories, so the files need no new mode, which would invalidate a Mark. The directory
// itself stays as it is if it also holds files of the operator.
func (d *Dir) makePrivate() {
	if vfs.Root(d.fs) != vfs.Default { // only the operating system has users
		return
	}
	own, _ := d.content() // the caller will notice if the directory cannot be listed
	own = append(own, SetAsideDir, replacementDir)
	for _, name := range own {
		restrict(d.Path(name))
	}
	own = append(own, lockFile, identityFile, RolloverFile, electionsFile, endpointsFile, markFile, successionFile,
		"lost+found")
	all, err := d.fs.List(d.root)
	if err == nil && !slices.ContainsFunc(all, func(name string) bool { return !slices.Contains(own, name) }) {
		restrict(d.root)
	}
}

// restrict removes the rights of the group and of others from a directory of this user, unless it is shared like /tmp.
// Even root leaves those of other users alone, since a bind mount has to stay usable on the host.
func restrict(dir string) {
	info, err := os.Stat(dir)
	if err != nil || !info.IsDir() || info.Mode()&fs.ModeSticky != 0 || info.Mode()&0o077 == 0 {
		return
	}
	if int(info.Sys().(*syscall.Stat_t).Uid) == os.Geteuid() {
		_ = os.Chmod(dir, info.Mode()&^0o077) // some file systems have no modes
	}
}
