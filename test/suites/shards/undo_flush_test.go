package shards_test

import (
	"fmt"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"redoubt/test/internal/harness"
	"redoubt/test/internal/scenario"
	"redoubt/test/nodetest"
	"redoubt/test/shardtest"
)

// TestUndoFlushOfShards follows docs/guides/make-a-copy.md, with large home keys and spread keys.
func TestUndoFlushOfShards(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		archive := t.TempDir()
		c := shardtest.NewShards(t, "", "--archive", archive)
		home := c.Found(1).Any()
		nodetest.Eventually(t, "the keys are spread", func() bool {
			_, err := home.Do("SHARD", "SPREAD", "0", "cache:")
			return err == nil
		})
		home.MustDo("SHARD", "BALANCE", "OFF")
		second := c.Add(1)
		home.MustDo("SHARD", "MOVE", "8192", "16383", "2")
		locations := []string{archive, filepath.Join(archive, "shard-2")}
		for _, location := range locations {
			harness.AwaitBaseIn(t, location)
		}
		keys := []string{"queue", "cache:{tag}", "cache:}{", c.KeyOf(c.Home(), "cache:"), c.KeyOf(second, "cache:")}
		rewritten := c.KeyOf(second, "cache:rewritten")
		element := harness.Incompressible(1, 600<<10)
		for _, key := range append(keys, rewritten) {
			home.MustDo("RPUSH", key, element, element, "last")
		}
		home.MustDo("FLUSHALL")
		home.MustDo("SET", rewritten, "new")

		printed := ""
		for _, location := range locations {
			var found []string
			nodetest.Eventually(t, "the flush is archived", func() bool {
				out, _ := tryTool("archive", "find", location, "--command", "FLUSHALL")
				found = regexp.MustCompile(`(?m)^(\d+) .* FLUSHALL`).FindStringSubmatch(out)
				return found != nil
			})
			copied, _, _ := restoredNode(t, c, "", "--from", location, "--before", found[1])
			copied.MustDo("SHARD", "REPAIR", "ALONE")
			printed += runTool(t, "export", "--addr", copied.Addr, "--into", second.Any().Addr)
		}
		harness.MustContain(t, runTool(t, "archive", "find", archive, "--command", "FLUSHALL"), "Shard 2 has FLUSHALL at")
		for _, key := range keys {
			if got := fmt.Sprint(home.MustDo("LLEN", key), home.MustDo("TTL", key)); got != "3 -1" {
				t.Errorf("%s has the length and TTL %s", key, got)
			}
		}
		isListed := strings.Contains(printed, fmt.Sprintf("key %q of database 0 exists on both sides", rewritten))
		if !isListed || home.MustDo("GET", rewritten) != "new" || home.MustDo("DBSIZE") != len(keys)+1 {
			t.Errorf("the keys are %v after\n%s", home.MustDo("KEYS", "*"), printed)
		}
	})
}
