package behaviour

import (
	"fmt"
	"strings"
	"testing"

	"redoubt/test/nodetest"
)

// TestMessageOfTransaction checks that a message is logged with the writes of its transaction, and is counted and
// ordered as any other.
func TestMessageOfTransaction(t *testing.T) {
	inShapes(t, func(t *testing.T, d *deployment) {
		publisher := d.dial(t, 0)
		subscriber := d.dial(t, 1)
		key := d.key("k")
		d.configure(t, "notify-keyspace-events", "E$")
		subscriber.must("SUBSCRIBE", "news")
		subscriber.must("SSUBSCRIBE", key)
		subscriber.must("SUBSCRIBE", "__keyevent@0__:set")
		nodetest.Eventually(t, "the subscriber is counted", func() bool {
			return fmt.Sprint(publisher.must("PUBSUB", "NUMSUB", "news")) == "[news 1]"
		})
		for range 20 {
			for _, call := range []string{
				"MULTI", "PUBLISH news first", "SPUBLISH " + key + " second", "SET " + key + " 1",
			} {
				publisher.must(strings.Fields(call)...)
			}
			publisher.want("[1 1 OK]", "EXEC")
			publisher.want(1, "SPUBLISH", key, "last")
			subscriber.wantNext("[message news first]") // only a logged message can precede the event
			subscriber.wantNext("[smessage " + key + " second]")
			subscriber.wantNext("[message __keyevent@0__:set " + key + "]")
			subscriber.wantNext("[smessage " + key + " last]")
		}
	}, except("the transaction would span shards", shapeHome))
}

// TestMessagesOfOneConnection alternates between broadcasts and all the ways in which a message gets into the log.
// It needs processes, because on a fake clock the followers do not lag.
func TestMessagesOfOneConnection(t *testing.T) {
	inShapes(t, func(t *testing.T, d *deployment) {
		kind := "s" // a shard channel is on the shard of its key, and a plain one on the shard of home keys
		if d.shape == shapeHome {
			kind = ""
		}
		body := "redis.call('SET', KEYS[1], ARGV[1]) redis.call('" + kind + "publish', KEYS[1], ARGV[1])"
		key := d.key("k")
		d.dial(t, 0).must("FUNCTION", "LOAD",
			"#!lua name=order\nredis.register_function('announce', function(KEYS, ARGV) "+body+" end)")
		subscribers := []*client{d.dial(t, 0), d.dial(t, 1), d.dial(t, 2)}
		for _, s := range subscribers {
			s.must(kind+"subscribe", key)
		}
		for at := range 2 {
			publisher := d.dial(t, at)
			var sent []string
			next := func() string {
				sent = append(sent, fmt.Sprint(len(sent)))
				return sent[len(sent)-1]
			}
			broadcast := func() []string { return []string{kind + "publish", key, next()} }
			script := func() []string { return []string{"EVAL", body, "1", key, next()} }
			for range 20 {
				publisher.must(script()...)
				publisher.must(broadcast()...)
				publisher.must("FCALL", "announce", "1", key, next())
				publisher.must(broadcast()...)
				publisher.mustAll(broadcast(), script(), broadcast())
				publisher.must(broadcast()...)
				publisher.mustAll([]string{"MULTI"}, script(), []string{"EXEC"})
				publisher.must(broadcast()...)
			}
			for _, s := range subscribers {
				for _, text := range sent {
					s.wantNext([]any{kind + "message", key, text})
				}
			}
		}
	}, onProcesses, selected(shapeSpread, shapeRouted, shapeHome, shapeMoving))
}
