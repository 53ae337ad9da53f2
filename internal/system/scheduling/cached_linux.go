package scheduling

import "golang.org/x/sys/unix"

// readCached fills p from the page cache, and reports whether it could. known is false if the file system cannot tell.
func readCached(fd uintptr, p []byte, at int64) (filled, known bool) {
	n, err := unix.Preadv2(int(fd), [][]byte{p}, at, unix.RWF_NOWAIT)
	return err == nil && n == len(p), err == nil || err == unix.EAGAIN || err == unix.EINTR
}
