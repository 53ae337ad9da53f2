package server

import (
	"go.uber.org/zap"

	"redoubt/fsm"
	"redoubt/internal/cluster/nodeinfo"
	"redoubt/server/internal/admission/access"
	"redoubt/server/internal/keywatch/blocking"
	"redoubt/server/internal/keywatch/contention"
	"redoubt/server/internal/keywatch/tracking"
	"redoubt/server/internal/messaging/broker"
	"redoubt/server/internal/messaging/pubsub"
	"redoubt/server/internal/remote/replicas"
	"redoubt/server/internal/remote/topology"
)

// effects is the node's fsm.Observer. It fans out the effects of applied entries to the interested components.
type effects struct {
	queues   *blocking.Queues
	tracking *tracking.Table
	broker   *broker.Broker
	users    *access.Users
	replicas *replicas.Feed
	clients  *registry
	settings func() fsm.Settings
	log      *zap.Logger
}

// Wants is part of fsm.Observer.
func (e *effects) Wants() fsm.Wants {
	return fsm.Wants{
		Keys:     e.queues.Count() > 0 || e.tracking.Clients() > 0,
		Messages: e.broker.Local.Any() || e.broker.Feeds.Load(),
	}
}

// Applied is part of fsm.Observer.
func (e *effects) Applied(done *fsm.Effects) {
	for _, m := range done.Messages {
		e.broker.Deliver(m)
		if !m.LocalOnly {
			e.broker.Feed.Logged(m.Index, broker.KindOf(m), m.Channel, m.Text)
		}
	}
	if len(done.Messages) > 0 {
		e.broker.Feed.Seal(e.settings().LastMessage)
	}
	if done.Left != nil {
		e.broker.Local.EndShardChannels(func(channel string) bool { return done.Left.Has(fsm.Slot([]byte(channel))) })
	}
	if done.Users != nil {
		e.users.Applied(done.Users, done.UsersBy)
	}
	if segment := &done.Replicated; segment.Index != 0 {
		e.replicas.Append(segment)
	}
	e.queues.Applied(done)
	e.tracking.Applied(done)
}

// Skipped is part of fsm.Observer.
func (e *effects) Skipped() {
	e.queues.Skipped()
	e.tracking.Skipped()
	e.clients.disconnectSubscribers(0, e.log)
	go e.users.Refresh() // the state is being replaced during this call, so it cannot be read yet
}

// broadcasts is the node's nodeinfo.BroadcastHandler. It dispatches other nodes' broadcasts by their first byte.
type broadcasts struct {
	queues  *blocking.Queues
	watches *contention.Table
	claims  *topology.Tracker
	broker  *broker.Broker
	clients *registry
	log     *zap.Logger
}

// Heard is part of nodeinfo.BroadcastHandler.
func (b *broadcasts) Heard(from uint64, messages [][]byte) {
	var waits [][]byte
	for _, data := range messages {
		switch {
		case len(data) > 0 && data[0] == nodeinfo.MessageAboutQueue:
			waits = append(waits, data[1:])
		case len(data) > 0 && data[0] == nodeinfo.MessageAboutSubscriptions:
			b.broker.Remote.Heard(from, data[1:])
		case len(data) > 0 && data[0] == nodeinfo.MessageAboutWatches:
			b.watches.Heard(data[1:])
		case len(data) > 0 && data[0] == nodeinfo.MessageAboutClaims:
			b.claims.Heard(from, data[1:])
		default:
			if m, ok := nodeinfo.DecodeMessage(data); ok {
				b.broker.Deliver(m)
			}
		}
	}
	if waits != nil {
		b.queues.Heard(from, waits)
	}
}

// HeardNumbered receives broadcasts with their numbers. It also gets the messages that this node publishes.
func (b *broadcasts) HeardNumbered(from, run, first uint64, messages [][]byte) {
	stamp := pubsub.Stamp{Source: run, Number: first}
	for _, data := range messages {
		stamp.Number++
		if m, ok := nodeinfo.DecodeMessage(data); ok {
			b.broker.Feed.Heard(from, stamp, broker.KindOf(m), m.Channel, m.Text)
		} else if len(data) > 0 && data[0] == nodeinfo.MessageAboutOrder {
			if awaited, ok := pubsub.DecodeFence(data[1:]); ok {
				b.broker.HeardFence(from, stamp, awaited)
			}
		}
	}
	b.broker.Feed.Passed(from, stamp)
}

// HasSubscribers is part of nodeinfo.BroadcastHandler.
func (b *broadcasts) HasSubscribers() bool { return b.broker.NeedsBroadcasts() }

// Lost is part of nodeinfo.BroadcastHandler.
func (b *broadcasts) Lost(from uint64) { b.queues.Lost(from) }

// Missed is part of nodeinfo.BroadcastHandler.
func (b *broadcasts) Missed(from uint64) { b.clients.disconnectSubscribers(from, b.log) }
