package node

import (
	"context"
	"strconv"
	"testing"
	"time"

	"redoubt/fsm"
	"redoubt/internal/cluster/nodeinfo"
	"redoubt/raftnode"
)

// TestSimMessages adds a publisher and a subscriber at each node to the schedules. A subscription that lasts must have
// every message that was published after it began, and was acknowledged.
func TestSimMessages(t *testing.T) {
	runs, checked := max(1, *simRuns/5), 0
	if testing.Short() {
		runs = 3
	}
	run := func(t *testing.T, seed uint64) {
		m := &simMessages{w: newWorld(t, seed, *simSeed != 0), clients: map[*Node]*simMessenger{}}
		checked += m.run()
	}
	if *simSeed != 0 {
		run(t, *simSeed)
		return
	}
	eachSeed(t, runs, run)
	t.Logf("%d messages were checked", checked)
	if checked == 0 {
		t.Error("no subscription has lasted")
	}
}

type simMessages struct {
	w       *world
	clients map[*Node]*simMessenger // by process
	serial  int
	acked   []int
}

// simMessenger subscribes at one process if it has no subscription, and otherwise publishes.
type simMessenger struct {
	read     *raftnode.SteppedRead
	delivery <-chan error
	message  int // the serial number of the current call

	since int             // the serial number at which the subscription began
	heard map[string]bool // nil without a subscription
}

// Receive is part of Subscriber.
func (c *simMessenger) Receive(m fsm.Message) (bool, error) {
	c.heard[string(m.Text)] = true
	return true, nil
}

// End is part of Subscriber.
func (c *simMessenger) End(error) { c.heard = nil }

func (m *simMessages) run() (checked int) {
	w := m.w
	w.varied, w.strained = nil, false
	// or no subscription would last
	w.net.drop = w.net.drop / 100
	w.net.swap = 0
	w.faults = w.faults / 4
	for _, n := range w.nodes {
		n.start()
	}
	defer w.end()
	for range simSteps {
		m.happen()
		if n := w.anyNode(); n.up() && !n.paused && w.chance(0.2) {
			m.step(n)
		}
	}
	w.heal()
	w.changes = 0
	for end := w.now + 3*time.Second; w.now < end; { // learners report a silence only after a while
		m.happen()
	}
	w.quiesce()
	for _, n := range w.present() {
		c := m.clients[n.node]
		for _, message := range m.acked {
			if c == nil || c.heard == nil || message <= c.since {
				continue
			}
			checked++
			if !c.heard[strconv.Itoa(message)] {
				w.fail("the subscriber of node %d lacks message %d", n.id, message)
			}
		}
	}
	return checked
}

// happen is world.happen with a faster network, since frames that pile up are lost.
func (m *simMessages) happen() {
	m.w.happen()
	for range 2 {
		m.w.net.deliver()
		m.w.anyNode().work()
		m.w.observe()
	}
}

func (m *simMessages) step(n *simNode) {
	if m.clients[n.node] == nil {
		m.clients[n.node] = &simMessenger{}
	}
	switch c := m.clients[n.node]; {
	case len(c.delivery) > 0:
		if err := <-c.delivery; err == nil {
			m.acked = append(m.acked, c.message)
		}
		c.delivery = nil
	case c.delivery != nil:
	case c.read == nil:
		m.serial++
		c.read, c.message = n.step.Read(), m.serial
	default:
		m.afterRead(n, c)
	}
}

func (m *simMessages) afterRead(n *simNode, c *simMessenger) {
	finished, err := c.read.Finished()
	if !finished {
		return
	}
	c.read = nil
	switch {
	case err != nil:
	case c.heard != nil:
		message := fsm.Message{Channel: []byte("news"), Text: []byte(strconv.Itoa(c.message))}
		n.node.hub.subscribers.publish(message)
		c.delivery = n.node.group.StepDeliver(nodeinfo.EncodeMessage(message))
	case n.node.group.StepAttend():
		c.since, c.heard = m.serial, map[string]bool{}
		n.node.hub.subscribers.add(context.Background(), c)
	}
}
