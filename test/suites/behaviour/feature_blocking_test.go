package behaviour

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"redoubt/test/nodetest"
)

var blockingCases = []featureCase{{"woken", blockedCallsWake}, {"ended", endedWaitsTakeNothing}}

// blockClient dials a client, sends a call, and waits until it blocks.
func (d *deployment) blockClient(t *testing.T, i int, call ...string) (c *client, id string) {
	t.Helper()
	c, observer := d.dial(t, i), d.dial(t, i)
	defer observer.Close()
	id = fmt.Sprint(c.must("CLIENT", "ID"))
	c.post(call...)
	nodetest.Eventually(t, call[0]+" blocks", func() bool {
		return strings.Contains(observer.must("CLIENT", "LIST", "ID", id).(string), " flags=b")
	})
	return c, id
}

func blockedCallsWake(t *testing.T, d *deployment) {
	from := d.key("from")
	to := d.key("to")
	zset := d.key("zset")
	stream := d.key("stream")
	producer := d.dial(t, 0)
	producer.must("XGROUP", "CREATE", stream, "group", "$", "MKSTREAM")
	mover, _ := d.blockClient(t, 1, "BLMOVE", from, to, "LEFT", "RIGHT", "0")
	popper, _ := d.blockClient(t, 2, "BLPOP", d.key("empty"), to, "0")
	scorer, _ := d.blockClient(t, 3, "BZPOPMIN", zset, "0")
	reader, _ := d.blockClient(t, 4, "XREAD", "BLOCK", "0", "STREAMS", stream, "0")
	member, _ := d.blockClient(t, 5, "XREADGROUP", "GROUP", "group", "member", "BLOCK", "0", "STREAMS", stream, ">")
	popper.post("EXISTS", from, to)
	d.awaitMove(t)

	producer.want(1, "RPUSH", from, "job")
	mover.wantNext("job")
	popper.wantNext([]string{to, "job"})
	popper.wantNext(0)
	producer.wantExec("[1 1]", []string{"ZADD", zset, "2", "late"}, []string{"ZADD", zset, "1", "early"})
	scorer.wantNext([]string{zset, "early", "1"})
	producer.must("EVAL", "return redis.call('xadd', KEYS[1], '1-1', 'f', 'v')", "1", stream)
	reader.wantNext("[[" + stream + " [[1-1 [f v]]]]]")
	member.wantNext("[[" + stream + " [[1-1 [f v]]]]]")
}

func endedWaitsTakeNothing(t *testing.T, d *deployment) {
	list, other := d.key("list"), d.dial(t, 1)
	other.want(nil, "BLPOP", list, "0.01")
	unblocked, id := d.blockClient(t, 1, "BLPOP", list, "0")
	nodetest.Eventually(t, "CLIENT UNBLOCK finds the client", func() bool {
		return other.must("CLIENT", "UNBLOCK", id) == 1
	})
	unblocked.wantNext(nil)
	_, id = d.blockClient(t, 2, "BLPOP", list, "0")
	other.want(1, "CLIENT", "KILL", "ID", id)
	gone, _ := d.blockClient(t, 3, "BLPOP", list, "0")
	gone.Close()
	d.awaitMove(t) // a client on its way to another shard is blocked at neither
	nodetest.Eventually(t, "no client is blocked", func() bool {
		return slices.Max(d.infoNumbers(t, "clients", "blocked_clients")) == 0
	})
	other.want(1, "RPUSH", list, "job")
	unblocked.want([]string{list, "job"}, "BLPOP", list, "0")
}
