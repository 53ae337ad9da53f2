// Package loan lets a tool ask a self-healing node for its data directory. A tool that runs in the container of a node
// cannot stop that node without ending the container. The request is an advisory lock on the directory itself, which
// leaves no file, and ends with the process of the tool.
package loan

import (
	"context"
	"fmt"
	"io"
	"os"
	"time"

	"redoubt/internal/system/await"
	"redoubt/internal/system/predecessor"
)

// pollInterval is how often a running node looks for a request.
const pollInterval = 500 * time.Millisecond

// Borrow asks the node to keep away from its directory until the result is closed. The caller still needs the usual
// lock.
func Borrow(root string) (io.Closer, error) {
	dir, err := os.Open(root)
	if err != nil {
		return nil, err
	}
	loan, err := predecessor.Await(func() (io.Closer, error) { return dir, lockExclusively(dir) })
	if err != nil {
		_ = dir.Close() // nothing was written
		return nil, fmt.Errorf("ask for the data directory %s: %w", root, err)
	}
	return loan, nil
}

// IsBorrowed reports whether a tool asks for the directory.
func IsBorrowed(root string) bool {
	dir, err := os.Open(root)
	if err != nil {
		return false
	}
	defer dir.Close()
	return isLockedExclusively(dir)
}

// Watch returns a channel that is closed when a tool asks for the directory, and isUseless has held throughout the time
// of patience. It watches until ctx ends.
func Watch(ctx context.Context, root string, isUseless func() bool, patience time.Duration) <-chan struct{} {
	wanted := make(chan struct{})
	go func() {
		since := time.Now()
		for range await.Every(ctx, pollInterval) {
			if !IsBorrowed(root) || !isUseless() {
				since = time.Now()
			} else if time.Since(since) > pollInterval+patience {
				close(wanted)
				return
			}
		}
	}()
	return wanted
}

// After returns for how long a node has to be without a leader before it lends its directory. An election takes less.
func After(electionTimeout time.Duration) time.Duration { return 3 * electionTimeout }
