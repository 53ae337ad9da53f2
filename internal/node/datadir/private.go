package datadir

import (
	"io/fs"
	"os"
	"slices"
	"syscall"
)

// makePrivate shuts other users out of a directory that someone else has made, copied or opened up. All keys and
// password hashes are in subdirectories, so the files need no new mode, which would invalidate a Mark. The directory
// itself stays as it is if it also holds files of the operator.
func (d *Dir) makePrivate() {
	own, _ := d.content() // the caller will notice if the directory cannot be listed
	own = append(own, SetAsideDir, replacementDir)
	for _, name := range own {
		d.restrict(d.Path(name))
	}
	own = append(own, lockFile, identityFile, RolloverFile, electionsFile, endpointsFile, markFile, successionFile,
		"lost+found")
	all, err := d.fs.List(d.root)
	if err == nil && !slices.ContainsFunc(all, func(name string) bool { return !slices.Contains(own, name) }) {
		d.restrict(d.root)
	}
}

// restrict removes the rights of the group and of others from a directory of this user, unless it is shared like /tmp.
// Even root leaves those of other users alone, since a bind mount has to stay usable on the host.
func (d *Dir) restrict(dir string) {
	info, err := d.fs.Stat(dir)
	if err != nil || !info.IsDir() || info.Mode()&fs.ModeSticky != 0 || info.Mode()&0o077 == 0 {
		return
	}
	stat, hasOwner := info.Sys().(*syscall.Stat_t) // a file system in memory has no users
	if hasOwner && int(stat.Uid) == os.Geteuid() {
		_ = os.Chmod(dir, info.Mode()&^0o077) // some file systems have no modes
	}
}
