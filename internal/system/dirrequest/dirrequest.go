// Package dirrequest lets a tool keep a waiting self-healing node away from its empty data directory. A tool inside the
// node's container cannot stop the node without terminating the container. The request is an advisory lock on the
// directory itself, so it leaves no file behind and ends when the tool exits.
package dirrequest

import (
	"fmt"
	"io"
	"os"

	"redoubt/internal/system/predecessor"
)

// Request asks the node to leave its directory alone until the result is closed. The caller must still take the regular
// directory lock.
func Request(root string) (io.Closer, error) {
	dir, err := os.Open(root)
	if err != nil {
		return nil, err
	}
	request, err := predecessor.Await(func() (io.Closer, error) { return dir, lockExclusively(dir) })
	if err != nil {
		_ = dir.Close() // nothing was written
		return nil, fmt.Errorf("ask for the data directory %s: %w", root, err)
	}
	return request, nil
}

// IsRequested reports whether a tool is requesting the directory.
func IsRequested(root string) bool {
	dir, err := os.Open(root)
	if err != nil {
		return false
	}
	defer dir.Close()
	return isLockedExclusively(dir)
}
