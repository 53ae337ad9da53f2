package server

import (
	"context"
	"errors"
	"strconv"
	"time"

	"redoubt/fsm"
	"redoubt/internal/await"
	"redoubt/internal/command"
	"redoubt/internal/resp"
	"redoubt/internal/shard"
	"redoubt/internal/shard/link"
)

// A message to a shard channel is published at the owner of its slot, since Cluster clients subscribe there. The node of a
// plain client sends the message to that shard.

const (
	// publishService is the service of link.Cluster that takes such messages.
	publishService = "spublish"
	// publishTimeout bounds the search for the owner, and publishRetry is the pause before the next attempt.
	publishTimeout, publishRetry = 5 * time.Second, 10 * time.Millisecond
)

var errPublishUnknown = resp.NewError("UNCERTAIN the shard of the channel did not answer: the message may have been published")

// publishToSlot implements SPUBLISH.
func (h *pubsubCommands) publishToSlot(s *session, m fsm.Message) resp.Reply {
	g := s.gateway
	reply := h.broker.publishServed(g, m)
	slot, moved := command.MovedSlot(&reply)
	if !moved || s.speaksCluster() {
		return reply
	}
	s.out.Flush()
	ctx, cancel := context.WithTimeout(s.life.ctx, publishTimeout)
	defer cancel()
	for v := g.shards.View(); v != nil && ctx.Err() == nil; v = g.shards.View() {
		if owner := v.Owner(slot); owner != 0 {
			answer, err := g.shards.Call(ctx, owner, publishService, command.EncodeMessage(m))
			if err == nil {
				receivers, _ := fsm.ParseInt(answer)
				return resp.NewInt(receivers)
			}
			if refusal := shard.Refusal(""); !errors.As(err, &refusal) && !errors.Is(err, link.ErrUnreachable) {
				return errPublishUnknown
			}
		}
		await.Sleep(ctx, publishRetry)
	}
	return errNotServed
}

// publishServed publishes a message to a shard channel if this shard serves its slot.
func (b *broker) publishServed(g *gateway, m fsm.Message) resp.Reply {
	if refusal := g.checkServed(m.Channel); refusal.IsError() {
		return refusal
	}
	return resp.NewInt(int64(b.publish(m)))
}

// servePublishing returns the handler of publishService, which answers with the number of receivers.
func (b *broker) servePublishing(g *gateway) link.Handler {
	return func(_ context.Context, _ shard.ID, request []byte) ([]byte, error) {
		m, ok := command.DecodeMessage(request)
		if !ok || !m.Shard {
			return nil, shard.Refusal("ERR the request is no message to a shard channel")
		}
		reply := b.publishServed(g, m)
		if reply.IsError() {
			return nil, shard.Refusal(reply.Text)
		}
		return strconv.AppendInt(nil, reply.Int, 10), nil
	}
}
