package node

import (
	"context"
	"errors"
	"runtime"
	"slices"
	"strings"
	"testing"

	"redoubt/fsm"
	"redoubt/internal/cluster/health"
	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/command"
	"redoubt/internal/node/datadir"
	"redoubt/raftnode"
)

// recordingSubscriber wants all messages.
type recordingSubscriber struct {
	texts []string
	ended chan error
}

func (s *recordingSubscriber) End(why error) { s.ended <- why }

func (s *recordingSubscriber) Receive(m fsm.Message) (bool, error) {
	s.texts = append(s.texts, string(m.Text))
	return true, nil
}

// countingPeers counts the messages that are sent to other nodes.
type countingPeers struct{ broadcasts, notices int }

func (p *countingPeers) Broadcast([]byte) (run, number uint64) {
	p.broadcasts++
	return 1, uint64(p.broadcasts)
}

func (p *countingPeers) Notify([]byte)        { p.notices++ }
func (*countingPeers) OrderDeliveries(uint64) {}

func TestHub(t *testing.T) {
	peers, s := new(countingPeers), &recordingSubscriber{ended: make(chan error, 1)}
	h := &hub{self: 1, group: peers}
	if h.Wants().Messages || !h.subscribers.add(t.Context(), s) || !h.Wants().Messages {
		t.Error("the state machine must report messages exactly while there are subscribers")
	}
	message := func(text string) fsm.Message { return fsm.Message{Channel: []byte("c"), Text: []byte(text)} }
	local := message("local")
	local.LocalOnly = true
	h.publish(message("own"))
	h.Heard(2, [][]byte{nodeinfo.EncodeMessage(message("peer"))})
	h.Applied(&fsm.Effects{Messages: []fsm.Message{message("logged"), local}})
	h.send([]byte{nodeinfo.MessageAboutClaims})
	if got := strings.Join(s.texts, " "); got != "own peer logged local" || *peers != (countingPeers{2, 1}) {
		t.Errorf("received %q, sent %+v", got, *peers)
	}
	h.missed(2)
	if why := <-s.ended; !errors.Is(why, ErrMissed) || h.publish(message("late")) != 0 {
		t.Errorf("after a loss: %v, %q", why, s.texts)
	}
}

func TestCloseWaitsForStart(t *testing.T) {
	released, closed := make(chan struct{}), make(chan error)
	l := newLifecycle(func() error {
		close(released)
		return nil
	})
	err := l.start(func() ([]task, error) {
		go func() {
			l.cancel()
			closed <- l.close()
		}()
		<-l.ctx.Done()
		runtime.Gosched()
		select {
		case <-released:
			t.Error("the resources were released during the start")
		default:
		}
		return nil, nil
	})
	if err := errors.Join(err, <-closed, l.close()); err != nil {
		t.Error(err)
	}
	if err := l.start(nil); !errors.Is(err, nodeinfo.ErrClosed) {
		t.Errorf("a start after the end: %v", err)
	}
}

func TestOrderOfSubstitutes(t *testing.T) {
	var up raftnode.Peer
	up.Up = true
	opened, markOpened := context.WithCancel(t.Context())
	r := &relays{self: 3, known: []uint64{1, 2, 4}, opened: opened, members: func() map[uint64]raftnode.Peer {
		return map[uint64]raftnode.Peer{1: up, 2: up, 4: {}, 5: up}
	}}
	var summary health.Summary
	r.health = func() health.Summary { return summary }
	expect := func(when string, want ...uint64) {
		if got := r.substitutes(); !slices.Equal(got, want) {
			t.Errorf("%s: %v, want %v", when, got, want)
		}
	}
	expect("before Load", 4, 1, 2)
	markOpened()
	expect("after Load", 5, 1, 2)
	r.last.Store(2)
	expect("after node 2 has served a client", 2, 5, 1)
	summary.Findings = []health.Finding{{Fault: health.Fault{Cause: health.LinkStalled, Node: 2, Peer: 3}}}
	expect("while the link to node 2 is stalled", 5, 1)
}

// fakeCluster is the group and the state of versions.
type fakeCluster struct {
	*raftnode.Group // nil: the other methods are not called
	members         []raftnode.Member
	version         uint32
}

func (c *fakeCluster) Members() []raftnode.Member { return c.members }
func (c *fakeCluster) Version() uint32            { return c.version }
func (c *fakeCluster) Settings() fsm.Settings     { return fsm.Settings{} }

func TestRequestsThatAwaitVersions(t *testing.T) {
	table, err := command.NewTable()
	if err != nil {
		t.Fatal(err)
	}
	const first, newest = 1, raftnode.VersionMax
	for name, c := range map[string]struct {
		founding, atomic bool
		command          string
		state, peer      uint32
		want             bool
	}{
		"a write during the founding":            {true, false, "SET", first, 0, true},
		"a read during the founding":             {true, false, "GET", first, 0, false},
		"a write at the end of an upgrade":       {false, false, "SET", first, newest, false},
		"a transaction at the end of an upgrade": {false, true, "SET", first, newest, true},
		"a transaction with an old peer":         {false, true, "SET", first, first, false},
		"a transaction with an absent peer":      {false, true, "SET", first, 0, false},
		"a transaction after an upgrade":         {false, true, "SET", newest, newest, false},
	} {
		cluster := &fakeCluster{members: []raftnode.Member{{ID: 1}, {ID: 2, Version: c.peer}}, version: c.state}
		if c.peer != 0 { // every announcement has an incarnation
			cluster.members[1].Incarnation = 2
		}
		v := &versions{id: datadir.Identity{NodeID: 1}, limit: newest, table: table, group: cluster, state: cluster}
		v.bootstrapping.Store(c.founding)
		if got := v.MustAwait(&fsm.Request{Atomic: c.atomic, Calls: []fsm.Call{call(c.command, "k")}}); got != c.want {
			t.Errorf("%s: %v", name, got)
		}
	}
}
