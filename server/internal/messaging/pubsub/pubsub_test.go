package pubsub

import (
	"slices"
	"strings"
	"testing"
)

// recorder is a client that records its messages.
type recorder struct {
	Subscriber
	protocol int
	messages []string
}

func newRecorder(protocol int) *recorder {
	r := &recorder{protocol: protocol}
	r.Init(r)
	return r
}

func (r *recorder) Protocol() int { return r.protocol }

func (r *recorder) Push(message []byte) { r.messages = append(r.messages, string(message)) }

func words(line string) (list [][]byte) {
	for word := range strings.FieldsSeq(line) {
		list = append(list, []byte(word))
	}
	return list
}

func ignore([]byte, int) {}

func TestEachSubscriptionDelivers(t *testing.T) {
	s := New()
	two := newRecorder(2)
	three := newRecorder(3)
	s.Subscribe(&two.Subscriber, Channels, words("news news"), ignore)
	s.Subscribe(&two.Subscriber, Patterns, words("n* [mn]ews x*"), ignore)
	s.Subscribe(&three.Subscriber, Channels, words("news"), ignore)
	s.Subscribe(&three.Subscriber, ShardChannels, words("news"), ignore)
	if n := s.Publish("news", "hi"); n != 4 {
		t.Errorf("%d deliveries, want 4", n)
	}
	if n := s.PublishShard("news", "hi"); n != 1 {
		t.Errorf("%d deliveries to the shard channel, want 1", n)
	}
	want := []string{
		">3\r\n$7\r\nmessage\r\n$4\r\nnews\r\n$2\r\nhi\r\n", ">3\r\n$8\r\nsmessage\r\n$4\r\nnews\r\n$2\r\nhi\r\n",
	}
	if !slices.Equal(three.messages, want) {
		t.Errorf("the client with RESP3 got %q", three.messages)
	}
	if len(two.messages) != 3 || two.messages[0] != "*"+want[0][1:] {
		t.Errorf("the client with RESP2 got %q", two.messages)
	}
	s.UnsubscribeAll(&two.Subscriber)
	s.UnsubscribeAll(&three.Subscriber)
	if s.Any() || two.Subscribed() || three.Subscribed() || s.Publish("news", "hi") != 0 {
		t.Error("subscriptions are left")
	}
}

func TestConfirmationsCountShardChannelsApart(t *testing.T) {
	s, c := New(), newRecorder(2)
	var got []string
	confirm := func(name []byte, count int) { got = append(got, string(name)+":"+string(rune('0'+count))) }
	s.Subscribe(&c.Subscriber, Channels, words("b a b"), confirm)
	s.Subscribe(&c.Subscriber, Patterns, words("p*"), confirm)
	s.Subscribe(&c.Subscriber, ShardChannels, words("s"), confirm)
	s.Unsubscribe(&c.Subscriber, Channels, nil, confirm)
	s.Unsubscribe(&c.Subscriber, Channels, nil, confirm)
	s.Unsubscribe(&c.Subscriber, ShardChannels, words("s t"), confirm)
	if want := "b:1 a:2 b:2 p*:3 s:1 b:2 a:1 :1 s:0 t:0"; strings.Join(got, " ") != want {
		t.Errorf("confirmed %s, want %s", got, want)
	}
}

func TestSentinelEvents(t *testing.T) {
	for _, test := range []struct {
		kind Kind
		name string
		want bool
	}{
		{Channels, "+switch-master", true}, {Channels, "news", false}, {Channels, "", false},
		{ShardChannels, "+sdown", false},
		{Patterns, "[-+]sdown", true}, {Patterns, "+*", true}, {Patterns, "*", false}, {Patterns, "+x*", false},
	} {
		if got := IsSentinelEvent(test.kind, test.name); got != test.want {
			t.Errorf("kind %d, %q: %v", test.kind, test.name, got)
		}
	}
}

func TestSubscribersComeAndGo(t *testing.T) {
	s := New()
	all := []*recorder{newRecorder(2), newRecorder(3), newRecorder(2)}
	for _, leaving := range [][]int{{0, 1, 2}, {2, 1, 0}, {1, 0, 2}} {
		for _, r := range all {
			s.Subscribe(&r.Subscriber, Channels, words("c"), ignore)
		}
		for left, i := range leaving {
			if n := s.Publish("c", "m"); n != len(all)-left || s.Subscribers(Channels, "c") != n {
				t.Errorf("%v: %d deliveries after %d have left", leaving, n, left)
			}
			s.Unsubscribe(&all[i].Subscriber, Channels, words("c"), ignore)
		}
		if s.Any() || s.Publish("c", "m") != 0 {
			t.Errorf("%v: there are subscriptions after all have left", leaving)
		}
	}
}
