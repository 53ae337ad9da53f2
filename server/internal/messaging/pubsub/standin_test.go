package pubsub

import (
	"strings"
	"testing"
)

func TestStandInPassesOnWhatFollowsTheCut(t *testing.T) {
	const node, run = 2, 77
	all := New()
	feed := NewFeed(NewRemote(all, func([]byte) {}))
	in := all.NewStandIn(feed, Names{Channels: words("c +sdown")}, 2)
	received := Position{0: {Index: 9, Number: 1}, node: {Source: run, Number: 5}}
	feed.Logged(9, Channels, []byte("c"), []byte("old"))
	feed.Event("+sdown", "new")
	feed.Logged(9, Channels, []byte("c"), []byte("new"))
	feed.Expect()
	if feed.HasHeard([]uint64{node}, received) || feed.TryQuiesce(func(Position) {}) {
		t.Error("a message that is under way was overlooked")
	}
	feed.Heard(node, Stamp{Source: run, Number: 5}, Channels, []byte("c"), []byte("old"))
	feed.Passed(node, Stamp{Source: run, Number: 4})
	if !feed.HasHeard([]uint64{node}, received) {
		t.Error("the position was not reached")
	}
	feed.Heard(node, Stamp{Source: run, Number: 6}, Channels, []byte("c"), []byte("new"))
	feed.Heard(node, Stamp{Source: run + 1, Number: 1}, Channels, []byte("c"), []byte("new"))
	client := newRecorder(2)
	feed.TryQuiesce(func(Position) { in.PassTo(&client.Subscriber, received) })
	receivers := all.Publish("c", "new")
	got := strings.Join(client.messages, "")
	if receivers != 1 || strings.Count(got, "new") != 5 || strings.Contains(got, "old") {
		t.Errorf("%d receivers, and the messages %q", receivers, got)
	}
}
