// Package privilege drops root privileges in a process that a container runtime started as root.
package privilege

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"syscall"
)

// User is a user with its primary group.
type User struct{ UID, GID int }

// ParseUser reads a user of the form 999:999.
func ParseUser(text string) (u User, _ error) {
	if _, err := fmt.Sscanf(text, "%d:%d", &u.UID, &u.GID); err != nil {
		return u, fmt.Errorf("%q is not of the form UID:GID", text)
	}
	return u, nil
}

// Probe returns an error if the process lacks the capabilities for Become. Such a process must keep its files.
func (u User) Probe() error {
	return cmp.Or(syscall.Setegid(u.GID), syscall.Seteuid(u.UID), syscall.Seteuid(0), syscall.Setegid(os.Getgid()))
}

// Become gives up root for good. It keeps the groups that were added to the container.
func (u User) Become() error {
	groups, err := os.Getgroups()
	groups = slices.DeleteFunc(groups, func(gid int) bool { return gid == 0 })
	return cmp.Or(err, syscall.Setgroups(groups), syscall.Setgid(u.GID), syscall.Setuid(u.UID))
}

// TakeOver gives the user a directory, and the trees within it that exist. It changes nothing else, since the directory
// may be a mounted project, and follows no symbolic links.
func (u User) TakeOver(dir string, trees []string) error {
	info, err := os.Lstat(dir)
	if err != nil || !info.IsDir() {
		return err
	}
	if filepath.Clean(dir) == "/" {
		return errors.New("the root directory must keep its owner")
	}
	if info.Mode().Perm() != fs.ModePerm { // a shared directory such as /tmp keeps its owner
		if err := u.own(dir, info); err != nil {
			return err
		}
	}
	for _, tree := range trees {
		err := filepath.Walk(tree, func(path string, info fs.FileInfo, err error) error {
			// Without CAP_DAC_OVERRIDE, root cannot enter the private directories that the user already owns.
			if errors.Is(err, fs.ErrNotExist) || errors.Is(err, fs.ErrPermission) {
				return nil
			}
			if err != nil {
				return err
			}
			err = u.own(path, info)
			if isReadable := info.Mode().IsRegular() && info.Mode()&0o004 != 0; isReadable && path == tree {
				return nil // such as a dump that is mounted read-only
			}
			return err
		})
		if err != nil {
			return err
		}
	}
	return nil
}

func (u User) own(path string, info fs.FileInfo) error {
	if int(info.Sys().(*syscall.Stat_t).Uid) == u.UID {
		return nil
	}
	return os.Lchown(path, u.UID, -1)
}
