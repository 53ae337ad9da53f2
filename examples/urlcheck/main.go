// Command urlcheck demonstrates a leader-only background job. It checks a list of URLs and stores the results in
// Redoubt. See README.md.
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"strconv"
	"time"

	"redoubt"
	"redoubt/examples/program"
)

const (
	urls       = "urls"          // a set
	checker    = "urlcheck:node" // the node that checks; writing this key makes the fence
	resultOf   = "urlcheck:"     // followed by the URL; a hash
	checkEvery = 100 * time.Millisecond
	checkLimit = 2 * time.Second // for one URL
)

func main() {
	os.Exit(program.Program{Work: work}.Main())
}

// work checks URLs while this node leads. If another node has taken over before this node noticed, the fence of this
// node is no longer valid, and work starts over if the node still leads.
func work(ctx context.Context, n *redoubt.Node) error {
	for {
		err := n.WhileLeader(ctx, func(ctx context.Context) error { return check(ctx, n) })
		if ctx.Err() != nil || errors.Is(err, redoubt.ErrClosed) {
			return err
		}
		select {
		case <-time.After(checkEvery):
		case <-ctx.Done():
		}
	}
}

// check acquires a fencing token, and checks all URLs repeatedly until ctx ends.
func check(ctx context.Context, n *redoubt.Node) error {
	if err := n.Do(ctx, "SET", checker, n.Status().NodeID).Err(); err != nil {
		return err
	}
	fence, err := n.Do(ctx, "VERSION", checker).Int()
	if err != nil {
		return err
	}
	mine, err := n.Watch(ctx, checker)
	if err != nil {
		return err
	}
	// If another node has written the key in between, the version has changed.
	if now, err := n.Do(ctx, "VERSION", checker).Int(); err != nil || now != fence {
		return errors.Join(err, redoubt.ErrChanged)
	}
	for {
		all, err := n.Do(ctx, "SMEMBERS", urls).Texts()
		if err != nil {
			return err
		}
		for _, url := range all {
			status := fetch(ctx, url, fence)
			// This fails if another node has taken over meanwhile.
			if _, err := mine.Atomic(ctx, redoubt.Cmd{
				"HSET", resultOf + url, "status", status, "fence", fence,
				"node", n.Status().NodeID, "at", time.Now(),
			}, redoubt.Cmd{"HINCRBY", resultOf + url, "checks", 1}); err != nil {
				return err
			}
		}
		select {
		case <-time.After(checkEvery):
		case <-ctx.Done():
			return nil
		}
	}
}

// fetch gets a URL and returns the status, or the error. A server could refuse a fence that is lower than the
// highest it has seen.
func fetch(ctx context.Context, url string, fence int64) string {
	ctx, cancel := context.WithTimeout(ctx, checkLimit)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return fmt.Sprint("error: ", err)
	}
	req.Header.Set("X-Fence", strconv.FormatInt(fence, 10))
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return fmt.Sprint("error: ", err)
	}
	defer resp.Body.Close()
	if _, err := io.Copy(io.Discard, io.LimitReader(resp.Body, 1<<20)); err != nil {
		return fmt.Sprint("error: ", err)
	}
	return resp.Status
}
