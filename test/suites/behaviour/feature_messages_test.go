package behaviour

import (
	"fmt"
	"testing"
)

var messageCases = []featureCase{
	{"order", messagesArriveInOrder}, {"logged", loggedCallsPublishOnce}, {"keymiss", missesAreReportedOnce},
}

func messagesArriveInOrder(t *testing.T, d *deployment) {
	const messages = 20
	byName, byPattern, publisher := d.trio(t)
	channel, pattern := d.key("news"), d.key("n*")
	byName.want([]any{"subscribe", channel, 1}, "SUBSCRIBE", channel)
	byPattern.must("HELLO", "3")
	byPattern.want([]any{"psubscribe", pattern, 1}, "PSUBSCRIBE", pattern)
	d.awaitMove(t)
	publisher.want([]any{channel, 1}, "PUBSUB", "NUMSUB", channel)
	for i := range messages {
		publisher.want(2, "PUBLISH", channel, fmt.Sprint(i))
	}
	for i := range messages {
		byName.wantNext([]any{"message", channel, i})
		byPattern.wantNext([]any{"pmessage", pattern, channel, i})
	}
	byName.want([]any{"unsubscribe", channel, 0}, "UNSUBSCRIBE")
	byName.want([]any{"ssubscribe", channel, 1}, "SSUBSCRIBE", channel)
	publisher.want(1, "SPUBLISH", channel, "sharded")
	byName.wantNext([]any{"smessage", channel, "sharded"})
}

func loggedCallsPublishOnce(t *testing.T, d *deployment) {
	_, subscriber, publisher := d.trio(t)
	channel, n := d.key("news"), d.key("n")
	subscriber.must("SUBSCRIBE", channel)
	for i := range 5 {
		publisher.must("EVAL", "redis.call('publish', ARGV[1], redis.call('incr', KEYS[1]))", "1", n, channel)
		subscriber.wantNext([]any{"message", channel, 2*i + 1})
		publisher.wantExec([]int{2*i + 2, 1}, []string{"INCR", n}, []string{"PUBLISH", channel, "transaction"})
		subscriber.wantNext([]any{"message", channel, "transaction"})
	}
}

// missesAreReportedOnce reads missing keys in all ways. Some of their events come through the log, and others do not.
func missesAreReportedOnce(t *testing.T, d *deployment) {
	const channel = "__keyevent@0__:keymiss"
	d.configure(t, "notify-keyspace-events", "Em")
	defer d.configure(t, "notify-keyspace-events", "")
	subscribers := []*client{d.dial(t, 0), d.dial(t, 1), d.dial(t, 2)}
	for _, s := range subscribers {
		defer s.Close()
		s.must("SUBSCRIBE", channel)
	}
	wantMiss := func(name string) {
		t.Helper()
		for _, s := range subscribers {
			s.wantNext([]any{"message", channel, d.key(name)})
		}
	}
	made := d.key("made")
	for i := range 3 {
		reader := d.dial(t, i)
		reader.must("OBJECT", "ENCODING", d.key("quiet"))
		reader.must("EVAL", "return redis.call('get', KEYS[1])", "1", d.key("reading script"))
		wantMiss("reading script")
		reader.must("EVAL", "redis.call('get', KEYS[1]) redis.call('setex', KEYS[2], 1000, '')", "2",
			d.key("writing script"), made)
		wantMiss("writing script")
		reader.wantExec("[<nil> OK]", []string{"GET", d.key("transaction")}, []string{"SET", made, ""})
		wantMiss("transaction")
		reader.must("MGET", d.key("first"), made, d.key("second"))
		wantMiss("first")
		wantMiss("second")
		reader.must("XRANGE", d.key("stream"), "-", "+")
		wantMiss("stream")
		for _, name := range []string{"GETDEL", "TTL", "GET"} {
			reader.must(name, d.key(name))
			wantMiss(name)
		}
	}
}
