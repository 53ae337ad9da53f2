package node

import (
	"sync"
	"sync/atomic"

	"redoubt/fsm"
	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/node/settings"
)

// hub dispatches messages and effects from the state machine and from other nodes to the server and to embedded
// subscribers.
type hub struct {
	self  uint64
	group interface { // set before the first message
		Broadcast(message []byte) (run, number uint64)
		Notify(message []byte)
		OrderDeliveries(index uint64)
	}
	sending     sync.Mutex // keeps published messages in sequence number order
	subscribers subscribers
	settings    *settings.Offer
	observer    atomic.Pointer[fsm.Observer]              // the server; nil: none
	listener    atomic.Pointer[nodeinfo.BroadcastHandler] // the server; nil: none
}

// send broadcasts a message and, for a pub/sub message or a fence, reports its sequence number to the server. Other
// messages skip that callback because their senders may hold server locks.
func (h *hub) send(message []byte) {
	if len(message) > 0 && message[0] == nodeinfo.MessageAboutClaims { // it is repeated, so its loss is no gap
		h.group.Notify(message)
		return
	}
	_, published := nodeinfo.DecodeMessage(message)
	isFence := len(message) > 0 && message[0] == nodeinfo.MessageAboutOrder
	if !published && !isFence {
		h.group.Broadcast(message)
		return
	}
	h.sending.Lock()
	defer h.sending.Unlock()
	run, number := h.group.Broadcast(message)
	h.passNumbered(h.self, run, number, [][]byte{message})
}

// HeardNumbered implements raftnode.BroadcastHandler.
func (h *hub) HeardNumbered(from, run, first uint64, messages [][]byte) {
	if from == h.self { // our own heartbeat must not overtake a message that send has just numbered
		h.sending.Lock()
		defer h.sending.Unlock()
	}
	h.passNumbered(from, run, first, messages)
}

func (h *hub) passNumbered(from, run, first uint64, messages [][]byte) {
	if l := h.listener.Load(); l != nil {
		(*l).HeardNumbered(from, run, first, messages)
	}
}

// publish sends a message to the subscribers on all nodes, and returns how many embedded subscribers on this node
// received it. The caller must not modify the message afterwards.
func (h *hub) publish(m fsm.Message) (received int) {
	message := nodeinfo.EncodeMessage(m)
	received = h.subscribers.publish(m)
	if l := h.listener.Load(); l != nil {
		(*l).Heard(h.self, [][]byte{message})
	}
	h.send(message)
	return received
}

// Heard implements raftnode.BroadcastHandler.
func (h *hub) Heard(from uint64, messages [][]byte) {
	if l := h.listener.Load(); l != nil {
		(*l).Heard(from, messages)
	}
	for _, m := range messages {
		if len(m) == 0 || m[0] != nodeinfo.MessageAboutSettings {
			h.subscribers.publishEncoded(m)
		} else if answer := h.settings.Heard(from, m[1:]); answer != nil {
			h.group.Notify(answer)
		}
	}
}

// Lost implements raftnode.BroadcastHandler.
func (h *hub) Lost(from uint64) {
	if l := h.listener.Load(); l != nil {
		(*l).Lost(from)
	}
}

// missed implements raftnode.Config.Missed.
func (h *hub) missed(from uint64) {
	if l := h.listener.Load(); l != nil {
		(*l).Missed(from)
	}
	h.subscribers.endAll(ErrMissed)
}

// listens implements raftnode.Config.Listens.
func (h *hub) listens() bool {
	if h.subscribers.count.Load() > 0 {
		return true
	}
	l := h.listener.Load()
	return l != nil && (*l).HasSubscribers()
}

// Wants implements fsm.Observer. It combines what the server and the subscribers need.
func (h *hub) Wants() (w fsm.Wants) {
	if o := h.observer.Load(); o != nil {
		w = (*o).Wants()
	}
	w.Messages = w.Messages || h.subscribers.count.Load() > 0
	return w
}

// Applied implements fsm.Observer.
func (h *hub) Applied(e *fsm.Effects) {
	if index := e.LastMessage; index != 0 {
		h.group.OrderDeliveries(index)
	}
	if o := h.observer.Load(); o != nil {
		(*o).Applied(e)
	}
	for _, m := range e.Messages {
		h.subscribers.publish(m)
		if m.LocalOnly {
			h.send(nodeinfo.EncodeMessage(m))
		}
	}
}

// Skipped implements fsm.Observer.
func (h *hub) Skipped() {
	if o := h.observer.Load(); o != nil {
		(*o).Skipped()
	}
	h.subscribers.endAll(ErrMissed)
}

// Observe sets the observer of applied entries.
func (n *Node) Observe(o fsm.Observer) { n.hub.observer.Store(&o) }

// Listen sets the handler for other nodes' broadcasts.
func (n *Node) Listen(h nodeinfo.BroadcastHandler) { n.hub.listener.Store(&h) }

// Broadcast sends a message to all other nodes outside the log, without waiting. Each node receives the message at most
// once, and receives the messages of one sender in order. Embedded subscribers get a published message too.
func (n *Node) Broadcast(message []byte) {
	n.hub.subscribers.publishEncoded(message)
	n.hub.send(message)
}
