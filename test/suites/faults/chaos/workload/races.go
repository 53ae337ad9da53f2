package workload

import (
	"strings"
	"sync"
	"time"
)

// rewrite returns a command that replaces a string with itself. A node with a low threshold drafts it because of its
// long argument, and so needs several log entries for the pipeline around it. key must have a hash tag.
func rewrite(key string) []string {
	return command("BITOP", "OR", key, key, key+strings.Repeat("-", 1<<10))
}

// race sends a pipeline, and after a delay one rival command through another node.
func (c *client) race(commands [][]string, delay time.Duration, rivalArgs []string) (calls []*call, rival *call) {
	other := c.elsewhere()
	var racing sync.WaitGroup
	racing.Go(func() {
		c.env.sleep(delay)
		rival = other.do(rivalArgs...)
	})
	c.second = nil // a failure of the pipeline must not disconnect a client that is in use
	calls = c.pipeline(commands...)
	racing.Wait()
	c.second = other
	return calls, rival
}
