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

// A subscriber should outlive a cache shard, but must not miss a message unawares. A shard with HomeChannels forwards
// PUBLISH, so its only plain messages are keyspace events and those of scripts and transactions. It stores the index of
// the last entry with one of the latter, its LastMessage. A client that needs neither its events nor its shard channels
// can therefore do without its team for a while, and find out later whether that was safe:
//
//  1. The team keeps a mark: a LastMessage up to which the client lacks nothing. It starts with the shard's report,
//     which is older than any subscription, and follows the seals that the lead gets (pubsub.Feed.Seal).
//  2. A gap begins when the team is lost, or is ended because it holds up the client.
//  3. When the shard answers again, a new team subscribes and passes a read barrier. If LastMessage equals the mark,
//     the team opens. Otherwise the client is disconnected, before it has got any later message of that shard.
//
// A mark that lags costs a needless disconnect, never a message.

// How long a client waits for a team that it can do without. At a shard that logs messages, a gap would probably
// disconnect it, so it waits out the failure of one node.
const (
	quietWait = patience / 2
	busyWait  = 3 * patience
)

// isOptional reports whether a shard permits gaps. v may be nil.
func isOptional(v *shard.View, id shard.ID) bool {
	return v != nil && v.Map.Placement != nil && v.Map.Shard(id) != nil && v.Map.Shard(id).HomeChannels
}

// reportOf never returns nil. v may be nil.
func reportOf(v *shard.View, id shard.ID) *shard.Report {
	if v == nil || v.Report(id) == nil {
		return &shard.Report{}
	}
	return v.Report(id)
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

// isDispensable reports whether the client can do without the team.
func (t *team) isDispensable() bool {
	v := t.shards.View()
	if !isOptional(v, t.shard) {
		return false
	}
	prefixes := t.subscriber.eventPrefixes(v.Map.Placement)
	for key := range t.subscriber.subscribed {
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
	for _, t := range m.teams {
		if t.ctx.Err() == nil || !isOptional(v, t.shard) {
			continue
		}
		prefixes := m.eventPrefixes(v.Map.Placement)
		if slices.ContainsFunc(names, func(name []byte) bool { return needsAllShards(kind, string(name), prefixes) }) {
			return fmt.Errorf("shard %d: %w", t.shard, errTooFew)
		}
	}
	return nil
}

// limitWait returns a timer that ends the team if it is dispensable.
func (t *team) limitWait() *time.Timer {
	limit := quietWait
	if reportOf(t.shards.View(), t.shard).LastMessage != 0 {
		limit = busyWait
	}
	return time.AfterFunc(limit, func() {
		t.subscriber.mu.Lock()
		defer t.subscriber.mu.Unlock()
		if t.isDispensable() {
			t.end()
		}
	})
}

// supervise waits for the loss of a team. It then replaces the team, drops it with its shard, or disconnects the
// client.
func (m *Mirror) supervise(lost *team) {
	<-lost.ctx.Done()
	for hadSlots := false; m.ctx.Err() == nil; {
		changed, v := m.shards.Changed(), m.shards.View()
		listed := slices.Contains(Others(v), lost.shard)
		if !listed && !hadSlots { // otherwise it may have run scripts, and can no longer be asked
			m.changing.Lock()
			m.teams = slices.DeleteFunc(m.teams, func(t *team) bool { return t == lost })
			m.changing.Unlock()
			return
		}
		hadSlots = hadSlots || !v.Map.Shard(lost.shard).Slots.Empty()
		m.mu.Lock()
		dispensable := listed && lost.isDispensable()
		m.mu.Unlock()
		if !dispensable {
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

// replace makes one attempt to end a gap, and reports whether it has.
func (m *Mirror) replace(lost *team) bool {
	m.mu.Lock()
	t := newTeam(&m.subscriber, m.shards, m.about, lost.shard)
	mark := strconv.AppendUint(nil, lost.mark, 10)
	m.mu.Unlock()
	go t.keep()
	if !t.stamped || t.askLead([]byte(VerbBarrier)) == nil { // only a shard that works may hold up the client
		t.end()
		return false
	}
	m.changing.Lock()
	defer m.changing.Unlock()
	m.mu.Lock()
	calls := m.subscribeAll()
	m.mu.Unlock()
	for _, call := range calls {
		t.change(call)
	}
	witness := t.askLead([]byte(VerbComplete), mark)
	m.mu.Lock()
	defer m.mu.Unlock()
	switch {
	case witness == nil:
		t.end()
	case len(calls) > 0 && (!witness.complete || t.withheld || !t.isDispensable()):
		m.fail()
	default:
		t.opened = true
		t.mark = max(t.mark, lost.mark)
		m.teams[slices.Index(m.teams, lost)] = t
		go m.supervise(t)
	}
	return t.opened
}
