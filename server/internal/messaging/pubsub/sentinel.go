package pubsub

import (
	"slices"
	"strings"

	"redoubt/internal/redis/glob"
)

// sentinelEvents lists the channels that Redis Sentinel publishes to, including those that Redoubt never uses.
var sentinelEvents = []string{
	"+switch-master", "+slave", "-slave", "+sentinel", "-sentinel", "+sdown", "-sdown", "+odown", "-odown",
	"+slave-reconf-sent", "+slave-reconf-inprog", "+slave-reconf-done", "+convert-to-slave",
	"+role-change", "-role-change",
	"+failover-state-select-slave", "+failover-end", "+failover-end-for-timeout", "+try-failover", "+elected-leader",
	"+new-epoch", "+config-update-from", "+reset-master", "+reboot", "-failover-abort-no-good-slave", "+tilt", "-tilt",
	"+monitor", "-monitor", "fix-slave-config", "failover-end", "__sentinel__:hello",
}

// IsSentinelEvent reports whether a subscription is only for Sentinel events, rather than for clients' messages. These
// events are generated locally and announce failures, so the subscription must survive while the node is partitioned. A
// pattern qualifies only if it starts like an event name.
func IsSentinelEvent(kind Kind, name string) bool {
	if kind == ShardChannels || name == "" || kind == Patterns && !strings.ContainsRune("+-[", rune(name[0])) {
		return false
	}
	return slices.ContainsFunc(sentinelEvents, func(event string) bool {
		return name == event || kind == Patterns && glob.Match([]byte(name), []byte(event), false)
	})
}

// AreSentinelEvents reports whether IsSentinelEvent holds for every name.
func AreSentinelEvents(kind Kind, names [][]byte) bool {
	return !slices.ContainsFunc(names, func(name []byte) bool { return !IsSentinelEvent(kind, string(name)) })
}
