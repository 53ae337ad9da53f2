package datadir

import (
	"os"
	"syscall"
	"time"
)

// changeTime returns when a file was last changed. Unlike the modification time, "cp -p" cannot preserve it.
func changeTime(info os.FileInfo) time.Time {
	if stat, ok := info.Sys().(*syscall.Stat_t); ok {
		return time.Unix(stat.Ctim.Unix())
	}
	return info.ModTime()
}
