package behaviour

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

var memoryCases = []featureCase{
	{"request", longArgumentIsRefused}, {"script", greedyScriptIsStopped}, {"replies", unreadRepliesAreBounded},
}

func longArgumentIsRefused(t *testing.T, d *deployment) {
	c := d.dial(t, 1)
	key := d.key("long")
	c.wantError("ERR string exceeds maximum allowed size", "SETRANGE", key, "1000000000", "v")
	fmt.Fprintf(c, "*3\r\n$3\r\nSET\r\n$%d\r\n%s\r\n$1000000000\r\n", len(key), key)
	got := c.nextFrame()
	if !strings.HasPrefix(got, "-ERR Protocol error: invalid bulk length") {
		t.Errorf("got %q", got)
	}
}

func greedyScriptIsStopped(t *testing.T, d *deployment) {
	c := d.dial(t, 1)
	c.wantError("ERR", "EVAL", "redis.call('set', KEYS[1], string.rep('v', 2^30))", "1", d.key("long"))
	c.want(0, "EXISTS", d.key("long"))
}

// unreadRepliesAreBounded asks for a gigabyte, and reads only a little of it. No node on the way may hold the rest, and
// other clients are served meanwhile. Simulated nodes share a process, so there the bound applies to their sum.
func unreadRepliesAreBounded(t *testing.T, d *deployment) {
	const valueBytes, asked, read, growthMax = 256 << 10, 4096, 64, 256 << 20
	other, slow, _ := d.trio(t)
	defer slow.Close()
	key, value := d.key("large"), strings.Repeat("v", valueBytes)
	other.must("SET", key, value)
	before := d.infoNumbers(t, "memory", "used_memory_rss")
	slow.postAll(append(slices.Repeat([][]string{{"GET", key}}, asked), []string{"SET", d.key("finished"), "1"})...)
	for range read {
		slow.wantNext(value)
		other.want(0, "EXISTS", d.key("finished"))
	}
	for i, after := range d.infoNumbers(t, "memory", "used_memory_rss") {
		if after-before[i] > growthMax {
			t.Errorf("the node at %s has grown by %d MB", d.nodes()[i].Addr, (after-before[i])>>20)
		}
	}
}

// The slot of a routed pipeline moves to the client's own shard while the replies wait to be read. Together they exceed
// what one client may have.
func TestLongPipelineFollowsItsSlot(t *testing.T) {
	inShapes(t, func(t *testing.T, d *deployment) {
		const asked = 512
		c := d.dial(t, 0)
		key, value := d.key("k"), strings.Repeat("v", 256<<10)
		c.must("SET", key, value)
		c.postAll(slices.Repeat([][]string{{"GET", key}}, asked)...)
		c.wantNext(value)
		d.node(0).MustDo(moveCall(1)...)
		defer d.node(0).MustDo(moveCall(2)...)
		for i := 1; i < asked && !t.Failed(); i++ {
			c.wantNext(value)
		}
	}, only("the pipeline has to begin at another shard", shapeRouted), withFlags("--maxmemory-clients", "64mb"))
}
