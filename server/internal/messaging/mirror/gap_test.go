package mirror

import (
	"testing"

	"redoubt/fsm"
	"redoubt/internal/redis/slots"
	"redoubt/server/internal/messaging/pubsub"
)

func TestNeedsAllShards(t *testing.T) {
	const byKey, byEvent = fsm.EventKeyspace | fsm.EventExpired, fsm.EventKeyevent | fsm.EventExpired
	for _, c := range []struct {
		events fsm.EventClass
		kind   pubsub.Kind
		name   string
		want   bool
	}{
		{0, pubsub.ShardChannels, "news", true},
		{0, pubsub.Patterns, "*", false},
		{fsm.EventKeyspace, pubsub.Patterns, "*", false},
		{byKey, pubsub.Patterns, "*", true},
		{byKey, pubsub.Channels, "*", false},
		{byKey, pubsub.Patterns, "news.*", false},
		{byKey, pubsub.Patterns, "__keyspace@?__:c:1", true},
		{byKey, pubsub.Patterns, "__keyspace@0__:*", false},
		{byKey, pubsub.Patterns, "__keyspace@1__:job*", false},
		{byKey, pubsub.Channels, "__keyspace@1__:c:1", true},
		{byKey, pubsub.Channels, "__keyevent@1__:expired", false},
		{byEvent, pubsub.Channels, "__keyevent@1__:expired", true},
	} {
		s := subscriber{events: func() fsm.EventClass { return c.events }}
		if needsAllShards(c.kind, c.name, s.eventPrefixes(slots.NewPlacement(1, names("c:")))) != c.want {
			t.Errorf("wrong for %+v", c)
		}
	}
}
