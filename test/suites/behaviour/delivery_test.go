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
	}, except("messages of different shards have no order", shapeMoving, shapeHome))
}
