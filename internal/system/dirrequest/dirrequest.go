// Package dirrequest lets a tool ask a running self-healing node to release its data directory. A tool inside the
// node's container cannot stop the node without terminating the container. The request is an advisory lock on the
// directory itself, so it leaves no file behind and ends when the tool exits.
package dirrequest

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

// Request asks the node to release its directory until the result is closed. The caller must still take the regular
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

// Watch returns a channel that is closed once the directory has been requested, and canRelease has been true,
// continuously for the grace period. It watches until ctx ends.
func Watch(ctx context.Context, root string, canRelease func() bool, grace time.Duration) <-chan struct{} {
	wanted := make(chan struct{})
	go func() {
		since := time.Now()
		for range await.Every(ctx, pollInterval) {
			if !IsRequested(root) || !canRelease() {
				since = time.Now()
			} else if time.Since(since) > pollInterval+grace {
				close(wanted)
				return
			}
		}
	}()
	return wanted
}

// Grace returns how long a node must be leaderless before it releases its directory. It is longer than an election.
func Grace(electionTimeout time.Duration) time.Duration { return 3 * electionTimeout }
