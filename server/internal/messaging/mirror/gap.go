package mirror

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"redoubt/fsm"
	"redoubt/internal/redis/slots"
	"redoubt/internal/shard"
	"redoubt/server/internal/messaging/pubsub"
)

// The outage of a cache shard should not disconnect every subscriber in the cluster. A shard with HomeChannels forwards
// PUBLISH to the home shard, so apart from shard channels it only emits keyspace events and the messages of scripts and
// transactions. It records the log index of the latest such script or transaction as LastMessage. A client that needs
// neither events nor shard channels can therefore tolerate a gap, and verify afterwards that it missed nothing:
//
//  1. Each group tracks a watermark, the LastMessage up to which the client is complete. It starts from the shard's
//     report, which predates the subscriptions, and advances with each pubsub.Feed.Seal that the primary receives.
//  2. A gap begins when the group is lost, or is closed for stalling the client.
//  3. Once the shard responds again, a new group subscribes and passes a read barrier. If LastMessage equals the
//     watermark, delivery resumes. Otherwise the client is disconnected before it sees any later message from the
//     shard.
//
// A stale watermark can cause a needless disconnect, but never a silent loss.

// These timeouts limit how long a client waits for a group before it accepts a gap. If the shard has logged messages, a
// gap would probably end in a disconnect, so busyWait is long enough to ride out a node failure.
const (
	quietWait = failoverDelay / 2
	busyWait  = 3 * failoverDelay
)

// isOptional reports whether a shard permits gaps. v may be nil.
func isOptional(v *shard.View, id shard.ID) bool {
	return v != nil && v.Map.Placement != nil && v.Map.Shard(id) != nil && v.Map.Shard(id).HomeChannels
}

// reportOf returns a shard's report, or an empty one. v may be nil.
func reportOf(v *shard.View, id shard.ID) *shard.Report {
	if r := v.Report(id); r != nil {
		return r
	}
	return &shard.Report{}
}

// eventPrefixes returns the prefixes of the channels on which the client can get events of spread keys.
func (s *subscriber) eventPrefixes(rule *slots.Placement) (prefixes []string) {
	if s.events == nil || s.events()&^(fsm.EventKeyspace|fsm.EventKeyevent) == 0 {
		return nil
	}
	if s.events()&fsm.EventKeyevent != 0 {
		prefixes = append(prefixes, fmt.Sprintf("__keyevent@%d__:", rule.DB))
	}
	if s.events()&fsm.EventKeyspace != 0 {
		keys := rule.Prefixes
		if len(keys) == 0 {
			keys = [][]byte{nil}
		}
		for _, key := range keys {
			prefixes = append(prefixes, fmt.Sprintf("__keyspace@%d__:%s", rule.DB, key))
		}
	}
	return prefixes
}

// needsAllShards reports whether a subscription may match messages that LastMessage does not cover.
func needsAllShards(kind pubsub.Kind, name string, eventPrefixes []string) bool {
	return kind == pubsub.ShardChannels || slices.ContainsFunc(eventPrefixes, func(prefix string) bool {
		wildcard := strings.IndexAny(name, `*?[\`)
		return strings.HasPrefix(name, prefix) ||
			kind == pubsub.Patterns && wildcard >= 0 && strings.HasPrefix(prefix, name[:wildcard])
	})
}

// toleratesGap reports whether the client can stay connected while this group is down.
func (g *proxyGroup) toleratesGap() bool {
	v := g.shards.View()
	if !isOptional(v, g.shard) {
		return false
	}
	prefixes := g.subscriber.eventPrefixes(v.Map.Placement)
	for key := range g.subscriber.subscribed {
		if needsAllShards(key.Kind(), key.Name(), prefixes) {
			return false
		}
	}
	return true
}

// Admit returns an error if new subscriptions have to wait for the end of a gap.
func (m *Mirror) Admit(kind pubsub.Kind, names [][]byte) error {
	m.changing.Lock()
	defer m.changing.Unlock()
	v := m.shards.View()
	for _, g := range m.groups {
		if g.ctx.Err() == nil || !isOptional(v, g.shard) {
			continue
		}
		prefixes := m.eventPrefixes(v.Map.Placement)
		if slices.ContainsFunc(names, func(name []byte) bool { return needsAllShards(kind, string(name), prefixes) }) {
			return fmt.Errorf("shard %d: %w", g.shard, errTooFew)
		}
	}
	return nil
}

// limitWait starts a timer that closes the group if the client tolerates a gap. The caller stops it after waiting.
func (g *proxyGroup) limitWait() *time.Timer {
	limit := quietWait
	if reportOf(g.shards.View(), g.shard).LastMessage != 0 {
		limit = busyWait
	}
	return time.AfterFunc(limit, func() {
		g.subscriber.mu.Lock()
		defer g.subscriber.mu.Unlock()
		if g.toleratesGap() {
			g.end()
		}
	})
}

// supervise waits for the loss of a group. It then replaces the group, drops it with its shard, or disconnects the
// client.
func (m *Mirror) supervise(lost *proxyGroup) {
	<-lost.ctx.Done()
	for hadSlots := false; m.ctx.Err() == nil; {
		changed, v := m.shards.Changed(), m.shards.View()
		listed := slices.Contains(Others(v), lost.shard)
		if !listed && !hadSlots { // otherwise it may have run scripts, and can no longer be asked
			m.changing.Lock()
			m.groups = slices.DeleteFunc(m.groups, func(g *proxyGroup) bool { return g == lost })
			m.changing.Unlock()
			return
		}
		hadSlots = hadSlots || !v.Map.Shard(lost.shard).Slots.Empty()
		m.mu.Lock()
		tolerable := listed && lost.toleratesGap()
		m.mu.Unlock()
		if !tolerable {
			m.fail()
		} else if reportOf(v, lost.shard).Up && m.replace(lost) {
			return
		}
		select {
		case <-changed:
		case <-time.After(redialInterval):
		case <-m.ctx.Done():
		}
	}
}

// replace tries once to end a gap with a new group, and reports whether it succeeded.
func (m *Mirror) replace(lost *proxyGroup) bool {
	m.mu.Lock()
	g := newProxyGroup(&m.subscriber, m.shards, m.about, lost.shard)
	mark := strconv.AppendUint(nil, lost.watermark, 10)
	m.mu.Unlock()
	go g.maintain()
	if !g.stamped || g.askPrimary([]byte(VerbBarrier)) == nil { // only a responsive shard may delay the client
		g.end()
		return false
	}
	m.changing.Lock()
	defer m.changing.Unlock()
	subscribed := g.subscribe()
	witness := g.askPrimary([]byte(VerbComplete), mark)
	m.mu.Lock()
	defer m.mu.Unlock()
	switch {
	case witness == nil:
		g.end()
	case subscribed && (!witness.complete || g.withheld || !g.toleratesGap()):
		m.fail()
	default:
		g.opened = true
		g.watermark = max(g.watermark, lost.watermark)
		m.groups[slices.Index(m.groups, lost)] = g
		go m.supervise(g)
	}
	return g.opened
}
